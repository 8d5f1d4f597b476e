"""Find hashes, some of whose fields may have expired. values/expiring_hash.py explains expired fields.

    read_all(database, key)                to read all fields
    read_fields(database, arguments)       to read the fields in arguments[2:]
    find_hash(database, arguments)         to write these fields, which keep their expiry times
    find_to_overwrite(database, ...)       to write or remove these fields, which lose their expiry times

All return a plain Hash, or None if there is none. read_all() also returns the expired fields, which clients must not
see. For a hash without expiry times, the cost is one test of its class.

arguments[2:] may contain values and numbers. If one of them equals the name of an expired field, that field is hidden
or deleted. This does no harm.
"""

from trivet_node.command import CommandError
from trivet_node.keyspace.field_expiry import expire_fields, prepare_read, store_hash
from trivet_node.keyspace.keyspace import EXPIRE_WAITS, Database
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.hashes import NO_FIELDS, Hash
from trivet_node.values.progress import PROGRESS
from trivet_wire import errors


def read_all(database: Database, key: bytes) -> tuple[Hash | None, frozenset[bytes]]:
    """Return the hash at `key`, or None, and the names of its expired fields."""
    value = database.read(key)
    if value is None or isinstance(value, Hash):
        return value, NO_FIELDS
    expiring = as_expiring(value)
    prepare_read(database, key, expiring)
    return expiring.hash, expiring.expired_fields(database.keyspace.expired_before_ms())


def read_fields(database: Database, arguments: list[bytes]) -> Hash | None:
    """Return the hash at arguments[1] for a command that only reads the fields in arguments[2:], or None."""
    value = database.read(arguments[1])
    if value is None or isinstance(value, Hash):
        return value
    expiring = as_expiring(value)
    prepare_read(database, arguments[1], expiring, arguments[2:])
    return expiring.without_expired(arguments[2:], database.keyspace.expired_before_ms())


def find_hash(database: Database, arguments: list[bytes]) -> Hash | None:
    """Return the hash at arguments[1] for a command that only writes the fields in arguments[2:], or None."""
    value = database.find(arguments[1])
    if value is None or isinstance(value, Hash):
        return value
    found = delete_expired_fields(database, arguments[1], as_expiring(value), arguments[2:])
    return None if found is None else found.hash


def find_to_overwrite(database: Database, arguments: list[bytes], step: int) -> Hash | None:
    """Like find_hash(), but remove the expiry times of every `step`th argument after the key."""
    value = database.find(arguments[1])
    if value is None or isinstance(value, Hash):
        return value
    fields = arguments[2::step]
    found = delete_expired_fields(database, arguments[1], as_expiring(value), fields)
    if found is None:
        return None
    expiring = len(found.expiry_times)
    for field in fields:
        PROGRESS.step()
        found.expiry_times.drop(field)
    if len(found.expiry_times) != expiring:
        store_hash(database, arguments[1], found)
    return found.hash


def find_expiring(database: Database, key: bytes) -> ExpiringHash | None:
    """Return the hash at `key` for a command that changes expiry times, or None.

    The caller must call delete_expired_fields() for the fields, and store_hash() after the change.
    """
    value = database.find(key)
    if isinstance(value, Hash):
        return ExpiringHash(value)
    return None if value is None else as_expiring(value)


def delete_expired_fields(
    database: Database, key: bytes, hash_: ExpiringHash, fields: list[bytes]
) -> ExpiringHash | None:
    """Delete the expired ones among `fields`. Return the hash, or None if it has no fields left."""
    if database.keyspace.expire_mode == EXPIRE_WAITS:
        return hash_
    past = hash_.expired_among(fields, int(database.keyspace.now_ms))
    return None if past and not expire_fields(database, key, hash_, past) else hash_


def as_expiring(value: object) -> ExpiringHash:
    """Return `value` as a hash with expiry times. Other types raise the error for a wrong type."""
    if isinstance(value, ExpiringHash):
        return value
    raise CommandError(errors.WRONG_TYPE)
