"""SENTINEL SET, CONFIG and FLUSHCONFIG: change the options of groups and of the sentinel, and save them."""

from collections.abc import Callable
from itertools import zip_longest
from typing import Final

from trivet_sentinel.commands.state import NO_SUCH_GROUP, Client, Command, Server, exact_texts, text
from trivet_sentinel.config.options import (
    SCRIPT_OPTIONS,
    BadOption,
    check_script,
    find_row,
    port_number,
    yes_no,
    yes_or_no,
)
from trivet_sentinel.config.process_options import log_level
from trivet_sentinel.config.state_file import settings_named
from trivet_sentinel.machine import groups, links
from trivet_sentinel.machine.state import Options
from trivet_wire.commands.connection import may_read_secret
from trivet_wire.config_text import to_bytes
from trivet_wire.errors import CommandError
from trivet_wire.glob import glob_match
from trivet_wire.server_secret import SERVER_SECRET


def _set(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Change options of a group, or of a cluster and all its shards. Options before a wrong one stay changed."""
    sentinel, name = server.sentinel, text(arguments[2])
    if name not in sentinel.groups and name not in sentinel.clusters:
        client.reply.error(NO_SUCH_GROUP)
        return
    words = exact_texts(arguments[3:])
    try:
        while words:
            taken = _set_one(server, name, words)
            words = words[taken:]
    except BadOption as error:
        client.reply.error(str(error).encode())
        sentinel.save()
    else:
        server.save_before_reply(client)
    for group in sentinel.groups.values():
        if name in (group.name, group.cluster):
            groups.reconnect_nodes(sentinel, group)
            sentinel.request_review(group)


def _set_one(server: Server, name: str, words: list[str]) -> int:
    """Set the first option in `words` and return the number of its words. Raises BadOption with the error reply."""
    sentinel, option = server.sentinel, words[0].lower()
    row = find_row(option)
    if row is None or len(words) <= row.arity:
        raise BadOption(f"ERR Unknown option or number of arguments for SENTINEL SET '{words[0]}'")
    if option in SCRIPT_OPTIONS and sentinel.options.deny_scripts_reconfig:
        raise BadOption(
            "ERR Reconfiguration of scripts path is denied for security reasons. Check the deny-scripts-reconfig "
            "configuration directive in your Sentinel configuration"
        )
    values = words[1 : row.arity + 1]
    try:
        check_script(server.host.disk, row, values)
        for settings in settings_named(sentinel, name):
            row.assign(settings, values)
    except BadOption as error:
        if option in SCRIPT_OPTIONS:
            raise BadOption(f"ERR {error}") from error
        wrong = "" if "" in values else values[0]
        raise BadOption(f"ERR Invalid argument '{wrong}' for SENTINEL SET '{words[0]}'") from error
    shown = "******" if option == "auth-pass" else " ".join(values)
    for group in sentinel.groups.values():
        if name in (group.name, group.cluster):
            sentinel.announce_instance("+set", group, group.primary, f" {words[0]} {shown}")
    return row.arity + 1


def _flush_config(server: Server, client: Client, _arguments: list[bytes]) -> None:
    server.save_before_reply(client)


# The options of SENTINEL CONFIG, each with the parser of its value. Their fields in Options have the same names.
_GLOBAL_OPTIONS: Final[dict[str, Callable[[str], object]]] = {
    "resolve-hostnames": yes_or_no,
    "announce-hostnames": yes_or_no,
    "announce-ip": str,
    "announce-port": lambda word: port_number(word, lowest=0),
    "sentinel-user": str,
    "sentinel-pass": str,
    "loglevel": log_level,
    SERVER_SECRET: str,
}


def _config(server: Server, client: Client, arguments: list[bytes]) -> None:
    action = arguments[2].lower()
    if action == b"get":
        _config_get(server.sentinel.options, client, arguments[3:])
    elif action == b"set" and len(arguments) >= 5:
        _config_set(server, client, exact_texts(arguments[3:]))
    else:
        client.reply.error(
            b"ERR Only SENTINEL CONFIG GET <param> [<param> <param> ...] / SET <param> <value> [<param> <value> ...] "
            b"are supported."
        )


def _config_get(options: Options, client: Client, patterns: list[bytes]) -> None:
    names = dict.fromkeys(
        name for pattern in patterns for name in _GLOBAL_OPTIONS if glob_match(pattern.lower(), name.encode())
    )
    # As on a node, no pattern finds the secret.
    if SERVER_SECRET.encode() not in map(bytes.lower, patterns) or not may_read_secret(client.user):
        names.pop(SERVER_SECRET, None)
    if not may_read_secret(client.user):
        names.pop("sentinel-pass", None)
    client.reply.map(len(names))
    for name in names:
        value = getattr(options, name.replace("-", "_"))
        client.reply.bulk_text(name)
        client.reply.bulk(to_bytes(yes_no(value) if isinstance(value, bool) else str(value)))


def _config_set(server: Server, client: Client, words: list[str]) -> None:
    """Change all options, or none if one is wrong."""
    options, values = server.sentinel.options, _parse_options(words)
    for name, value in values.items():
        setattr(options, name.replace("-", "_"), value)
    server.set_log_level(options.loglevel)
    if values.keys() != {"loglevel"}:
        groups.reconnect_peers(server.sentinel)
    if SERVER_SECRET in values:
        for link in server.sentinel.links.values():
            if not link.subscribes:
                links.offer_secret(server.sentinel, link)
    server.save_before_reply(client)


def _parse_options(words: list[str]) -> dict[str, object]:
    """Return the values of SENTINEL CONFIG SET by the names of their options. Raises CommandError."""
    values: dict[str, object] = {}
    for name, word in zip_longest(words[::2], words[1::2]):
        parse = _GLOBAL_OPTIONS.get(name.lower())
        if parse is None or name.lower() in values:
            fault = "Invalid" if parse is None else "Duplicate"
            raise CommandError(f"ERR {fault} argument '{name}' to SENTINEL CONFIG SET".encode())
        if word is None:
            raise CommandError(f"ERR Missing argument '{name}' value".encode())
        try:
            values[name.lower()] = parse(word)
        except BadOption as error:
            raise CommandError(f"ERR Invalid value '{word}' to SENTINEL CONFIG SET '{name}'".encode()) from error
    return values


_ADMIN: Final = "admin"
SUBCOMMANDS: Final = (
    Command(
        "sentinel|config",
        -4,
        _config,
        "Read or change options of this sentinel",
        _ADMIN,
        usage="GET <pattern> [<pattern> ...] | SET <option> <value> [<option> <value> ...]",
    ),
    Command("sentinel|flushconfig", 2, _flush_config, "Write the configuration file", _ADMIN),
    Command(
        "sentinel|set",
        -5,
        _set,
        "Change the options of a primary or a cluster",
        _ADMIN,
        usage="<master-name> <option> <value> [<option> <value> ...]",
    ),
)
