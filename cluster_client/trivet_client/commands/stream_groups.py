"""Commands on the consumer groups of streams."""

from typing import Any, Literal, overload

from trivet_client.commands.base import (
    CommandRunner,
    Key,
    Pairs,
    Reply,
    Result,
    V,
    Value,
    Values,
    flag,
    flags,
    is_ok,
    listed,
    option,
    optional,
    unchanged,
)
from trivet_client.commands.conversions import as_record, tuple_or_none
from trivet_client.commands.streams import Entries, RefPolicy, as_entries, entries_by_stream, read_arguments
from trivet_client.commands.times import Duration, Instant, milliseconds_option, to_milliseconds, to_unix_ms
from trivet_client.results import ConsumerInfo, DeliveredEntry, GroupInfo, PendingEntry, PendingSummary
from trivet_wire.reply_parsing import as_dict


class StreamGroupCommands(CommandRunner[V]):
    """XREADGROUP and its family. An entry is pending from its delivery until xack(). Times are in milliseconds."""

    def xgroup_create(
        self, key: Key, groupname: Value, id: Value = "$", mkstream: bool = False, entries_read: int | None = None
    ) -> Result[bool]:
        """XGROUP CREATE: add a group that reads the entries after `id`. `mkstream` creates a missing stream."""
        options = flag("MKSTREAM", mkstream) + option("ENTRIESREAD", entries_read)
        return self._run(is_ok, "XGROUP", "CREATE", key, groupname, id, *options)

    def xgroup_setid(self, key: Key, groupname: Value, id: Value, entries_read: int | None = None) -> Result[bool]:
        """XGROUP SETID: let the group go on with the entries after `id`."""
        return self._run(is_ok, "XGROUP", "SETID", key, groupname, id, *option("ENTRIESREAD", entries_read))

    def xgroup_destroy(self, key: Key, groupname: Value) -> Result[bool]:
        """XGROUP DESTROY: remove the group; return whether it existed."""
        return self._run(bool, "XGROUP", "DESTROY", key, groupname)

    def xgroup_createconsumer(self, key: Key, groupname: Value, consumername: Value) -> Result[bool]:
        """XGROUP CREATECONSUMER: add a consumer; return whether it is new."""
        return self._run(bool, "XGROUP", "CREATECONSUMER", key, groupname, consumername)

    def xgroup_delconsumer(self, key: Key, groupname: Value, consumername: Value) -> Result[int]:
        """XGROUP DELCONSUMER: remove a consumer; return how many entries were pending for it."""
        return self._run(int, "XGROUP", "DELCONSUMER", key, groupname, consumername)

    @overload
    def xreadgroup(
        self,
        groupname: Value,
        consumername: Value,
        streams: Pairs,
        count: int | None = None,
        block: Duration | None = None,
        *,
        noack: bool = False,
        claim_min_idle_time: None = None,
        max_count: int | None = None,
        max_size: int | None = None,
    ) -> Result[dict[V, Entries[V]]]: ...

    @overload
    def xreadgroup(
        self,
        groupname: Value,
        consumername: Value,
        streams: Pairs,
        count: int | None = None,
        block: Duration | None = None,
        *,
        noack: bool = False,
        claim_min_idle_time: Duration,
        max_count: int | None = None,
        max_size: int | None = None,
    ) -> Result[dict[V, list[DeliveredEntry[V]]]]: ...

    @overload
    def xreadgroup(
        self,
        groupname: Value,
        consumername: Value,
        streams: Pairs,
        count: int | None = None,
        block: Duration | None = None,
        *,
        noack: bool = False,
        claim_min_idle_time: Duration | None,
        max_count: int | None = None,
        max_size: int | None = None,
    ) -> Result[dict[V, Entries[V]] | dict[V, list[DeliveredEntry[V]]]]: ...

    def xreadgroup(
        self,
        groupname: Value,
        consumername: Value,
        streams: Pairs,
        count: int | None = None,
        block: Duration | None = None,
        *,
        noack: bool = False,
        claim_min_idle_time: Duration | None = None,
        max_count: int | None = None,
        max_size: int | None = None,
    ) -> Result[Any]:
        """XREADGROUP: xread() for a consumer. The ID ">" asks for new entries, any other for its pending ones.

        With `noack`, the entries do not become pending. With `claim_min_idle_time`, ">" first takes over the group's
        pending entries that were delivered at least so many ms ago, oldest first.
        """
        words = flag("NOACK", noack) + milliseconds_option("CLAIM", claim_min_idle_time)
        words += read_arguments(streams, count, block, max_count, max_size)
        convert = entries_by_stream if claim_min_idle_time is None else _delivered_by_stream
        return self._run(convert, "XREADGROUP", "GROUP", groupname, consumername, *words)

    def xack(self, key: Key, groupname: Value, *ids: Value) -> Result[int]:
        """XACK: acknowledge the entries and return how many were pending."""
        return self._run(int, "XACK", key, groupname, *ids)

    def xackdel(self, key: Key, groupname: Value, *ids: Value, ref_policy: RefPolicy = "KEEPREF") -> Result[list[int]]:
        """XACKDEL: xack(), then xdelex() for the entries that were pending. The result for the others is -1."""
        return self._run(unchanged, "XACKDEL", key, groupname, ref_policy, "IDS", len(ids), *ids)

    def xpending(self, key: Key, groupname: Value) -> Result[PendingSummary[V]]:
        """XPENDING: count the group's pending entries."""
        return self._run(_pending_summary, "XPENDING", key, groupname)

    def xpending_range(  # noqa: PLR0917 - the order of redis-py
        self,
        key: Key,
        groupname: Value,
        min: Value,
        max: Value,
        count: int,
        consumername: Value | None = None,
        *,
        idle: Duration | None = None,
    ) -> Result[list[PendingEntry[V]]]:
        """XPENDING: return up to `count` pending entries between two IDs, delivered at least `idle` ms ago."""
        words = [*milliseconds_option("IDLE", idle), min, max, count, *optional(consumername)]
        return self._run(_pending_entries, "XPENDING", key, groupname, *words)

    @overload
    def xclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        message_ids: Values,
        *,
        idle: Duration | None = None,
        time: Instant | None = None,
        retrycount: int | None = None,
        force: bool = False,
        justid: Literal[False] = False,
    ) -> Result[Entries[V]]: ...

    @overload
    def xclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        message_ids: Values,
        *,
        idle: Duration | None = None,
        time: Instant | None = None,
        retrycount: int | None = None,
        force: bool = False,
        justid: Literal[True],
    ) -> Result[list[V]]: ...

    @overload
    def xclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        message_ids: Values,
        *,
        idle: Duration | None = None,
        time: Instant | None = None,
        retrycount: int | None = None,
        force: bool = False,
        justid: bool,
    ) -> Result[Entries[V] | list[V]]: ...

    def xclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        message_ids: Values,
        *,
        idle: Duration | None = None,
        time: Instant | None = None,
        retrycount: int | None = None,
        force: bool = False,
        justid: bool = False,
    ) -> Result[Any]:
        """XCLAIM: give the consumer those entries that were delivered at least `min_idle_time` ms ago; return them.

        idle, time    record the delivery as so many ms ago, or at this Unix time in ms
        retrycount    record this number of deliveries
        force         also claim entries that are not pending
        justid        return only IDs, and do not count a delivery
        """
        words = [to_milliseconds(min_idle_time), *listed(message_ids), *milliseconds_option("IDLE", idle)]
        if time is not None:
            words += "TIME", to_unix_ms(time)
        words += option("RETRYCOUNT", retrycount) + flags(FORCE=force, JUSTID=justid)
        return self._run(unchanged if justid else as_entries, "XCLAIM", key, groupname, consumername, *words)

    @overload
    def xautoclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        start_id: Value = "0-0",
        *,
        count: int | None = None,
        justid: Literal[False] = False,
    ) -> Result[tuple[V, Entries[V], list[V]]]: ...

    @overload
    def xautoclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        start_id: Value = "0-0",
        *,
        count: int | None = None,
        justid: Literal[True],
    ) -> Result[tuple[V, list[V], list[V]]]: ...

    @overload
    def xautoclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        start_id: Value = "0-0",
        *,
        count: int | None = None,
        justid: bool,
    ) -> Result[tuple[V, Entries[V], list[V]] | tuple[V, list[V], list[V]]]: ...

    def xautoclaim(
        self,
        key: Key,
        groupname: Value,
        consumername: Value,
        min_idle_time: Duration,
        start_id: Value = "0-0",
        *,
        count: int | None = None,
        justid: bool = False,
    ) -> Result[Any]:
        """XAUTOCLAIM: xclaim() for up to `count` pending entries from `start_id` on.

        Return the next `start_id` (0-0 at the end), the entries, and the IDs of pending entries that had been deleted.
        """
        words = [to_milliseconds(min_idle_time), start_id, *option("COUNT", count), *flag("JUSTID", justid)]
        return self._run(tuple_or_none if justid else _claimed, "XAUTOCLAIM", key, groupname, consumername, *words)

    def xinfo_groups(self, key: Key) -> Result[list[GroupInfo[V]]]:
        """XINFO GROUPS: describe the stream's groups."""
        return self._run(_groups, "XINFO", "GROUPS", key)

    def xinfo_consumers(self, key: Key, groupname: Value) -> Result[list[ConsumerInfo[V]]]:
        """XINFO CONSUMERS: describe the group's consumers."""
        return self._run(_consumers, "XINFO", "CONSUMERS", key, groupname)


def _delivered_by_stream(reply: Reply) -> dict[Any, list[DeliveredEntry[Any]]]:
    return {
        key: [DeliveredEntry(each[0], as_dict(each[1] or ()), *each[2:4]) for each in entries]
        for key, entries in dict(reply or ()).items()
        if entries
    }


def _pending_summary(reply: Reply) -> PendingSummary[Any]:
    pending, lowest, highest, consumers = reply
    return PendingSummary(pending, lowest, highest, {name: int(count) for name, count in consumers or ()})


def _pending_entries(reply: Reply) -> list[PendingEntry[Any]]:
    return [PendingEntry(*each[:4]) for each in reply]


def _claimed(reply: Reply) -> tuple[Any, Entries[Any], list[Any]]:
    return reply[0], as_entries(reply[1]), reply[2]


def _groups(reply: Reply) -> list[GroupInfo[Any]]:
    names = ("name", "consumers", "pending", "last-delivered-id", "entries-read", "lag")
    return [GroupInfo(*(group[name] for name in names)) for group in map(as_record, reply)]


def _consumers(reply: Reply) -> list[ConsumerInfo[Any]]:
    return [ConsumerInfo(each["name"], each["pending"], each["idle"]) for each in map(as_record, reply)]
