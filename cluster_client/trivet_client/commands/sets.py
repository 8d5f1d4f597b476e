"""Commands on sets."""

from typing import Any, overload

from trivet_client.commands.base import (
    CommandRunner,
    Key,
    Keys,
    Reply,
    Result,
    V,
    Value,
    Values,
    flag,
    listed,
    option,
    optional,
    unchanged,
)
from trivet_client.commands.conversions import as_bools


class SetCommands(CommandRunner[V]):
    """SADD and its family. Several keys in one command must share a slot."""

    def sadd(self, key: Key, *members: Value) -> Result[int]:
        """SADD: add the members and return how many are new."""
        return self._run(int, "SADD", key, *members)

    def srem(self, key: Key, *members: Value) -> Result[int]:
        """SREM: remove the members and return how many there were."""
        return self._run(int, "SREM", key, *members)

    def scard(self, key: Key) -> Result[int]:
        """SCARD: count the members."""
        return self._run(int, "SCARD", key)

    def smembers(self, key: Key) -> Result[set[V]]:
        """SMEMBERS: return the whole set."""
        return self._run(set, "SMEMBERS", key)

    def sismember(self, key: Key, value: Value) -> Result[bool]:
        """SISMEMBER: return whether the set has `value`."""
        return self._run(bool, "SISMEMBER", key, value)

    def smismember(self, key: Key, values: Values, *more: Value) -> Result[list[bool]]:
        """SMISMEMBER: return for each value whether the set has it."""
        return self._run(as_bools, "SMISMEMBER", key, *listed(values), *more)

    def smove(self, source: Key, destination: Key, value: Value) -> Result[bool]:
        """SMOVE: move a member to `destination`; return whether `source` had it."""
        return self._run(bool, "SMOVE", source, destination, value)

    @overload
    def spop(self, key: Key, count: None = None) -> Result[V | None]: ...

    @overload
    def spop(self, key: Key, count: int) -> Result[list[V]]: ...

    def spop(self, key: Key, count: int | None = None) -> Result[Any]:
        """SPOP: take a random member out of the set, or up to `count` members."""
        return self._run(unchanged, "SPOP", key, *optional(count))

    @overload
    def srandmember(self, key: Key, number: None = None) -> Result[V | None]: ...

    @overload
    def srandmember(self, key: Key, number: int) -> Result[list[V]]: ...

    def srandmember(self, key: Key, number: int | None = None) -> Result[Any]:
        """SRANDMEMBER: return a random member, or up to `number` different ones. A negative number allows repeats."""
        return self._run(unchanged, "SRANDMEMBER", key, *optional(number))

    def sdiff(self, keys: Keys, *more: Key) -> Result[set[V]]:
        """SDIFF: return the members that only the first set has."""
        return self._run(set, "SDIFF", *listed(keys), *more)

    def sinter(self, keys: Keys, *more: Key) -> Result[set[V]]:
        """SINTER: return the members that all sets have."""
        return self._run(set, "SINTER", *listed(keys), *more)

    def sunion(self, keys: Keys, *more: Key) -> Result[set[V]]:
        """SUNION: return the members that any set has."""
        return self._run(set, "SUNION", *listed(keys), *more)

    def sdiffstore(self, dest: Key, keys: Keys, *more: Key) -> Result[int]:
        """SDIFFSTORE: replace `dest` by the result of sdiff() and return its size."""
        return self._run(int, "SDIFFSTORE", dest, *listed(keys), *more)

    def sinterstore(self, dest: Key, keys: Keys, *more: Key) -> Result[int]:
        """SINTERSTORE: replace `dest` by the result of sinter() and return its size."""
        return self._run(int, "SINTERSTORE", dest, *listed(keys), *more)

    def sunionstore(self, dest: Key, keys: Keys, *more: Key) -> Result[int]:
        """SUNIONSTORE: replace `dest` by the result of sunion() and return its size."""
        return self._run(int, "SUNIONSTORE", dest, *listed(keys), *more)

    def sintercard(self, numkeys: int, keys: Keys, limit: int = 0) -> Result[int]:
        """SINTERCARD: count the members that all sets have, up to `limit` unless that is 0."""
        return self._run(int, "SINTERCARD", numkeys, *listed(keys), "LIMIT", limit)

    def sunioncard(self, numkeys: int, keys: Keys, limit: int = 0, *, approx: bool = False) -> Result[int]:
        """SUNIONCARD: count the result of sunion(), up to `limit` unless that is 0. `approx` allows an estimate."""
        return self._run(int, "SUNIONCARD", numkeys, *listed(keys), *flag("APPROX", approx), "LIMIT", limit)

    def sdiffcard(self, numkeys: int, keys: Keys, limit: int = 0) -> Result[int]:
        """SDIFFCARD: count the result of sdiff(), up to `limit` unless that is 0."""
        return self._run(int, "SDIFFCARD", numkeys, *listed(keys), "LIMIT", limit)

    def sscan(
        self, key: Key, cursor: int = 0, match: Key | None = None, count: int | None = None
    ) -> Result[tuple[int, list[V]]]:
        """SSCAN: return the next cursor, which is 0 at the end, and some members. See also sscan_iter()."""
        return self._run_scan(_scan_step, ("SSCAN", key), cursor, *option("MATCH", match), *option("COUNT", count))


def _scan_step(reply: Reply) -> tuple[int, list[Any]]:
    return int(reply[0]), reply[1]
