"""HRANDFIELD: random fields of a hash. (Redis: group "hash"; t_hash.c.)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import READONLY, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, integer_in, option
from trivet_node.commands.hashes.lookup import as_expiring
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
        return
    fields = [] if value is None else _random_live_fields(server, client, arguments[1], as_expiring(value), -1)
    if fields:
        client.reply.bulk(fields[0])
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
    if value is None:
        client.reply.array(0)
        return
    if isinstance(value, Hash):
        hash_ = value
        fields = (
            hash_.sample_with_repeats(-count, server.draws())
            if count < 0
            else hash_.random_fields(count, server.draws())
        )
    else:
        hash_ = as_expiring(value).hash
        fields = _random_live_fields(server, client, arguments[1], as_expiring(value), count)
    if with_values:
        _reply_pairs(client.reply, fields, hash_.values_of(fields))
    else:
        client.reply.bulk_array(fields)


def _random_live_fields(server: Server, client: Client, key: bytes, expiring: ExpiringHash, count: int) -> list[bytes]:
    """Return random fields that have not expired. `count` is that of HRANDFIELD."""
    prepare_read(client.database, key, expiring)
    now_ms = server.keyspace.expired_before_ms()
    if expiring.hash.is_empty() or expiring.all_expired(now_ms):
        return []
    if count < 0:
        return expiring.sample_with_repeats(-count, now_ms, server.draws())
    return expiring.random_fields(count, now_ms, server.draws())


def _reply_pairs(reply: ReplyBuffer, fields: list[bytes], values: list[bytes]) -> None:
    """Append fields with their values: a flat array in RESP2, an array of pairs in RESP3."""
    is_flat = reply.protocol == RESP2
    reply.array(len(fields) * 2 if is_flat else len(fields))
    for field, value in zip(fields, values, strict=True):
        PROGRESS.step()
        if not is_flat:
            reply.array(2)
        reply.bulk(field)
        reply.bulk(value)


COMMANDS: Final[tuple[Command, ...]] = (Command("hrandfield", -2, hrandfield, READONLY, "hash", KeySpec("RO access")),)
