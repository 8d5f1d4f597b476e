"""The commands that describe values: their type, length, names, memory and form in RESP."""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import LOADING, READONLY, STALE, Command, CommandError, KeySpec, container
from trivet_node.commands.documentation import help_
from trivet_node.commands.json.lookup import (
    NO_KEY,
    NO_PATH,
    READS,
    no_path_or,
    optional_path,
    read_document,
    wrong_value_type,
)
from trivet_node.commands.json.replies import reply_counts, reply_resp
from trivet_node.server.state import Server
from trivet_node.values.allocation import REFERENCE_BYTES
from trivet_node.values.json.paths import is_legacy_path, parse_path, select
from trivet_node.values.json.sizes import tree_bytes
from trivet_node.values.json.text import require_reply_room, utf8_length
from trivet_node.values.json.trees import kind_name
from trivet_node.values.progress import with_progress
from trivet_wire.replies import RESP2, ReplyBuffer


def _read_values(client: Client, arguments: list[bytes]) -> list[object] | None:
    """Return the matches for `COMMAND key [path]`; None if the key is missing."""
    document = read_document(client, arguments[1])
    return None if document is None else select(parse_path(optional_path(arguments)), document.root())


def _is_legacy(arguments: list[bytes]) -> bool:
    return is_legacy_path(optional_path(arguments))


def _first(values: list[object]) -> object:
    if not values:
        raise CommandError(NO_PATH)
    return values[0]


def json_type(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.TYPE key [path]."""
    values = _read_values(client, arguments)
    reply = client.reply
    if reply.protocol != RESP2:
        reply.array(1)
    if values is not None and not _is_legacy(arguments):
        reply.bulk_array([kind_name(value) for value in with_progress(values)])
    elif values:
        reply.bulk(kind_name(values[0]))
    else:
        reply.null()


def json_strlen(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.STRLEN key [path]. The length is in bytes of UTF-8."""
    values = _read_values(client, arguments)
    if not _is_legacy(arguments):
        if values is None:
            raise CommandError(NO_KEY)
        lengths = [utf8_length(value) if isinstance(value, str) else None for value in with_progress(values)]
        reply_counts(client.reply, lengths)
    elif values is None:
        client.reply.null()
    else:
        first = _first(values)
        if not isinstance(first, str):
            raise wrong_value_type(b"string")
        client.reply.integer(utf8_length(first))


def json_arrlen(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.ARRLEN key [path]."""
    values = _read_values(client, arguments)
    if not _is_legacy(arguments):
        if values is None:
            raise CommandError(NO_KEY)
        reply_counts(client.reply, [len(value) if isinstance(value, list) else None for value in values])
    elif values is None:
        client.reply.null()
    else:
        first = _first(values)
        if not isinstance(first, list):
            raise no_path_or(b"not an array")
        client.reply.integer(len(first))


def json_objlen(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.OBJLEN key [path]."""
    values = _read_values(client, arguments)
    if not _is_legacy(arguments):
        if values is None:
            raise no_path_or(b"not an object")
        reply_counts(client.reply, [len(value) if isinstance(value, dict) else None for value in values])
    elif not values:
        client.reply.null()
    else:
        first = values[0]
        if not isinstance(first, dict):
            raise wrong_value_type(b"object")
        client.reply.integer(len(first))


def json_objkeys(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.OBJKEYS key [path]."""
    values = _read_values(client, arguments)
    if not _is_legacy(arguments):
        if values is None:
            raise CommandError(NO_KEY)
        require_reply_room([list(value) for value in with_progress(values) if isinstance(value, dict)])
        client.reply.array(len(values))
        for value in with_progress(values):
            _reply_names(client.reply, value)
    elif values and not isinstance(values[0], dict):
        raise no_path_or(b"not an object")
    else:
        _reply_names(client.reply, values[0] if values else None)


def _reply_names(reply: ReplyBuffer, value: object) -> None:
    if isinstance(value, dict):
        reply.array(len(value))
        for name in with_progress(value):
            reply.bulk_text(name)
    else:
        reply.null()


def json_resp(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.RESP key [path]."""
    values = _read_values(client, arguments)
    if values is None:
        client.reply.null()
    elif _is_legacy(arguments):
        reply_resp(client.reply, _first(values))
    else:
        require_reply_room(values)
        client.reply.array(len(values))
        for value in values:
            reply_resp(client.reply, value)


def json_debug_memory(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.DEBUG MEMORY key [path]. For the root it is the document's memory, else that of the match as a tree."""
    document = read_document(client, arguments[2])
    path = parse_path(optional_path(arguments, 3))
    sizes: list[int] = []
    if document is not None and path.is_root:
        sizes.append(int(document.memory_bytes()))
    elif document is not None:
        values = select(path, document.root())
        values = [_first(values)] if path.is_legacy else values
        require_reply_room(values)
        sizes += [REFERENCE_BYTES + int(tree_bytes(value)) for value in values]
    if path.is_legacy:
        client.reply.integer(sizes[0] if sizes else 0)
    else:
        reply_counts(client.reply, list(sizes))


COMMANDS: Final[list[Command]] = [
    Command("json.type", -2, json_type, READONLY, "json", READS),
    Command("json.strlen", -2, json_strlen, READONLY, "json", READS),
    Command("json.arrlen", -2, json_arrlen, READONLY, "json", READS),
    Command("json.objlen", -2, json_objlen, READONLY, "json", READS),
    Command("json.objkeys", -2, json_objkeys, READONLY, "json", READS),
    Command("json.resp", -2, json_resp, READONLY, "json", READS),
    container(
        "json.debug",
        Command("json.debug|memory", -3, json_debug_memory, READONLY, "json", KeySpec("RO access", begin=2)),
        Command("json.debug|help", 2, help_, LOADING | STALE, "json"),
    ),
]
