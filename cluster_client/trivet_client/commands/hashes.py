"""Commands on hashes."""

from collections.abc import Iterable
from typing import Any, Literal, overload

from trivet_client.arguments import Argument
from trivet_client.commands.base import (
    CommandRunner,
    Key,
    Pairs,
    Reply,
    Result,
    V,
    Value,
    Values,
    counted,
    flag,
    flatten,
    is_ok,
    listed,
    option,
    optional,
    unchanged,
)
from trivet_client.commands.conversions import as_pairs, as_scan_step
from trivet_wire.reply_parsing import as_dict


class HashCommands(CommandRunner[V]):
    """HGET, HSET and their family."""

    def hget(self, key: Key, field: Value) -> Result[V | None]:
        """HGET: return the field's value, or None if there is no such field."""
        return self._run(unchanged, "HGET", key, field)

    def hmget(self, key: Key, fields: Values, *more: Value) -> Result[list[V | None]]:
        """HMGET: return the values in the order of the fields, None for missing ones."""
        return self._run(unchanged, "HMGET", key, *listed(fields), *more)

    def hgetall(self, key: Key) -> Result[dict[V, V]]:
        """HGETALL: return all fields with their values."""
        return self._run(as_dict, "HGETALL", key)

    def hset(
        self,
        key: Key,
        field: Value | None = None,
        value: Value | None = None,
        mapping: Pairs | None = None,
        items: Iterable[Value] | None = None,
    ) -> Result[int]:
        """HSET: store a field, a `mapping`, or fields and values in turn (`items`); return how many fields are new."""
        return self._run(int, "HSET", key, *fields_and_values(field, value, mapping, items))

    def hmset(self, key: Key, mapping: Pairs) -> Result[bool]:
        """HMSET: store the fields."""
        return self._run(is_ok, "HMSET", key, *flatten(mapping))

    def hsetnx(self, key: Key, field: Value, value: Value) -> Result[bool]:
        """HSETNX: store `value` if there is no such field; return whether it was stored."""
        return self._run(bool, "HSETNX", key, field, value)

    def hdel(self, key: Key, *fields: Value) -> Result[int]:
        """HDEL: remove the fields and return how many there were."""
        return self._run(int, "HDEL", key, *fields)

    def hgetdel(self, key: Key, *fields: Value) -> Result[list[V | None]]:
        """HGETDEL: remove the fields and return their values. Redis has it since 8.0."""
        return self._run(unchanged, "HGETDEL", key, "FIELDS", *counted(fields))

    def hexists(self, key: Key, field: Value) -> Result[bool]:
        """HEXISTS: return whether the hash has the field."""
        return self._run(bool, "HEXISTS", key, field)

    def hlen(self, key: Key) -> Result[int]:
        """HLEN: count the fields."""
        return self._run(int, "HLEN", key)

    def hstrlen(self, key: Key, field: Value) -> Result[int]:
        """HSTRLEN: return the value's length in bytes, 0 if there is no such field."""
        return self._run(int, "HSTRLEN", key, field)

    def hkeys(self, key: Key) -> Result[list[V]]:
        """HKEYS: return all fields, without their values."""
        return self._run(unchanged, "HKEYS", key)

    def hvals(self, key: Key) -> Result[list[V]]:
        """HVALS: return the values of all fields."""
        return self._run(unchanged, "HVALS", key)

    def hincrby(self, key: Key, field: Value, amount: int = 1) -> Result[int]:
        """HINCRBY: add `amount` and return the sum."""
        return self._run(int, "HINCRBY", key, field, amount)

    def hincrbyfloat(self, key: Key, field: Value, amount: float = 1.0) -> Result[float]:
        """HINCRBYFLOAT: add `amount` and return the sum."""
        return self._run(float, "HINCRBYFLOAT", key, field, amount)

    @overload
    def hrandfield(self, key: Key, count: None = None) -> Result[V | None]: ...

    @overload
    def hrandfield(self, key: Key, count: int, withvalues: Literal[False] = False) -> Result[list[V]]: ...

    @overload
    def hrandfield(self, key: Key, count: int, withvalues: Literal[True]) -> Result[list[tuple[V, V]]]: ...

    @overload
    def hrandfield(self, key: Key, count: int, withvalues: bool) -> Result[list[V] | list[tuple[V, V]]]: ...

    def hrandfield(self, key: Key, count: int | None = None, withvalues: bool = False) -> Result[Any]:
        """HRANDFIELD: return a random field, or up to `count` different ones. A negative count allows repeats."""
        convert = as_pairs if withvalues else unchanged
        return self._run(convert, "HRANDFIELD", key, *optional(count), *flag("WITHVALUES", withvalues))

    @overload
    def hscan(
        self,
        key: Key,
        cursor: int = 0,
        match: Key | None = None,
        count: int | None = None,
        *,
        no_values: Literal[False] = False,
    ) -> Result[tuple[int, dict[V, V]]]: ...

    @overload
    def hscan(
        self, key: Key, cursor: int = 0, match: Key | None = None, count: int | None = None, *, no_values: Literal[True]
    ) -> Result[tuple[int, list[V]]]: ...

    def hscan(
        self, key: Key, cursor: int = 0, match: Key | None = None, count: int | None = None, *, no_values: bool = False
    ) -> Result[Any]:
        """HSCAN: return the next cursor, which is 0 at the end, and some fields. See also hscan_iter().

        `no_values` leaves their values out. Redis has that since 7.4.
        """
        options = option("MATCH", match) + option("COUNT", count) + flag("NOVALUES", no_values)
        return self._run_scan(as_scan_step if no_values else _scan_step, ("HSCAN", key), cursor, *options)


def fields_and_values(
    field: Value | None, value: Value | None, mapping: Pairs | None, items: Iterable[Value] | None
) -> list[Argument]:
    """Return the arguments of hset() as one list. Raises TypeError if a field or a value is missing."""
    words = [] if items is None else listed(items)
    if (field is None) != (value is None) or len(words) % 2:
        raise TypeError("each field needs a value, and None is not a value; pass a dict as `mapping=`")
    if field is not None and value is not None:
        words += field, value
    if mapping is not None:
        words += flatten(mapping)
    return words


def _scan_step(reply: Reply) -> tuple[int, dict[Any, Any]]:
    return int(reply[0]), as_dict(reply[1])
