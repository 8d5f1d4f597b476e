"""The patterns of SORT: BY gives the weight of an element, GET gives the value to return.

The first `*` of a pattern is replaced by the element. The result is the key of a string. With `->field`, it is the key
of a hash. The pattern `#` returns the element itself. Any other pattern without `*` finds nothing.

As in Redis, `*` and `->` are only found before the first NUL. (Redis: sort.c lookupKeyByPattern.)
"""

from typing import Final, final

from trivet_node.keyspace.field_expiry import prepare_read
from trivet_node.keyspace.keyspace import Database
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.hashes import Hash
from trivet_node.values.strings import string_bytes
from trivet_wire import errors
from trivet_wire.slots import key_slot

_ARROW: Final = b"->"


@final
class Pattern:
    """One parsed pattern."""

    def __init__(self, text: bytes) -> None:
        word = errors.c_string(text)
        star = word.find(b"*")
        arrow = word.find(_ARROW, star + 1)
        # Without a field name, the arrow belongs to the key.
        has_field = star >= 0 and arrow >= 0 and arrow + len(_ARROW) < len(word)
        self.is_element: bool = word == b"#"
        self.names_keys: bool = star >= 0
        self.before: bytes = text[:star] if star >= 0 else b""
        self.after: bytes = text[star + 1 : arrow] if has_field else text[star + 1 :]
        self.field: bytes | None = text[arrow + len(_ARROW) :] if has_field else None

    def stays_in_slot_of(self, key: bytes) -> bool:
        """Return whether the pattern can only name keys in the slot of `key`, because a hash tag precedes its `*`."""
        opening = self.before.find(b"{")
        has_tag = opening >= 0 and self.before.find(b"}", opening) > opening + 1
        return self.is_element or (has_tag and key_slot(self.before) == key_slot(key))

    def look_up(self, database: Database, element: bytes) -> bytes | None:
        """Return the value that the pattern finds for an element, or None."""
        if self.is_element:
            return element
        if not self.names_keys:
            return None
        key = self.before + element + self.after
        value = database.read(key)
        if self.field is None:
            return string_bytes(value)
        if isinstance(value, ExpiringHash):
            prepare_read(database, key, value, [self.field])
            value = value.without_expired([self.field], database.keyspace.expired_before_ms())
        return value.get(self.field) if isinstance(value, Hash) else None
