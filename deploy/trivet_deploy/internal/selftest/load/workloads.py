"""The workloads. Each uses one key in a slot as a log, a register, a queue or a cache: see history.py."""

from typing import Final

import attrs

from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.internal.selftest.load.copies import log_of
from trivet_deploy.internal.selftest.load.history import (
    ENTRY_LENGTH,
    Check,
    check_expiry,
    check_log,
    check_queue,
    check_register,
    describe,
)
from trivet_deploy.internal.selftest.load.links import Link, Request
from trivet_deploy.servers.simulated_host.machine import BrokenRule
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.reply_reader import checked

TTL_MS: Final = 120
DELETE: Final = "DEL K"
_APPEND: Final = "APPEND K V,"
_WATCH_MS: Final = 100
# The loop is long enough that the node looks at the clock, and may serve its peers, between the two writes.
# A failure goes to the log, because a node that has been replaced meanwhile withholds the reply.
TORN: Final = "the second write of a script has failed"
_SCRIPT: Final = f"""
redis.call('APPEND', KEYS[1], ARGV[1])
for _ = 1, 2000 do end
local length = redis.pcall('APPEND', KEYS[1], ',')
if type(length) == 'table' then redis.log(redis.LOG_WARNING, '{TORN}: ' .. length.err) end
return length
"""
_GROUP: Final = "XGROUP CREATE K g 0 MKSTREAM; XADD K * v V,; {}; XLEN K"


@attrs.frozen
class Workload:
    """An operation is one of `writes` or `reads`: commands with K for the key and V for the value.

    Several commands, with `;` between them, are a transaction. The last reply of an append is the length of the log,
    in units of `unit` characters.
    """

    name: str
    check: Check
    writes: tuple[str, ...]
    reads: tuple[str, ...] = ("GET K",)
    unit: int = 1
    fits_cluster: bool = True
    fits_session: bool = True

    @property
    def write_kind(self) -> Kind:
        return Kind.REGISTER_WRITE if self.check is check_register else Kind.APPEND

    @property
    def read_kind(self) -> Kind:
        return Kind.REGISTER_READ if self.check is check_register else Kind.READ

    async def run(self, link: Link, operation: Operation, template: str) -> str | int | None:
        """Return the operation's result. Raises ErrorReply if the node has refused it, and OSError."""
        reply = checked(await link.call(*_requests(template, operation)))
        if operation.kind != self.write_kind:
            return "".join(_values(reply)) or None
        return reply * self.unit if isinstance(reply, int) else None


class _Watch(Workload):
    """Every other write reads the log under WATCH first. Then it must run right after what it has read."""

    async def run(self, link: Link, operation: Operation, template: str) -> str | int | None:
        if link.is_asking or ";" not in template:
            return await super().run(link, operation, template)
        replies = await link.exchange([["WATCH", operation.key], ["STRLEN", operation.key]], 2)
        _, length = map(checked, replies)
        await link.machine.sleep(int(str(operation.argument)) * 37 % _WATCH_MS)
        result = await super().run(link, operation, template)
        if result != length + ENTRY_LENGTH:
            raise BrokenRule(f"missed change: the length was {length} at the WATCH of {describe(operation)}")
        return result


class _Silent(Workload):
    """The reply to a later command acknowledges a write that has none."""

    async def run(self, link: Link, operation: Operation, template: str) -> str | int | None:
        if operation.kind != self.write_kind:
            return await super().run(link, operation, template)
        [reply] = await link.exchange(_requests(template, operation), 1)
        has_run = f"{operation.argument}," in log_of(link.node, operation.key)
        if has_run and isinstance(reply, ErrorReply):
            # The error belongs to the later command: PING gets MISCONF if the disk has failed since the write.
            raise ConnectionError(f"no reply to the write, and then {reply}")
        checked(reply)
        # An error of the write has no reply either.
        if not has_run:
            raise ConnectionError("no reply to the write")
        return None


def _requests(template: str, operation: Operation) -> list[Request]:
    key, value = operation.key, str(operation.argument)
    words = {"K": key, "V": value, "V,": f"{value},", "KV,": f"{key}/{value},", "K*": f"{key}/*", "SCRIPT": _SCRIPT}
    return [[words.get(word, word) for word in command.split()] for command in template.split(";")]


def _values(reply: Reply) -> list[str]:
    """Return the values in a reply, without names, IDs and scores."""
    if isinstance(reply, list):
        return [value for each in reply for value in _values(each)]
    text = reply.decode().rpartition("/")[2] if isinstance(reply, bytes) else ""
    return [text] if text[: ENTRY_LENGTH - 1].isdigit() and "-" not in text and len(text) > 1 else []


_GROUP_COMMANDS: Final = (
    "XREADGROUP GROUP g one COUNT 2 STREAMS K >",
    "XREADGROUP GROUP g two COUNT 1 NOACK STREAMS K >",
    "XREADGROUP GROUP g one COUNT 2 STREAMS K 0",
    "XREADGROUP GROUP g idle STREAMS K 0",
    "XAUTOCLAIM K g two 0 0 COUNT 1",
    "XGROUP DELCONSUMER K g two",
)
_SILENT: Final = (f"CLIENT REPLY OFF; {_APPEND}; CLIENT REPLY ON", f"CLIENT REPLY SKIP; {_APPEND}; PING")
_EXPIRING_FIELD: Final = f"HSET K V, x; HPEXPIRE K {TTL_MS} FIELDS 1 V,"

WORKLOADS: Final = {
    each.name: each
    for each in (
        Workload("log", check_log, (_APPEND,)),
        Workload("list", check_log, ("RPUSH K V,",), ("LRANGE K 0 -1",), ENTRY_LENGTH),
        Workload("group", check_log, tuple(map(_GROUP.format, _GROUP_COMMANDS)), ("XRANGE K - +",), ENTRY_LENGTH),
        Workload("transaction", check_log, ("APPEND K V; APPEND K ,",)),
        Workload("script", check_log, ("EVAL SCRIPT 1 K V",)),
        _Watch("watch", check_log, (_APPEND, f"PING; {_APPEND}")),
        _Silent("silent", check_log, _SILENT, fits_session=False),
        Workload("register", check_register, ("SET K V",)),
        Workload("deletion", check_register, ("SET K V", DELETE)),
        Workload("hash", check_register, ("HSET K f V", "HSET K f V", DELETE), ("HGET K f", "HVALS K")),
        Workload("set", check_register, ("DEL K; SADD K V", "SPOP K; SADD K V"), ("SMEMBERS K",)),
        Workload("zset", check_register, ("ZADD K V m",), ("ZSCORE K m",)),
        Workload("queue", check_queue, ("RPUSH K V,",), ("BLPOP K 0.2", "LPOP K")),
        Workload("ttl", check_expiry, (f"SET K V, PX {TTL_MS}",)),
        Workload("field-ttl", check_expiry, (_EXPIRING_FIELD,), ("HGETALL K", "HKEYS K")),
        Workload("keys", check_expiry, (f"SET KV, x PX {TTL_MS}",), ("KEYS K*",), fits_cluster=False),
    )
}
