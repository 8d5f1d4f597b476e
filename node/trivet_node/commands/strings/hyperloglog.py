"""PFADD, PFCOUNT, PFMERGE, PFDEBUG and PFSELFTEST: estimate the number of different elements.

A HyperLogLog is stored as a string. PFCOUNT caches its estimate in the value. This is a write, and is propagated,
although PFCOUNT counts as a reading command. (Redis: group "hyperloglog".)
"""

import math
from random import Random
from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import ADMIN, DENYOOM, FAST, MAY_REPLICATE, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import INTEGER_MAX, option
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.notifications import STRING, notify
from trivet_node.server.state import Server
from trivet_node.values import hyperloglog
from trivet_node.values.progress import PROGRESS
from trivet_node.values.strings import string_text
from trivet_wire import errors

_NOT_A_SKETCH: Final = b"WRONGTYPE Key is not a valid HyperLogLog string value."
_CORRUPT: Final = b"INVALIDOBJ Corrupted HLL object detected"
# PFSELFTEST adds this many elements, and allows six times the standard error.
_TESTED_ELEMENTS: Final = 10_000
_ALLOWED_ERROR: Final = 6 * 1.04 / math.sqrt(hyperloglog.REGISTERS)


def pfadd(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PFADD key [element ...]."""
    database = client.database
    key = arguments[1]
    sketch = _open_sketch(database, key, database.find(key))
    changes = 0
    if sketch is None:
        sketch = hyperloglog.new_sketch()
        hyperloglog.invalidate_estimate(sketch)
        database.replace_quietly(key, sketch)
        changes = 1
    added = hyperloglog.add(sketch, arguments, 2, server.encoding_limits.hll_sparse_max_bytes)
    if added < 0:
        # The earlier elements may have enlarged the value.
        database.count_changes(key, 0)
        raise CommandError(_CORRUPT)
    changes += added
    if changes != 0:
        database.modified(key, changes)
        notify(server, STRING, b"pfadd", key, database)
    client.reply.integer(1 if changes != 0 else 0)


def pfcount(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PFCOUNT key [key ...]."""
    database = client.database
    if len(arguments) > 2:
        _reply_estimate(client, _merge(database, arguments[1:]).estimate())
        return
    key = arguments[1]
    database.preserve(key)
    sketch = _open_sketch(database, key, database.read(key))
    if sketch is None:
        client.reply.integer(0)
        return
    estimate = hyperloglog.last_estimate(sketch)
    if estimate < 0:
        estimate = hyperloglog.estimate_of(sketch)
        if estimate < 0:
            raise CommandError(_CORRUPT)
        hyperloglog.store_estimate(sketch, estimate)
        database.modified(key)
    _reply_estimate(client, estimate)


def _reply_estimate(client: Client, estimate: int) -> None:
    client.reply.integer(estimate if estimate <= INTEGER_MAX else estimate - 2**64)


def pfmerge(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PFMERGE destination [key ...]. The destination counts as one of the keys."""
    database = client.database
    union = _merge(database, arguments[1:])
    key = arguments[1]
    sketch = _open_sketch(database, key, database.find(key))
    if sketch is None:
        sketch = hyperloglog.new_sketch()
        database.replace_quietly(key, sketch)
    if union.has_dense:
        hyperloglog.make_dense(sketch)
    hyperloglog.raise_registers(sketch, union.registers(), server.encoding_limits.hll_sparse_max_bytes)
    hyperloglog.invalidate_estimate(sketch)
    database.modified(key)
    notify(server, STRING, b"pfadd", key, database)
    client.reply.ok()


def _merge(database: Database, keys: list[bytes]) -> hyperloglog.Union:
    union = hyperloglog.Union()
    for key in keys:
        PROGRESS.report()
        sketch = _read_sketch(database.read(key))
        if sketch is not None and not union.add(sketch):
            raise CommandError(_CORRUPT)
    return union


def _read_registers(sketch: bytes | bytearray) -> bytes:
    registers = hyperloglog.read_registers(sketch)
    if registers is None:
        raise CommandError(_CORRUPT)
    return registers


def _read_sketch(value: object) -> bytes | bytearray | None:
    """Return `value` as a HyperLogLog, or None if there is no value."""
    if value is None:
        return None
    text = string_text(value)
    if text is None:
        raise CommandError(errors.WRONG_TYPE)
    if not hyperloglog.is_sketch(text):
        raise CommandError(_NOT_A_SKETCH)
    return text


def _open_sketch(database: Database, key: bytes, value: object) -> bytearray | None:
    """Return the HyperLogLog at `key` as a bytearray that can be changed in place, or None."""
    text = _read_sketch(value)
    if text is None:
        return None
    if isinstance(text, bytearray):
        database.preserve_part(text, 0, len(text))
        return text
    sketch = bytearray(text)
    database.replace_quietly(key, sketch)
    return sketch


def pfdebug(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PFDEBUG GETREG | DECODE | ENCODING | TODENSE key.

    GETREG and TODENSE convert the value to the dense encoding, and are propagated if they do.
    """
    database = client.database
    sketch = _open_sketch(database, arguments[2], database.find(arguments[2]))
    if sketch is None:
        raise CommandError(b"ERR The specified key does not exist")
    word = option(arguments[1])
    was_dense = hyperloglog.is_dense(sketch)
    if word == b"GETREG":
        _make_dense(database, arguments[2], sketch)
        registers = _read_registers(sketch)
        client.reply.array(len(registers))
        for register in registers:
            client.reply.integer(register)
    elif word == b"DECODE":
        if was_dense:
            raise CommandError(b"ERR HLL encoding is not sparse")
        client.reply.bulk(hyperloglog.describe_runs(sketch))
    elif word == b"ENCODING":
        client.reply.simple(b"dense" if was_dense else b"sparse")
    elif word == b"TODENSE":
        _make_dense(database, arguments[2], sketch)
        client.reply.integer(0 if was_dense else 1)
    else:
        raise CommandError(b"ERR Unknown PFDEBUG subcommand '%s'" % errors.c_string(arguments[1]))


def _make_dense(database: Database, key: bytes, sketch: bytearray) -> None:
    if hyperloglog.is_dense(sketch):
        return
    if not hyperloglog.make_dense(sketch):
        raise CommandError(_CORRUPT)
    database.count_changes(key)


def pfselftest(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PFSELFTEST. It adds fewer elements than Redis does, because that takes seconds."""
    failure = _test_registers(server.random) or _test_estimates(
        server.random, server.encoding_limits.hll_sparse_max_bytes
    )
    if failure:
        raise CommandError(b"ERR TESTFAILED " + failure)
    client.reply.ok()


def _test_registers(random: Random) -> bytes:
    """Write random registers and read them back. Return an error text, empty if they are equal."""
    sketch = hyperloglog.new_sketch()
    hyperloglog.make_dense(sketch)
    registers = bytes([byte & 63 for byte in random.randbytes(hyperloglog.REGISTERS)])
    hyperloglog.raise_registers(sketch, registers, 0)
    return b"" if hyperloglog.read_registers(sketch) == registers else b"Registers differ after they were written"


def _test_estimates(random: Random, sparse_max_bytes: int) -> bytes:
    """Compare the estimates of a dense and a sparse HyperLogLog with the true count.

    Return an error text, empty if the estimates are good.
    """
    dense = hyperloglog.new_sketch()
    hyperloglog.make_dense(dense)
    sparse = hyperloglog.new_sketch()
    salt = random.randbytes(8)
    checkpoint = 1
    for count in range(1, _TESTED_ELEMENTS + 1):
        element = salt + b"%d" % count
        hyperloglog.add(dense, [element], 0, 0)
        hyperloglog.add(sparse, [element], 0, sparse_max_bytes)
        if count < checkpoint:
            continue
        checkpoint *= 10
        estimate = hyperloglog.estimate(_read_registers(dense))
        if estimate != hyperloglog.estimate(_read_registers(sparse)):
            return b"dense/sparse disagree"
        error = abs(estimate - count)
        if error > max(1, math.ceil(_ALLOWED_ERROR * count)):
            return b"Too big error. card:%d abserr:%d" % (count, error)
    return b""


COMMANDS: Final[tuple[Command, ...]] = (
    Command("pfadd", -2, pfadd, WRITE | DENYOOM | FAST, "hyperloglog", KeySpec("RW insert")),
    Command("pfcount", -2, pfcount, READONLY | MAY_REPLICATE, "hyperloglog", KeySpec("RW access", last=-1)),
    Command(
        "pfmerge",
        -2,
        pfmerge,
        WRITE | DENYOOM,
        "hyperloglog",
        KeySpec("RW access insert"),
        KeySpec("RO access", begin=2, last=-1),
    ),
    Command("pfdebug", 3, pfdebug, WRITE | DENYOOM | ADMIN, "hyperloglog", KeySpec("RW access", begin=2)),
    Command("pfselftest", 1, pfselftest, ADMIN, "hyperloglog"),
)
