"""Commands on the entries of streams."""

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
    flag,
    flatten,
    is_ok,
    option,
    optional,
    unchanged,
)
from trivet_client.commands.conversions import as_record
from trivet_client.commands.times import Duration, milliseconds_option
from trivet_client.results import StreamEntry, StreamInfo

Entries = list[StreamEntry[V]]
RefPolicy = Literal["KEEPREF", "DELREF", "ACKED"]


class StreamCommands(CommandRunner[V]):
    """XADD, XREAD and their family."""

    @overload
    def xadd(
        self,
        key: Key,
        fields: Pairs,
        id: Value = "*",
        maxlen: int | None = None,
        approximate: bool = True,
        *,
        nomkstream: Literal[False] = False,
        minid: Value | None = None,
        limit: int | None = None,
        ref_policy: RefPolicy | None = None,
    ) -> Result[V]: ...

    @overload
    def xadd(
        self,
        key: Key,
        fields: Pairs,
        id: Value = "*",
        maxlen: int | None = None,
        approximate: bool = True,
        *,
        nomkstream: bool,
        minid: Value | None = None,
        limit: int | None = None,
        ref_policy: RefPolicy | None = None,
    ) -> Result[V | None]: ...

    def xadd(
        self,
        key: Key,
        fields: Pairs,
        id: Value = "*",
        maxlen: int | None = None,
        approximate: bool = True,
        *,
        nomkstream: bool = False,
        minid: Value | None = None,
        limit: int | None = None,
        ref_policy: RefPolicy | None = None,
    ) -> Result[Any]:
        """XADD: append an entry, trim the stream as in xtrim(), and return the entry's ID.

        With `nomkstream`, return None if the stream does not exist.
        """
        options = flag("NOMKSTREAM", nomkstream) + _trimming(maxlen, minid, approximate, limit)
        return self._run(unchanged, "XADD", key, *options, *optional(ref_policy), id, *flatten(fields))

    def xtrim(
        self,
        key: Key,
        maxlen: int | None = None,
        approximate: bool = True,
        minid: Value | None = None,
        limit: int | None = None,
        *,
        ref_policy: RefPolicy | None = None,
    ) -> Result[int]:
        """XTRIM: keep the last `maxlen` entries, or those from `minid` on; return how many were removed.

        With `approximate`, the server removes only whole blocks of entries, and at most `limit` entries.
        For `ref_policy`, see xdelex().
        """
        return self._run(int, "XTRIM", key, *_trimming(maxlen, minid, approximate, limit), *optional(ref_policy))

    def xdel(self, key: Key, *ids: Value) -> Result[int]:
        """XDEL: remove the entries and return how many there were."""
        return self._run(int, "XDEL", key, *ids)

    def xdelex(self, key: Key, *ids: Value, ref_policy: RefPolicy = "KEEPREF") -> Result[list[int]]:
        """XDELEX: remove the entries. Return for each 1 (removed), -1 (not found) or 2 (a group still needs it).

        KEEPREF    a removed entry stays pending
        DELREF     also acknowledge it in all groups
        ACKED      remove it only if all groups have read and acknowledged it
        """
        return self._run(unchanged, "XDELEX", key, ref_policy, "IDS", len(ids), *ids)

    def xlen(self, key: Key) -> Result[int]:
        """XLEN: count the entries."""
        return self._run(int, "XLEN", key)

    def xrange(self, key: Key, min: Value = "-", max: Value = "+", count: int | None = None) -> Result[Entries[V]]:
        """XRANGE: return up to `count` entries from the ID `min` to `max`. A "(" before an ID leaves it out."""
        return self._run(as_entries, "XRANGE", key, min, max, *option("COUNT", count))

    def xrevrange(self, key: Key, max: Value = "+", min: Value = "-", count: int | None = None) -> Result[Entries[V]]:
        """XREVRANGE: xrange() from the newest entry back."""
        return self._run(as_entries, "XREVRANGE", key, max, min, *option("COUNT", count))

    def xread(
        self,
        streams: Pairs,
        count: int | None = None,
        block: Duration | None = None,
        *,
        max_count: int | None = None,
        max_size: int | None = None,
    ) -> Result[dict[V, Entries[V]]]:
        """XREAD: return by key up to `count` entries after the ID that `streams` has for the key ("$": its last).

        If there are none, wait for `block` milliseconds (0: forever). The result omits streams without entries.
        The ID "+" asks for the last entry. `max_count` limits the entries of all streams together. With `max_size`,
        the result ends with the entry at which the reply reaches this many bytes.
        """
        return self._run(entries_by_stream, "XREAD", *read_arguments(streams, count, block, max_count, max_size))

    def xsetid(
        self, key: Key, id: Value, *, entries_added: int | None = None, max_deleted_id: Value | None = None
    ) -> Result[bool]:
        """XSETID: set the ID that new entries must exceed."""
        options = option("ENTRIESADDED", entries_added) + option("MAXDELETEDID", max_deleted_id)
        return self._run(is_ok, "XSETID", key, id, *options)

    @overload
    def xinfo_stream(self, key: Key, full: Literal[False] = False) -> Result[StreamInfo[V]]: ...

    @overload
    def xinfo_stream(self, key: Key, full: Literal[True]) -> Result[dict[str, Any]]: ...

    @overload
    def xinfo_stream(self, key: Key, full: bool) -> Result[StreamInfo[V] | dict[str, Any]]: ...

    def xinfo_stream(self, key: Key, full: bool = False) -> Result[Any]:
        """XINFO STREAM: describe the stream. `full` gives the server's whole report, with groups and consumers."""
        if full:
            return self._run(_full_info, "XINFO", "STREAM", key, "FULL")
        return self._run(_info, "XINFO", "STREAM", key)


def read_arguments(
    streams: Pairs, count: int | None, block: Duration | None, max_count: int | None, max_size: int | None
) -> list[Argument]:
    """Return the last arguments of XREAD and XREADGROUP."""
    words = flatten(streams)
    limits = option("COUNT", count) + option("MAXCOUNT", max_count) + option("MAXSIZE", max_size)
    return [*limits, *milliseconds_option("BLOCK", block), "STREAMS", *words[::2], *words[1::2]]


def as_entries(reply: Reply) -> Entries[Any]:
    # The constructor and as_dict() would be two calls in Python for each entry, and double the time.
    new = tuple.__new__
    return [new(StreamEntry, (each[0], dict(zip(words := iter(each[1] or ()), words)))) for each in reply or ()]  # noqa: B905


def entries_by_stream(reply: Reply) -> dict[Any, Entries[Any]]:
    # RESP2 has a list of pairs here, not the flat list of other maps.
    return {key: as_entries(entries) for key, entries in dict(reply or ()).items() if entries}


def _trimming(maxlen: int | None, minid: Value | None, approximate: bool, limit: int | None) -> list[Argument]:
    words: list[Argument] = []
    for name, threshold in (("MAXLEN", maxlen), ("MINID", minid)):
        if threshold is not None:
            words += name, "~" if approximate else "=", threshold
    return words + option("LIMIT", limit)


def _entry(reply: Reply) -> StreamEntry[Any]:
    return as_entries([reply])[0]


def _info(reply: Reply) -> StreamInfo[Any]:
    info = as_record(reply)
    return StreamInfo(
        length=info["length"],
        groups=info["groups"],
        entries_added=info["entries-added"],
        last_generated_id=info["last-generated-id"],
        max_deleted_entry_id=info["max-deleted-entry-id"],
        first_entry=info["first-entry"] and _entry(info["first-entry"]),
        last_entry=info["last-entry"] and _entry(info["last-entry"]),
    )


def _full_info(reply: Reply) -> dict[str, Any]:
    info = as_record(reply)
    info["entries"] = as_entries(info["entries"])
    info["groups"] = [as_record(group) for group in info["groups"]]
    for group in info["groups"]:
        group["consumers"] = [as_record(consumer) for consumer in group["consumers"]]
    return info
