"""Commands on lists."""

from typing import Any, Literal, overload

from trivet_client.arguments import Argument
from trivet_client.commands.base import (
    CommandRunner,
    Key,
    Keys,
    Result,
    V,
    Value,
    is_ok,
    listed,
    option,
    optional,
    unchanged,
)
from trivet_client.commands.conversions import tuple_or_none
from trivet_client.commands.times import Timeout, to_timeout_s

Side = Literal["LEFT", "RIGHT"]


class ListCommands(CommandRunner[V]):
    """LPUSH, LPOP and their family. Index 0 is the left end, -1 the right end. A timeout of 0 means forever."""

    def lpush(self, key: Key, *values: Value) -> Result[int]:
        """LPUSH: add the values on the left, one after the other, and return the new length."""
        return self._run(int, "LPUSH", key, *values)

    def rpush(self, key: Key, *values: Value) -> Result[int]:
        """RPUSH: add the values on the right and return the new length."""
        return self._run(int, "RPUSH", key, *values)

    def lpushx(self, key: Key, *values: Value) -> Result[int]:
        """LPUSHX: lpush() if the list exists; else return 0."""
        return self._run(int, "LPUSHX", key, *values)

    def rpushx(self, key: Key, *values: Value) -> Result[int]:
        """RPUSHX: rpush() if the list exists; else return 0."""
        return self._run(int, "RPUSHX", key, *values)

    @overload
    def lpop(self, key: Key, count: None = None) -> Result[V | None]: ...

    @overload
    def lpop(self, key: Key, count: int) -> Result[list[V] | None]: ...

    def lpop(self, key: Key, count: int | None = None) -> Result[Any]:
        """LPOP: take a value from the left, or up to `count` values. Return None if there is no such key."""
        return self._run(unchanged, "LPOP", key, *optional(count))

    @overload
    def rpop(self, key: Key, count: None = None) -> Result[V | None]: ...

    @overload
    def rpop(self, key: Key, count: int) -> Result[list[V] | None]: ...

    def rpop(self, key: Key, count: int | None = None) -> Result[Any]:
        """RPOP: take a value from the right, or up to `count` values. Return None if there is no such key."""
        return self._run(unchanged, "RPOP", key, *optional(count))

    def blpop(self, keys: Keys, timeout: Timeout = 0) -> Result[tuple[V, V] | None]:
        """BLPOP: wait for a value on the left of any list; return key and value, or None after `timeout` seconds."""
        return self._run(tuple_or_none, "BLPOP", *listed(keys), to_timeout_s(timeout))

    def brpop(self, keys: Keys, timeout: Timeout = 0) -> Result[tuple[V, V] | None]:
        """BRPOP: wait for a value on the right of any list; return key and value, or None after `timeout` seconds."""
        return self._run(tuple_or_none, "BRPOP", *listed(keys), to_timeout_s(timeout))

    def lmpop(
        self, num_keys: int, *keys: Key, direction: Side, count: int | None = None
    ) -> Result[tuple[V, list[V]] | None]:
        """LMPOP: take a value, or up to `count`, from the first list that exists; return its key and the values."""
        return self._run(tuple_or_none, "LMPOP", num_keys, *keys, direction, *option("COUNT", count))

    def blmpop(
        self, timeout: Timeout, numkeys: int, *keys: Key, direction: Side, count: int | None = None
    ) -> Result[tuple[V, list[V]] | None]:
        """BLMPOP: lmpop() that waits up to `timeout` seconds for a value."""
        return self._run(
            tuple_or_none, "BLMPOP", to_timeout_s(timeout), numkeys, *keys, direction, *option("COUNT", count)
        )

    def lmove(self, source: Key, destination: Key, src: Side = "LEFT", dest: Side = "RIGHT") -> Result[V | None]:
        """LMOVE: move a value from the side `src` of one list to the side `dest` of another, and return it."""
        return self._run(unchanged, "LMOVE", source, destination, src, dest)

    def blmove(
        self, source: Key, destination: Key, timeout: Timeout, src: Side = "LEFT", dest: Side = "RIGHT"
    ) -> Result[V | None]:
        """BLMOVE: lmove() that waits up to `timeout` seconds for a value."""
        return self._run(unchanged, "BLMOVE", source, destination, src, dest, to_timeout_s(timeout))

    def lmovem(
        self,
        source: Key,
        destination: Key,
        src: Side = "LEFT",
        dest: Side = "RIGHT",
        *,
        count: int | None = None,
        mode: Literal["COUNT", "EXACTLY"] | None = None,
        ordering: Literal["OBO", "BULK"] | None = None,
    ) -> Result[list[V] | None]:
        """LMOVEM: lmove() for up to `count` values. Return them in their new order, or None if none has moved.

        With the mode "EXACTLY", none moves unless there are `count`. A `count` needs an `ordering`: "BULK" keeps the
        order of the values, and "OBO" pushes them one by one.
        """
        return self._run(unchanged, "LMOVEM", source, destination, src, dest, *_amount(count, mode, ordering))

    def blmovem(
        self,
        source: Key,
        destination: Key,
        timeout: Timeout,
        src: Side = "LEFT",
        dest: Side = "RIGHT",
        *,
        count: int | None = None,
        mode: Literal["COUNT", "EXACTLY"] | None = None,
        ordering: Literal["OBO", "BULK"] | None = None,
    ) -> Result[list[V] | None]:
        """BLMOVEM: lmovem() that waits up to `timeout` seconds for a value, or with "EXACTLY" for `count` values."""
        amount = _amount(count, mode, ordering)
        return self._run(unchanged, "BLMOVEM", source, destination, src, dest, to_timeout_s(timeout), *amount)

    def rpoplpush(self, source: Key, destination: Key) -> Result[V | None]:
        """RPOPLPUSH: lmove() from the right to the left."""
        return self._run(unchanged, "RPOPLPUSH", source, destination)

    def brpoplpush(self, source: Key, destination: Key, timeout: Timeout = 0) -> Result[V | None]:
        """BRPOPLPUSH: blmove() from the right to the left."""
        return self._run(unchanged, "BRPOPLPUSH", source, destination, to_timeout_s(timeout))

    def llen(self, key: Key) -> Result[int]:
        """LLEN: count the values."""
        return self._run(int, "LLEN", key)

    def lindex(self, key: Key, index: int) -> Result[V | None]:
        """LINDEX: return the value at `index`, or None if the list is too short."""
        return self._run(unchanged, "LINDEX", key, index)

    def lrange(self, key: Key, start: int, end: int) -> Result[list[V]]:
        """LRANGE: return the values from `start` to `end`, both included."""
        return self._run(unchanged, "LRANGE", key, start, end)

    @overload
    def lpos(
        self, key: Key, value: Value, rank: int | None = None, *, count: None = None, maxlen: int | None = None
    ) -> Result[int | None]: ...

    @overload
    def lpos(
        self, key: Key, value: Value, rank: int | None = None, *, count: int, maxlen: int | None = None
    ) -> Result[list[int]]: ...

    def lpos(
        self, key: Key, value: Value, rank: int | None = None, *, count: int | None = None, maxlen: int | None = None
    ) -> Result[Any]:
        """LPOS: return the index of `value`, or up to `count` indices (0: all).

        `rank` says which match comes first; -1 searches from the right. At most `maxlen` values are compared.
        """
        options = option("RANK", rank) + option("COUNT", count) + option("MAXLEN", maxlen)
        return self._run(unchanged, "LPOS", key, value, *options)

    def lset(self, key: Key, index: int, value: Value) -> Result[bool]:
        """LSET: replace the value at `index`."""
        return self._run(is_ok, "LSET", key, index, value)

    def linsert(
        self, key: Key, where: Literal["BEFORE", "AFTER", "before", "after"], refvalue: Value, value: Value
    ) -> Result[int]:
        """LINSERT: put `value` beside the first `refvalue`; return the new length, or -1 if that is not in the list."""
        return self._run(int, "LINSERT", key, where, refvalue, value)

    def lrem(self, key: Key, count: int, value: Value) -> Result[int]:
        """LREM: remove `value` up to `count` times (0: everywhere; negative: from the right); return how often."""
        return self._run(int, "LREM", key, count, value)

    def ltrim(self, key: Key, start: int, end: int) -> Result[bool]:
        """LTRIM: keep only the values from `start` to `end`, both included."""
        return self._run(is_ok, "LTRIM", key, start, end)


def _amount(count: int | None, mode: str | None, ordering: str | None) -> list[Argument]:
    """Return the options of LMOVEM. If only some of them are given, the server refuses the request."""
    words: list[Argument] = []
    if count is not None:
        words += [mode or "COUNT", count]
    elif mode is not None:
        words.append(mode)
    if ordering is not None:
        words.append(ordering)
    return words
