"""Find documents, parse the arguments that JSON commands share, and end a change."""

from typing import Final

from trivet_node.clients.client import PRIMARY, Client
from trivet_node.command import CommandError, KeySpec
from trivet_node.keyspace.memory import SLACK_BYTES
from trivet_node.server.connections.notifications import MODULE, notify
from trivet_node.server.scripting.gateway import ScriptGateway
from trivet_node.server.state import Server
from trivet_node.values.json.documents import JsonDocument
from trivet_node.values.json.edits import Edit
from trivet_node.values.json.errors import NOT_UTF8
from trivet_node.values.json.sizes import (
    MAX_DOCUMENT_BYTES,
    MOST_BYTES_PER_TEXT_BYTE,
    OVER_MAXMEMORY,
    UNLIMITED,
    Allowance,
    tree_bytes,
)
from trivet_node.values.json.text import parse_json
from trivet_node.values.progress import PROGRESS
from trivet_node.values.strings import parse_integer
from trivet_wire import errors

WRONG_KEY_TYPE: Final = b"Existing key has wrong Redis type"
NO_KEY: Final = b"ERR could not perform this operation on a key that doesn't exist"
NO_PATH: Final = b"ERR Path does not exist"
# The parser cannot report progress, and needs about a second for so much text.
MAX_VALUE_BYTES: Final = 64 * 1024 * 1024

READS: Final = KeySpec("RO access")
UPDATES: Final = KeySpec("RW access update")


def read_document(client: Client, key: bytes) -> JsonDocument | None:
    """Return the document at `key` for a command that only reads it, or None."""
    return _as_document(client.database.read(key))


def find_document(client: Client, key: bytes) -> JsonDocument | None:
    """Return the document at `key` for a command that may change it, or None."""
    return _as_document(client.database.find(key))


def _as_document(value: object) -> JsonDocument | None:
    if value is None or isinstance(value, JsonDocument):
        return value
    raise CommandError(WRONG_KEY_TYPE)


def begin_edit(client: Client, key: bytes) -> Edit:
    """Begin to change the document at `key`, which must exist."""
    document = find_document(client, key)
    if document is None:
        raise CommandError(NO_KEY)
    return Edit(document)


def finish_edit(server: Server, client: Client, key: bytes, edit: Edit, event: bytes) -> None:
    """Store and count the changes of a document, and publish the event."""
    edit.finish()
    client.database.modified(key)
    notify(server, MODULE, event, key, client.database)


def optional_path(arguments: list[bytes], position: int = 2) -> bytes:
    """Return the text of the path at `position`. The default is the legacy root."""
    return arguments[position] if len(arguments) > position else b"."


def allowance_of(server: Server, client: Client) -> Allowance:
    """Return the limits for one command of a client.

    What comes from the primary or from a file has none, because it must not be lost. For example, a rewritten
    append-only file has each document in one request, however large it has grown.
    """
    if _is_replayed(server, client):
        return Allowance(UNLIMITED, UNLIMITED)
    return Allowance(memory_limit_bytes(server, client), MAX_DOCUMENT_BYTES)


def memory_limit_bytes(server: Server, client: Client) -> int:
    """Return the memory that the JSON values of one command may need."""
    maximum_bytes = int(server.memory.maximum_bytes)
    is_exempt = server.role.is_replica and server.config.replica_ignore_maxmemory
    if maximum_bytes == 0 or is_exempt or _is_replayed(server, client):
        return UNLIMITED
    # Under a tiny maxmemory, small values are left to the check before the command, which a script can switch off.
    return max(maximum_bytes, SLACK_BYTES)


def _is_replayed(server: Server, client: Client) -> bool:
    gateway = server.scripts.gateway
    if isinstance(gateway, ScriptGateway) and client is gateway.client:
        client = gateway.caller or client
    return client.flags & PRIMARY != 0


def parse_value(text: bytes, allowance: Allowance) -> object:
    """Return the tree of an argument. A caller that stores it must still check its size against `allowance`."""
    if len(text) > MAX_VALUE_BYTES and allowance.document_bytes != UNLIMITED:
        raise CommandError(b"ERR the JSON text is longer than 64 MB")
    return parse_json(text, allowance.depth, allowance)


def parse_values(texts: list[bytes], allowance: Allowance) -> list[object]:
    """Like parse_value(), for several values that go into one document."""
    values: list[object] = []
    text_bytes = 0
    # The first `counted` values need `size_bytes`. Counting begins only when the texts could be too much.
    counted = size_bytes = 0
    for text in texts:
        PROGRESS.step()
        while counted < len(values) and text_bytes * MOST_BYTES_PER_TEXT_BYTE > allowance.value_bytes():
            size_bytes += int(tree_bytes(values[counted]))
            counted += 1
            allowance.require(size_bytes)
        values.append(parse_value(text, allowance))
        text_bytes += len(text)
    return values


def parse_operand(text: bytes, allowance: Allowance) -> object:
    """Like parse_value(), for a value that is not stored as it is. RedisJSON gives these errors a code."""
    try:
        return parse_value(text, allowance)
    except CommandError as error:
        if error.text.startswith(b"ERR ") or error.text in (NOT_UTF8, OVER_MAXMEMORY):
            raise
        raise CommandError(b"ERR " + error.text) from None


def parse_index(text: bytes) -> int:
    index = parse_integer(text)
    if index is None:
        raise CommandError(b"Couldn't parse as integer")
    return index


def value_after(arguments: list[bytes], position: int) -> bytes:
    """Return the argument of the option at `position`."""
    if position + 1 >= len(arguments):
        raise wrong_arity(arguments)
    return arguments[position + 1]


def wrong_arity(arguments: list[bytes]) -> CommandError:
    return CommandError(errors.wrong_arity(arguments[0].decode().lower()))


def no_path_or(other: bytes) -> CommandError:
    """Return the error for a legacy path without a match of the right type."""
    return CommandError(NO_PATH + b" or " + other)


def wrong_value_type(expected: bytes) -> CommandError:
    return CommandError(b"WRONGTYPE wrong type of path value - expected " + expected)
