"""DEBUG POPULATE, RELOAD and LOADAOF. (Redis: debug.c debugCommand.)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import CommandError
from trivet_node.commands.arguments import INTEGER_MAX, integer_in, option
from trivet_node.persistence.aof import OFF
from trivet_node.replication.propagation import TO_ALL, TO_AOF
from trivet_node.server.persistence import aof, snapshots
from trivet_node.server.persistence.reload import reload
from trivet_node.server.propagation import collect_expired, propagate
from trivet_node.server.state import Server
from trivet_wire import errors
from trivet_wire.replies import encode_command

_KEY_MAX_BYTES: Final = 127
_PART_BYTES: Final = 1024 * 1024
_RELOAD_WORDS: Final = frozenset([b"MERGE", b"NOFLUSH", b"NOSAVE"])


def populate(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG POPULATE count [prefix [size]]. It adds keys `prefix:0` and so on.

    Replicas do not get them, as in Redis. But the append-only file of a primary does, or a start would fail at the
    first later command that needs one.
    """
    count = integer_in(arguments[2], 0, INTEGER_MAX, errors.NOT_POSITIVE)
    prefix = errors.c_string(arguments[3]) if len(arguments) > 3 else b"key"
    size = integer_in(arguments[4], 0, INTEGER_MAX, errors.NOT_POSITIVE) if len(arguments) > 4 else 0
    database = client.database
    dirty = server.keyspace.dirty
    is_stored = server.role.is_primary and server.aof.state != OFF
    commands = bytearray()
    for number in range(count):
        key = (b"%s:%d" % (prefix, number))[:_KEY_MAX_BYTES]
        if database.find_without_touch(key) is None:
            value = b"value:%d" % number
            value = value[:size].ljust(size, b"\0") if size else value
            database.put(key, value)
            if is_stored:
                commands += encode_command([b"SET", key, value])
        if commands and (len(commands) >= _PART_BYTES or number == count - 1):
            _store(server, client, bytes(commands))
            commands.clear()
    server.keyspace.dirty = dirty
    client.reply.ok()


def _store(server: Server, client: Client, commands: bytes) -> None:
    """Add commands to the append-only file alone. Outside a transaction, write them now to free their memory."""
    collect_expired(server)
    server.propagation.targets = TO_AOF
    server.propagation.add(client.database.index, commands)
    server.propagation.targets = TO_ALL
    if server.call_depth == 1 and client.numbering is None:
        propagate(server, client)
        aof.write_now(server)


def reload_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG RELOAD [MERGE] [NOFLUSH] [NOSAVE]."""
    words = {option(argument) for argument in arguments[2:]}
    if not words <= _RELOAD_WORDS:
        raise CommandError(b"ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.")
    if b"NOSAVE" in words and server.synchronous.in_sync.members():
        raise CommandError(b"ERR Synchronous replication excludes NOSAVE: the snapshot may lack acknowledged writes")
    if b"NOSAVE" not in words and not snapshots.save(server):
        raise CommandError(b"ERR")
    failure = reload(server, b"NOFLUSH" in words, b"MERGE" in words)
    if failure:
        server.log.warning(f"DEBUG RELOAD: {failure}")
        raise CommandError(b"ERR Error trying to load the RDB dump")
    server.log.warning("DB reloaded by DEBUG RELOAD")
    client.reply.ok()


def loadaof(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG LOADAOF."""
    if not aof.reload(server):
        raise CommandError(b"ERR Error trying to load the AOF files, check server logs.")
    server.log.warning("Append Only File loaded by DEBUG LOADAOF")
    client.reply.ok()
