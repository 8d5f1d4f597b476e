"""DEBUG DIGEST and DIGEST-VALUE: a hash of the data. Servers with equal data have equal digests.

values/digests.py has the arithmetic. (Redis: debug.c computeDatasetDigest.)
"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.keyspace.keyspace import Database, Keyspace
from trivet_node.server.state import Server
from trivet_node.values.digests import hash_of, hash_of_digest, mix
from trivet_node.values.types import mix_value

_EXPIRES_HASH: Final = hash_of(b"!!expire!!")


def digest(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG DIGEST."""
    client.reply.simple(_hexadecimal(keyspace_digest(server.keyspace)))


def digest_value(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG DIGEST-VALUE [key ...]. The digest of a missing key is zero."""
    database = client.database
    keys = arguments[2:]
    client.reply.array(len(keys))
    for key in keys:
        value = database.find_raw(key)
        client.reply.simple(_hexadecimal(0 if value is None else _mix_key(0, database, key, value)))


def keyspace_digest(keyspace: Keyspace) -> int:
    """Return the digest of all keys of all databases."""
    total = 0
    for database in keyspace.used_databases():
        if database.size == 0:
            continue
        total = mix(total, database.index.to_bytes(4, "big"))
        for key, value in database.table.items():
            total ^= hash_of_digest(_mix_key(mix(0, key), database, key, value))
    return total


def _mix_key(start: int, database: Database, key: bytes, value: object) -> int:
    """Return `start` with the value of a key mixed in."""
    found = mix_value(start, value)
    return found ^ _EXPIRES_HASH if database.expires_at_ms(key) >= 0 else found


def _hexadecimal(value: int) -> bytes:
    return b"%040x" % value
