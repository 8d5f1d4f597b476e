"""Commands on sorted sets.

A bound of scores is a number, "-inf", "+inf", or "(5" to leave 5 out. A bound of members is "[a", "(a" to leave a out,
"-" or "+". Ranks count from 0 at the lowest score, or from -1 at the highest.
"""

from collections.abc import Mapping
from typing import Any, Literal, overload

from trivet_client.arguments import Argument
from trivet_client.commands.base import (
    CommandRunner,
    Key,
    Keys,
    Pairs,
    Reply,
    Result,
    V,
    Value,
    Values,
    counted,
    flag,
    flags,
    limit_option,
    listed,
    option,
    optional,
    unchanged,
)
from trivet_client.commands.conversions import as_pairs, as_scan_step, float_or_none
from trivet_client.commands.times import Timeout, to_timeout_s

Scored = list[tuple[V, float]]
Aggregate = Literal["SUM", "MIN", "MAX", "COUNT", "sum", "min", "max", "count"] | None
# Keys, or keys with the factors for their scores.
WeightedKeys = Keys | Mapping[Any, float]


class SortedSetCommands(CommandRunner[V]):
    """ZADD, ZRANGE and their family. `withscores` gives pairs of member and score."""

    @overload
    def zadd(
        self,
        key: Key,
        mapping: Pairs,
        *,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        ch: bool = False,
        incr: Literal[False] = False,
    ) -> Result[int]: ...

    @overload
    def zadd(
        self,
        key: Key,
        mapping: Pairs,
        *,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        ch: bool = False,
        incr: Literal[True],
    ) -> Result[float | None]: ...

    @overload
    def zadd(
        self,
        key: Key,
        mapping: Pairs,
        *,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        ch: bool = False,
        incr: bool,
    ) -> Result[int | float | None]: ...

    def zadd(
        self,
        key: Key,
        mapping: Pairs,
        *,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        ch: bool = False,
        incr: bool = False,
    ) -> Result[Any]:
        """ZADD: give members their scores, and return how many members are new.

        nx, xx    only add members, or only update them
        gt, lt    only raise scores, or only lower them
        ch        count members with a changed score, too
        incr      add to the score of one member; return the sum, or None if a condition does not hold
        """
        words = flags(NX=nx, XX=xx, GT=gt, LT=lt, CH=ch, INCR=incr)
        for member, score in mapping.items():
            words += score, member
        return self._run(float_or_none if incr else unchanged, "ZADD", key, *words)

    def zincrby(self, key: Key, amount: float, value: Value) -> Result[float]:
        """ZINCRBY: add `amount` to the score of the member `value` and return the sum."""
        return self._run(float, "ZINCRBY", key, amount, value)

    def zrem(self, key: Key, *members: Value) -> Result[int]:
        """ZREM: remove the members and return how many there were."""
        return self._run(int, "ZREM", key, *members)

    def zcard(self, key: Key) -> Result[int]:
        """ZCARD: count the members."""
        return self._run(int, "ZCARD", key)

    def zcount(self, key: Key, min: Value, max: Value) -> Result[int]:
        """ZCOUNT: count the members between two scores."""
        return self._run(int, "ZCOUNT", key, min, max)

    def zlexcount(self, key: Key, min: Value, max: Value) -> Result[int]:
        """ZLEXCOUNT: count the members of zrangebylex()."""
        return self._run(int, "ZLEXCOUNT", key, min, max)

    def zscore(self, key: Key, value: Value) -> Result[float | None]:
        """ZSCORE: return the score, or None if there is no such member."""
        return self._run(float_or_none, "ZSCORE", key, value)

    def zmscore(self, key: Key, members: Values) -> Result[list[float | None]]:
        """ZMSCORE: return the scores in the order of the members, None for missing ones."""
        return self._run(_scores, "ZMSCORE", key, *listed(members))

    @overload
    def zrank(self, key: Key, value: Value, *, withscore: Literal[False] = False) -> Result[int | None]: ...

    @overload
    def zrank(self, key: Key, value: Value, *, withscore: Literal[True]) -> Result[tuple[int, float] | None]: ...

    def zrank(self, key: Key, value: Value, *, withscore: bool = False) -> Result[Any]:
        """ZRANK: return how many members come before `value`, or None if there is no such member.

        With `withscore`, also return its score. Redis has that since 7.2.
        """
        convert = _rank_and_score if withscore else unchanged
        return self._run(convert, "ZRANK", key, value, *flags(WITHSCORE=withscore))

    @overload
    def zrevrank(self, key: Key, value: Value, *, withscore: Literal[False] = False) -> Result[int | None]: ...

    @overload
    def zrevrank(self, key: Key, value: Value, *, withscore: Literal[True]) -> Result[tuple[int, float] | None]: ...

    def zrevrank(self, key: Key, value: Value, *, withscore: bool = False) -> Result[Any]:
        """ZREVRANK: return how many members come after `value`, or None if there is no such member.

        With `withscore`, also return its score. Redis has that since 7.2.
        """
        convert = _rank_and_score if withscore else unchanged
        return self._run(convert, "ZREVRANK", key, value, *flags(WITHSCORE=withscore))

    @overload
    def zrange(
        self,
        key: Key,
        start: Value,
        end: Value,
        desc: bool = False,
        *,
        withscores: Literal[False] = False,
        byscore: bool = False,
        bylex: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Result[list[V]]: ...

    @overload
    def zrange(
        self,
        key: Key,
        start: Value,
        end: Value,
        desc: bool = False,
        *,
        withscores: Literal[True],
        byscore: bool = False,
        bylex: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Result[Scored[V]]: ...

    @overload
    def zrange(
        self,
        key: Key,
        start: Value,
        end: Value,
        desc: bool = False,
        *,
        withscores: bool,
        byscore: bool = False,
        bylex: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Result[list[V] | Scored[V]]: ...

    def zrange(
        self,
        key: Key,
        start: Value,
        end: Value,
        desc: bool = False,
        *,
        withscores: bool = False,
        byscore: bool = False,
        bylex: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Result[Any]:
        """ZRANGE: return the members from the rank `start` to the rank `end`, both included.

        byscore, bylex    `start` and `end` are bounds of scores, or of members
        desc              begin with the highest member; `start` is then the higher bound
        offset, num       with bounds: skip `offset` members, and return at most `num`
        """
        options = flags(BYSCORE=byscore, BYLEX=bylex, REV=desc) + limit_option(offset, num)
        return self._run_for_members(withscores, "ZRANGE", key, start, end, *options)

    def zrangestore(
        self,
        dest: Key,
        key: Key,
        start: Value,
        end: Value,
        *,
        byscore: bool = False,
        bylex: bool = False,
        desc: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Result[int]:
        """ZRANGESTORE: replace `dest` by the result of zrange() and return its size."""
        options = flags(BYSCORE=byscore, BYLEX=bylex, REV=desc) + limit_option(offset, num)
        return self._run(int, "ZRANGESTORE", dest, key, start, end, *options)

    @overload
    def zrevrange(self, key: Key, start: int, end: int, withscores: Literal[False] = False) -> Result[list[V]]: ...

    @overload
    def zrevrange(self, key: Key, start: int, end: int, withscores: Literal[True]) -> Result[Scored[V]]: ...

    @overload
    def zrevrange(self, key: Key, start: int, end: int, withscores: bool) -> Result[list[V] | Scored[V]]: ...

    def zrevrange(self, key: Key, start: int, end: int, withscores: bool = False) -> Result[Any]:
        """ZREVRANGE: return the members from `start` to `end`, where 0 has the highest score."""
        return self._run_for_members(withscores, "ZREVRANGE", key, start, end)

    @overload
    def zrangebyscore(
        self,
        key: Key,
        min: Value,
        max: Value,
        start: int | None = None,
        num: int | None = None,
        *,
        withscores: Literal[False] = False,
    ) -> Result[list[V]]: ...

    @overload
    def zrangebyscore(
        self,
        key: Key,
        min: Value,
        max: Value,
        start: int | None = None,
        num: int | None = None,
        *,
        withscores: Literal[True],
    ) -> Result[Scored[V]]: ...

    @overload
    def zrangebyscore(
        self, key: Key, min: Value, max: Value, start: int | None = None, num: int | None = None, *, withscores: bool
    ) -> Result[list[V] | Scored[V]]: ...

    def zrangebyscore(
        self,
        key: Key,
        min: Value,
        max: Value,
        start: int | None = None,
        num: int | None = None,
        *,
        withscores: bool = False,
    ) -> Result[Any]:
        """ZRANGEBYSCORE: return the members between two scores. Skip `start` of them, and return at most `num`."""
        return self._run_for_members(withscores, "ZRANGEBYSCORE", key, min, max, *limit_option(start, num))

    @overload
    def zrevrangebyscore(
        self,
        key: Key,
        max: Value,
        min: Value,
        start: int | None = None,
        num: int | None = None,
        *,
        withscores: Literal[False] = False,
    ) -> Result[list[V]]: ...

    @overload
    def zrevrangebyscore(
        self,
        key: Key,
        max: Value,
        min: Value,
        start: int | None = None,
        num: int | None = None,
        *,
        withscores: Literal[True],
    ) -> Result[Scored[V]]: ...

    @overload
    def zrevrangebyscore(
        self, key: Key, max: Value, min: Value, start: int | None = None, num: int | None = None, *, withscores: bool
    ) -> Result[list[V] | Scored[V]]: ...

    def zrevrangebyscore(
        self,
        key: Key,
        max: Value,
        min: Value,
        start: int | None = None,
        num: int | None = None,
        *,
        withscores: bool = False,
    ) -> Result[Any]:
        """ZREVRANGEBYSCORE: zrangebyscore() from the highest score down."""
        return self._run_for_members(withscores, "ZREVRANGEBYSCORE", key, max, min, *limit_option(start, num))

    def zrangebylex(
        self, key: Key, min: Value, max: Value, start: int | None = None, num: int | None = None
    ) -> Result[list[V]]:
        """ZRANGEBYLEX: return the members between two bounds such as "[a" and "(c". All scores must be equal."""
        return self._run(unchanged, "ZRANGEBYLEX", key, min, max, *limit_option(start, num))

    def zrevrangebylex(
        self, key: Key, max: Value, min: Value, start: int | None = None, num: int | None = None
    ) -> Result[list[V]]:
        """ZREVRANGEBYLEX: zrangebylex() from the highest member down."""
        return self._run(unchanged, "ZREVRANGEBYLEX", key, max, min, *limit_option(start, num))

    def zremrangebyrank(self, key: Key, min: int, max: int) -> Result[int]:
        """ZREMRANGEBYRANK: remove the members of zrange() and return their number."""
        return self._run(int, "ZREMRANGEBYRANK", key, min, max)

    def zremrangebyscore(self, key: Key, min: Value, max: Value) -> Result[int]:
        """ZREMRANGEBYSCORE: remove the members of zrangebyscore() and return their number."""
        return self._run(int, "ZREMRANGEBYSCORE", key, min, max)

    def zremrangebylex(self, key: Key, min: Value, max: Value) -> Result[int]:
        """ZREMRANGEBYLEX: remove the members of zrangebylex() and return their number."""
        return self._run(int, "ZREMRANGEBYLEX", key, min, max)

    def zpopmin(self, key: Key, count: int | None = None) -> Result[Scored[V]]:
        """ZPOPMIN: take out the lowest member, or up to `count` members."""
        return self._run(_scored, "ZPOPMIN", key, *optional(count))

    def zpopmax(self, key: Key, count: int | None = None) -> Result[Scored[V]]:
        """ZPOPMAX: take out the highest member, or up to `count` members."""
        return self._run(_scored, "ZPOPMAX", key, *optional(count))

    def bzpopmin(self, keys: Keys, timeout: Timeout = 0) -> Result[tuple[V, V, float] | None]:
        """BZPOPMIN: zpopmin() that waits; return key, member and score, or None after `timeout` seconds (0: never)."""
        return self._run(_popped_member, "BZPOPMIN", *listed(keys), to_timeout_s(timeout))

    def bzpopmax(self, keys: Keys, timeout: Timeout = 0) -> Result[tuple[V, V, float] | None]:
        """BZPOPMAX: zpopmax() that waits; return key, member and score, or None after `timeout` seconds (0: never)."""
        return self._run(_popped_member, "BZPOPMAX", *listed(keys), to_timeout_s(timeout))

    def zmpop(
        self, num_keys: int, keys: Keys, *, min: bool = False, max: bool = False, count: int | None = None
    ) -> Result[tuple[V, Scored[V]] | None]:
        """ZMPOP: zpopmin() (`min`) or zpopmax() (`max`) on the first key that exists; return it and the members."""
        options = flags(MIN=min, MAX=max) + option("COUNT", count)
        return self._run(_popped_members, "ZMPOP", num_keys, *listed(keys), *options)

    def bzmpop(
        self,
        timeout: Timeout,
        numkeys: int,
        keys: Keys,
        *,
        min: bool = False,
        max: bool = False,
        count: int | None = None,
    ) -> Result[tuple[V, Scored[V]] | None]:
        """BZMPOP: zmpop() that waits up to `timeout` seconds (0: forever) for a member."""
        options = flags(MIN=min, MAX=max) + option("COUNT", count)
        return self._run(_popped_members, "BZMPOP", to_timeout_s(timeout), numkeys, *listed(keys), *options)

    @overload
    def zrandmember(self, key: Key, count: None = None) -> Result[V | None]: ...

    @overload
    def zrandmember(self, key: Key, count: int, withscores: Literal[False] = False) -> Result[list[V]]: ...

    @overload
    def zrandmember(self, key: Key, count: int, withscores: Literal[True]) -> Result[Scored[V]]: ...

    @overload
    def zrandmember(self, key: Key, count: int, withscores: bool) -> Result[list[V] | Scored[V]]: ...

    def zrandmember(self, key: Key, count: int | None = None, withscores: bool = False) -> Result[Any]:
        """ZRANDMEMBER: return a random member, or up to `count` different ones. A negative count allows repeats."""
        return self._run_for_members(withscores, "ZRANDMEMBER", key, *optional(count))

    @overload
    def zdiff(self, keys: Keys, withscores: Literal[False] = False) -> Result[list[V]]: ...

    @overload
    def zdiff(self, keys: Keys, withscores: Literal[True]) -> Result[Scored[V]]: ...

    @overload
    def zdiff(self, keys: Keys, withscores: bool) -> Result[list[V] | Scored[V]]: ...

    def zdiff(self, keys: Keys, withscores: bool = False) -> Result[Any]:
        """ZDIFF: return the members that only the first key has."""
        return self._run_for_members(withscores, "ZDIFF", *counted(keys))

    @overload
    def zinter(
        self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: Literal[False] = False
    ) -> Result[list[V]]: ...

    @overload
    def zinter(
        self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: Literal[True]
    ) -> Result[Scored[V]]: ...

    @overload
    def zinter(
        self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: bool
    ) -> Result[list[V] | Scored[V]]: ...

    def zinter(self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: bool = False) -> Result[Any]:
        """ZINTER: return the members that all keys have. `aggregate` combines their scores; the default is SUM."""
        return self._run_for_members(withscores, "ZINTER", *_sources(keys, aggregate))

    @overload
    def zunion(
        self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: Literal[False] = False
    ) -> Result[list[V]]: ...

    @overload
    def zunion(
        self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: Literal[True]
    ) -> Result[Scored[V]]: ...

    @overload
    def zunion(
        self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: bool
    ) -> Result[list[V] | Scored[V]]: ...

    def zunion(self, keys: WeightedKeys, aggregate: Aggregate = None, *, withscores: bool = False) -> Result[Any]:
        """ZUNION: return the members that any key has. `aggregate` combines their scores; the default is SUM."""
        return self._run_for_members(withscores, "ZUNION", *_sources(keys, aggregate))

    def zdiffstore(self, dest: Key, keys: Keys) -> Result[int]:
        """ZDIFFSTORE: replace `dest` by the result of zdiff() and return its size."""
        return self._run(int, "ZDIFFSTORE", dest, *counted(keys))

    def zinterstore(self, dest: Key, keys: WeightedKeys, aggregate: Aggregate = None) -> Result[int]:
        """ZINTERSTORE: replace `dest` by the result of zinter() and return its size."""
        return self._run(int, "ZINTERSTORE", dest, *_sources(keys, aggregate))

    def zunionstore(self, dest: Key, keys: WeightedKeys, aggregate: Aggregate = None) -> Result[int]:
        """ZUNIONSTORE: replace `dest` by the result of zunion() and return its size."""
        return self._run(int, "ZUNIONSTORE", dest, *_sources(keys, aggregate))

    def zintercard(self, numkeys: int, keys: Keys, limit: int = 0) -> Result[int]:
        """ZINTERCARD: count the members that all keys have, up to `limit` unless that is 0."""
        return self._run(int, "ZINTERCARD", numkeys, *listed(keys), "LIMIT", limit)

    @overload
    def zscan(
        self,
        key: Key,
        cursor: int = 0,
        match: Key | None = None,
        count: int | None = None,
        *,
        no_scores: Literal[False] = False,
    ) -> Result[tuple[int, Scored[V]]]: ...

    @overload
    def zscan(
        self, key: Key, cursor: int = 0, match: Key | None = None, count: int | None = None, *, no_scores: Literal[True]
    ) -> Result[tuple[int, list[V]]]: ...

    def zscan(
        self, key: Key, cursor: int = 0, match: Key | None = None, count: int | None = None, *, no_scores: bool = False
    ) -> Result[Any]:
        """ZSCAN: return the next cursor, which is 0 at the end, and some members. See also zscan_iter().

        `no_scores` leaves their scores out. Valkey has that since 8.0.
        """
        options = option("MATCH", match) + option("COUNT", count) + flag("NOSCORES", no_scores)
        return self._run_scan(as_scan_step if no_scores else _scan_step, ("ZSCAN", key), cursor, *options)

    def _run_for_members(self, withscores: bool, *arguments: Argument) -> Result[Any]:
        if withscores:
            return self._run(_scored, *arguments, "WITHSCORES")
        return self._run(unchanged, *arguments)


def _rank_and_score(reply: Reply) -> tuple[int, float] | None:
    return None if reply is None else (reply[0], float(reply[1]))


def _sources(keys: WeightedKeys, aggregate: Aggregate) -> list[Argument]:
    words = counted(keys)
    if isinstance(keys, Mapping):
        words += "WEIGHTS", *keys.values()
    return words + option("AGGREGATE", aggregate)


def _scores(reply: Reply) -> list[float | None]:
    return [float_or_none(score) for score in reply]


def _scored(reply: Reply) -> Scored[Any]:
    pairs = as_pairs(reply)
    # RESP2 has the scores as strings.
    return pairs if not pairs or type(pairs[0][1]) is float else [(member, float(score)) for member, score in pairs]


def _popped_member(reply: Reply) -> tuple[Any, Any, float] | None:
    return None if reply is None else (reply[0], reply[1], float(reply[2]))


def _popped_members(reply: Reply) -> tuple[Any, Scored[Any]] | None:
    return None if reply is None else (reply[0], _scored(reply[1]))


def _scan_step(reply: Reply) -> tuple[int, Scored[Any]]:
    return int(reply[0]), _scored(reply[1])
