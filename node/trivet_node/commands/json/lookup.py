"""Find documents, parse the arguments that JSON commands share, and end a change."""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import CommandError, KeySpec
from trivet_node.server.connections.notifications import MODULE, notify
from trivet_node.server.state import Server
from trivet_node.values.json.documents import JsonDocument
from trivet_node.values.json.edits import Edit
from trivet_node.values.json.errors import NOT_UTF8
from trivet_node.values.json.text import parse_json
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


def parse_value(text: bytes) -> object:
    """Return the tree of an argument."""
    if len(text) > MAX_VALUE_BYTES:
        raise CommandError(b"ERR the JSON text is longer than 64 MB")
    return parse_json(text)


def parse_operand(text: bytes) -> object:
    """Like parse_value(), for a value that is not stored as it is. RedisJSON gives these errors a code."""
    try:
        return parse_value(text)
    except CommandError as error:
        if error.text.startswith(b"ERR ") or error.text == NOT_UTF8:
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
