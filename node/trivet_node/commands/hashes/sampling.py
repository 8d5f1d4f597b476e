"""HRANDFIELD: random fields of a hash. (Redis: group "hash"; t_hash.c.)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import READONLY, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer_in, option
from trivet_node.commands.hashes.lookup import as_expiring
from trivet_node.commands.repeats import batch_sizes, begin_sample
from trivet_node.keyspace.field_expiry import prepare_read
from trivet_node.server.state import Server
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.hashes import Hash
from trivet_node.values.progress import PROGRESS
from trivet_wire import errors
from trivet_wire.replies import RESP2, ReplyBuffer


def hrandfield(server: Server, client: Client, arguments: list[bytes]) -> None:
    """HRANDFIELD key [count [WITHVALUES]]. With a negative count, fields may repeat."""
    if len(arguments) > 2:
        _reply_many(server, client, arguments)
        return
    value = client.database.read(arguments[1])
    if isinstance(value, Hash):
        client.reply.bulk(value.random_field(server.draws()))
    elif value is not None and _has_live_field(server, client, arguments[1], as_expiring(value)):
        client.reply.bulk(_fields_with_repeats(server, value, 1)[0])
    else:
        client.reply.null()


def _reply_many(server: Server, client: Client, arguments: list[bytes]) -> None:
    count = integer_in(arguments[2], -INTEGER_MAX, INTEGER_MAX)
    with_values = len(arguments) == 4 and option(arguments[3]) == b"WITHVALUES"
    if len(arguments) > 3 and not with_values:
        raise CommandError(errors.SYNTAX)
    if with_values and abs(count) > INTEGER_MAX // 2:
        raise CommandError(errors.OUT_OF_RANGE)
    value = client.database.read(arguments[1])
    reply = client.reply
    if value is None or not (
        isinstance(value, Hash) or _has_live_field(server, client, arguments[1], as_expiring(value))
    ):
        reply.array(0)
        return
    hash_ = value if isinstance(value, Hash) else as_expiring(value).hash
    if count < 0:
        begin_sample(reply, -count, with_values)
        for size in batch_sizes(server, client, -count):
            _append_fields(reply, hash_, _fields_with_repeats(server, value, size), with_values)
    else:
        fields = _different_fields(server, value, count)
        begin_sample(reply, len(fields), with_values)
        _append_fields(reply, hash_, fields, with_values)


def _has_live_field(server: Server, client: Client, key: bytes, expiring: ExpiringHash) -> bool:
    """Prepare a hash for a read, and return whether one of its fields has not expired."""
    prepare_read(client.database, key, expiring)
    return not expiring.hash.is_empty() and not expiring.all_expired(server.keyspace.expired_before_ms())


def _fields_with_repeats(server: Server, value: object, count: int) -> list[bytes]:
    if isinstance(value, Hash):
        return value.sample_with_repeats(count, server.draws())
    return as_expiring(value).sample_with_repeats(count, server.keyspace.expired_before_ms(), server.draws())


def _different_fields(server: Server, value: object, count: int) -> list[bytes]:
    if isinstance(value, Hash):
        return value.random_fields(count, server.draws())
    return as_expiring(value).random_fields(count, server.keyspace.expired_before_ms(), server.draws())


def _append_fields(reply: ReplyBuffer, hash_: Hash, fields: list[bytes], with_values: bool) -> None:
    """Append elements to the array of a sample. In RESP3, a field and its value are an array of their own."""
    if not with_values:
        for field in fields:
            PROGRESS.step()
            reply.bulk(field)
        return
    is_flat = reply.protocol == RESP2
    for field, value in zip(fields, hash_.values_of(fields), strict=True):
        PROGRESS.step()
        if not is_flat:
            reply.array(2)
        reply.bulk(field)
        reply.bulk(value)


COMMANDS: Final[tuple[Command, ...]] = (Command("hrandfield", -2, hrandfield, READONLY, "hash", KeySpec("RO access")),)
