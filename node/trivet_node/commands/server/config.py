"""CONFIG. config/settings.py lists the settings. (Redis: group "server"; config.c.)"""

from functools import partial
from typing import Any, Final

import attrs

from trivet_node.clients.client import Client
from trivet_node.clients.limits import is_enabled_for
from trivet_node.command import ADMIN, LOADING, NOSCRIPT, STALE, Command, CommandError, container
from trivet_node.commands.documentation import help_
from trivet_node.config.in_sync import ATTRIBUTES, sync_conflict
from trivet_node.config.kinds import SettingError
from trivet_node.config.options import Setting, list_without_effect
from trivet_node.config.settings import SETTINGS
from trivet_node.metrics.counters import Stats
from trivet_node.server.config import apply_settings
from trivet_node.server.connections import shared_events
from trivet_node.server.monitoring.redaction import SECRET_SETTINGS
from trivet_node.server.persistence import aof, aof_history
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_node.server.synchronous import driver as synchronous
from trivet_node.server.synchronous import orders
from trivet_node.server.users import lines, local
from trivet_node.server.users import orders as shared_users
from trivet_wire import errors
from trivet_wire.acl.users import DEFAULT, password_rules
from trivet_wire.commands.connection import may_read_secret
from trivet_wire.config_text import to_bytes, to_text
from trivet_wire.glob import glob_match

_GLOB_MARKS: Final = b"*?["
# The attributes of settings that stay the same until the data is loaded.
_NOT_WHILE_LOADING: Final = frozenset(["appendonly", "dir"])
_FAILED: Final = "ERR CONFIG SET failed (possibly related to argument '%s') - %s"


def get(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CONFIG GET pattern [pattern ...]."""
    found: dict[str, tuple[bytes, Setting]] = {}
    for pattern in arguments[2:]:
        lowered = to_text(pattern.lower())
        if not any(mark in pattern for mark in _GLOB_MARKS):
            if lowered in SETTINGS:
                found.setdefault(lowered, (pattern, SETTINGS[lowered]))
            continue
        for name, row in SETTINGS.items():
            if not row.hidden and (pattern == b"*" or glob_match(pattern.lower(), name.encode())):
                found.setdefault(name, (name.encode(), row))
    if not may_read_secret(client.user):
        found = {name: each for name, each in found.items() if name.encode() not in SECRET_SETTINGS}
    client.reply.map(len(found))
    for shown, row in found.values():
        client.reply.bulk(shown)
        client.reply.bulk(to_bytes(row.kind.show(getattr(server.config, row.attribute))))


def set_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CONFIG SET parameter value [parameter value ...]. If one value is invalid, none is set."""
    if len(arguments) % 2:
        raise CommandError(errors.SYNTAX)
    rows = _changeable_settings(server, client, arguments[2::2])
    values: dict[str, Any] = {}
    for (name, row), text in zip(rows, arguments[3::2], strict=True):
        try:
            values[row.attribute] = row.parse(_split_words(row, to_text(text)), getattr(server.config, row.attribute))
        except SettingError as error:
            raise CommandError(to_bytes(_FAILED % (name, error))) from error
    finish = partial(_set_values, server, client, rows, values)
    if _excludes_sync(server, values) and orders.end_unchosen_mode(server, client, finish):
        return
    if "requirepass" in values and values.get("acl_shared", True) and values.get("replication_mode") != "async":
        edit = lines.with_rules(server.users, DEFAULT, password_rules(to_bytes(values["requirepass"])))
        shared_users.change(server, client, finish, edit)
    else:
        finish()
    synchronous.advance(server)
    if "acl_shared" in values or "replication_mode" in values:
        server.shared_users.follow_settings(shared_users.may_share(server))
        server.tick_soon()


def _excludes_sync(server: Server, values: dict[str, Any]) -> bool:
    concerned = {attribute: value for attribute, value in values.items() if attribute in ATTRIBUTES}
    if not concerned or "replication_mode" in concerned:
        return False
    return sync_conflict(attrs.evolve(server.config, **concerned)) != ""


def _set_values(server: Server, client: Client, rows: list[tuple[str, Setting]], values: dict[str, Any]) -> None:
    before = {attribute: getattr(server.config, attribute) for attribute in values}
    failure = _apply(server, values, before)
    if failure is not None:
        attribute, reason = failure
        names = {row.attribute: name for name, row in rows}
        raise CommandError(to_bytes(_FAILED % (names[attribute], reason)))
    if "notify_keyspace_events" in values:
        shared_events.note_config_set(server, client)
    if "replication_mode" in values:
        orders.note_named_mode(server)
    _warn_without_effect(server, rows)
    if "requirepass" in values:
        local.end_command(server)
    client.reply.ok()


def resetstat(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CONFIG RESETSTAT."""
    server.stats = Stats()
    keyspace = server.keyspace
    keyspace.hits = 0
    keyspace.misses = 0
    keyspace.expired_total = 0
    keyspace.expired_fields_total = 0
    keyspace.lazyfree.freed_objects = 0
    server.snapshots.count = 0
    if server.monitoring.slot_stats is not None:
        server.monitoring.slot_stats.reset()
    for command in server.commands_with_subcommands():
        command.reset_statistics()
    server.aof.reset_stats()
    client.reply.ok()


def rewrite(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CONFIG REWRITE."""
    if not server.config.config_file:
        raise CommandError(b"ERR The server is running without a config file")
    failure = server.drivers.config.rewrite_file()
    if failure:
        server.log.warning(f"CONFIG REWRITE failed: {failure}")
        raise CommandError(to_bytes(f"ERR Rewriting config file: {failure}"))
    server.log.warning("CONFIG REWRITE executed with success.")
    client.reply.ok()


def _changeable_settings(server: Server, client: Client, names: list[bytes]) -> list[tuple[str, Setting]]:
    """Return the settings with these names, if all may be changed."""
    rows: list[tuple[str, Setting]] = []
    for name in names:
        lowered = to_text(name.lower())
        row = SETTINGS.get(lowered)
        if row is None:
            raise CommandError(b"ERR Unknown option or number of arguments for CONFIG SET - '%s'" % name)
        if not row.mutable:
            raise CommandError(to_bytes(_FAILED % (lowered, "can't set immutable config")))
        if row.protected and not is_enabled_for(client, server.config.enable_protected_configs):
            raise CommandError(to_bytes(_FAILED % (lowered, "can't set protected config")))
        if server.checks & CHECK_LOADING != 0 and row.attribute in _NOT_WHILE_LOADING:
            raise CommandError(errors.LOADING)
        if any(row.attribute == other.attribute for _, other in rows):
            raise CommandError(to_bytes(_FAILED % (lowered, "duplicate parameter")))
        rows.append((lowered, row))
    return rows


def _split_words(row: Setting, text: str) -> list[str]:
    if not row.kind.many_words:
        return [text]
    return text.split(" ") if text else []


def _apply(server: Server, values: dict[str, Any], before: dict[str, Any]) -> tuple[str, str] | None:
    """Apply the values. If one fails, restore the old values, and return its attribute and the reason."""
    # The same value has an effect, too: it loads a file again, or deletes a history that the start has found.
    always = {row.attribute for row in SETTINGS.values() if row.names_file} | {"aof_history_seconds"}
    changed = [attribute for attribute, value in values.items() if value != before[attribute] or attribute in always]
    if not changed:
        return None
    _assign(server, values, changed)
    failure = _sync_failure(server, changed) or server.drivers.config.apply(changed)
    if failure is None and "appendonly" in changed and (reason := aof.apply_setting(server)):
        failure = "appendonly", reason
    if failure is not None:
        _assign(server, before, changed)
        server.drivers.config.apply(changed)
        return failure
    # These come last, because the old values cannot undo them: they replace passwords, and drop receipts or files.
    apply_settings(server, changed)
    if "aof_history_seconds" in changed or "aof_history_max_size" in changed:
        server.config.has_history_setting |= "aof_history_seconds" in changed
        aof_history.apply_settings(server)
    return None


def _sync_failure(server: Server, changed: list[str]) -> tuple[str, str] | None:
    """Return the changed attribute with which synchronous replication cannot keep its promise, and the reason."""
    machine = server.synchronous.in_sync
    concerned = [attribute for attribute in changed if attribute in ATTRIBUTES]
    if not concerned or not (server.config.replication_mode == "sync" or machine.is_listed()):
        return None
    reason = sync_conflict(server.config)
    if reason and "replication_mode" not in changed:
        reason += ". First set replication-mode async on all nodes of the shard"
    if not reason and "replication_mode" in changed and not machine.members():
        reason = orders.missing_sentinels(server)
    return (concerned[0], reason) if reason else None


def _assign(server: Server, values: dict[str, Any], attributes: list[str]) -> None:
    for attribute in attributes:
        setattr(server.config, attribute, values[attribute])


def _warn_without_effect(server: Server, rows: list[tuple[str, Setting]]) -> None:
    without_effect = list_without_effect([row for _, row in rows], server.config)
    if without_effect:
        server.log.warning(f"CONFIG SET of options without effect here: {without_effect}")


COMMANDS: Final[tuple[Command, ...]] = (
    container(
        "config",
        Command("config|get", -3, get, ADMIN | NOSCRIPT | LOADING | STALE),
        Command("config|help", 2, help_, LOADING | STALE),
        Command("config|resetstat", 2, resetstat, ADMIN | NOSCRIPT | LOADING | STALE),
        Command("config|rewrite", 2, rewrite, ADMIN | NOSCRIPT | LOADING | STALE),
        Command("config|set", -4, set_, ADMIN | NOSCRIPT | LOADING | STALE),
    ),
)
