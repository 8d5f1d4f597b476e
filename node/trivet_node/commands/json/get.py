"""JSON.GET and JSON.MGET."""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.command import READONLY, Command, CommandError, KeySpec
from trivet_node.commands.json.lookup import NO_PATH, READS, read_document, value_after
from trivet_node.commands.json.replies import (
    EXPAND,
    EXPAND1,
    NO_FORMAT_IN_RESP2,
    WRONG_REPLY_FORMAT,
    reply_formatted,
)
from trivet_node.server.state import Server
from trivet_node.values.json.documents import JsonDocument
from trivet_node.values.json.errors import decoded
from trivet_node.values.json.paths import JsonPath, is_legacy_path, locate_in, parse_path, select
from trivet_node.values.json.steps import Walk
from trivet_node.values.json.text import MAX_REPLY_BYTES, REPLY_TOO_LARGE, Layout, require_reply_room
from trivet_node.values.progress import PROGRESS, with_progress
from trivet_wire.replies import RESP2, ReplyBuffer

_STRING: Final = b"STRING"
_OPTIONS: Final = frozenset([b"INDENT", b"NEWLINE", b"SPACE", b"FORMAT"])
_COMPACT: Final = Layout()


@final
class _GetOptions:
    """The arguments of JSON.GET after the key. Options and paths may come in any order."""

    def __init__(self, arguments: list[bytes], is_resp2: bool) -> None:
        self.paths: list[bytes] = []
        self.layout: Layout = Layout()
        self.format: bytes = _STRING
        position = 2
        while position < len(arguments):
            PROGRESS.step()
            word = arguments[position].upper()
            if word == b"FORMAT" and is_resp2 and not self.paths:
                raise CommandError(NO_FORMAT_IN_RESP2)
            if word in _OPTIONS:
                self._set(word, value_after(arguments, position))
                position += 1
            elif word != b"NOESCAPE":
                self.paths.append(arguments[position])
            position += 1
        if is_resp2:
            self.format = _STRING
        if not self.paths:
            self.paths.append(b".")

    def _set(self, word: bytes, value: bytes) -> None:
        if word == b"INDENT":
            self.layout.indent = value
        elif word == b"NEWLINE":
            self.layout.newline = value
        elif word == b"SPACE":
            self.layout.space = value
        elif value in (_STRING, EXPAND, EXPAND1):
            self.format = value
        else:
            raise CommandError(WRONG_REPLY_FORMAT)


def json_get(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.GET key [INDENT indent] [NEWLINE newline] [SPACE space] [FORMAT STRING | EXPAND1 | EXPAND] [path ...]."""
    if len(arguments) == 2 or (len(arguments) == 3 and (arguments[2] == b"." or arguments[2] == b"$")):
        document = read_document(client, arguments[1])
        if document is None:
            client.reply.null()
        elif len(arguments) == 3 and arguments[2] == b"$":
            client.reply.bulk(b"[" + document.text() + b"]")
        else:
            client.reply.bulk(document.text())
    else:
        _get_with_options(client, arguments)


def _get_with_options(client: Client, arguments: list[bytes]) -> None:
    options = _GetOptions(arguments, client.reply.protocol == RESP2)
    document = read_document(client, arguments[1])
    if document is None:
        client.reply.null()
    elif options.format != _STRING:
        _reply_expanded(client.reply, document, options)
    elif len(options.paths) > 1:
        client.reply.bulk(options.layout.text(_values_by_path(document, options.paths)))
    else:
        text = _text_at(document, parse_path(options.paths[0]), options.layout)
        if text is None:
            raise CommandError(NO_PATH)
        client.reply.bulk(text)


def _text_at(document: JsonDocument, path: JsonPath, layout: Layout) -> bytes | None:
    """Return the array of all matches. For a legacy path, return the first match, or None."""
    if path.is_root and layout is _COMPACT:
        return document.text() if path.is_legacy else b"[" + document.text() + b"]"
    values = select(path, document.root())
    if path.is_legacy:
        return layout.text(values[0]) if values else None
    if path.may_overlap:
        require_reply_room(values)
    return layout.text(values)


def _values_by_path(document: JsonDocument, texts: list[bytes]) -> dict[str, object]:
    """Return an object with a member for each path. As in RedisJSON, a malformed path is left out."""
    is_legacy = all(is_legacy_path(text) for text in texts)
    walk = Walk(document.root())
    found: dict[str, object] = {}
    shown: list[object] = []
    for text in with_progress(texts):
        path = _path_or_none(text)
        if path is None:
            continue
        values = [place.value for place in locate_in(walk, path)]
        if is_legacy and not values:
            raise CommandError(NO_PATH)
        found[decoded(text)] = values[0] if is_legacy else values
        shown += values[:1] if is_legacy else values
    require_reply_room(shown)
    return found


def _reply_expanded(reply: ReplyBuffer, document: JsonDocument, options: _GetOptions) -> None:
    """Append an array of matches for each path."""
    walk = Walk(document.root())
    paths = [_path_or_none(text) for text in with_progress(options.paths)]
    matches = [[] if path is None else [place.value for place in locate_in(walk, path)] for path in paths]
    require_reply_room([value for values in matches for value in values])
    # The layout can still make the reply too large, and the client must then get nothing but the error.
    draft = ReplyBuffer()
    draft.protocol = reply.protocol
    draft.array(len(matches))
    for values in matches:
        draft.array(len(values))
        for value in values:
            if len(draft) > MAX_REPLY_BYTES:
                raise CommandError(REPLY_TOO_LARGE)
            reply_formatted(draft, value, options.format, options.layout)
    reply.raw(draft.take())


def _path_or_none(text: bytes) -> JsonPath | None:
    try:
        return parse_path(text)
    except CommandError:
        return None


def json_mget(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.MGET key [key ...] path. A key of another type and a malformed path give null."""
    path = _path_or_none(arguments[-1])
    texts: list[bytes | None] = []
    for key in with_progress(arguments[1:-1]):
        value = client.database.read(key)
        texts.append(_text_at(value, path, _COMPACT) if path is not None and isinstance(value, JsonDocument) else None)
    client.reply.array(len(texts))
    for text in with_progress(texts):
        if text is None:
            client.reply.null()
        else:
            client.reply.bulk(text)


COMMANDS: Final[list[Command]] = [
    Command("json.get", -2, json_get, READONLY, "json", READS),
    Command("json.mget", -3, json_mget, READONLY, "json", KeySpec("RO access", last=-2)),
]
