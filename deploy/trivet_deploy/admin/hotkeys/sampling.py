"""Counts keys by HOTKEYS on all primaries at once, and stops the counting in any case.

If this process is killed, the nodes stop by themselves a few seconds after the requested time.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Final

import trio
from attrs import asdict, evolve

from trivet_client import ClientError, ClusterClient, ConnectionRejected, Options
from trivet_deploy.admin.hotkeys.report import HotKey, NodeReport, node_report
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection, describe
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, ErrorReply, Reply
from trivet_wire.reply_parsing import info_fields

# A node stops by itself after the requested time and this.
_GRACE_S: Final = 10
# The most keys that a node reports.
KEYS_MAX: Final = 64
# The metrics to ask for. Redis 8.6 refuses the first list, because it does not count commands.
_METRICS: Final = (("CPU", "NET", "OPS"), ("CPU", "NET"))
_ALREADY_IN_PROGRESS: Final = "ERR hotkey tracking session already in progress"
_UNKNOWN_COMMAND: Final = "ERR unknown command"
# The command for the size of a value, and the unit, for each type.
_SIZE_OF: Final = {
    "string": ("STRLEN", "bytes"),
    "list": ("LLEN", "elements"),
    "set": ("SCARD", "members"),
    "zset": ("ZCARD", "members"),
    "hash": ("HLEN", "fields"),
    "stream": ("XLEN", "entries"),
    "ReJSON-RL": ("MEMORY USAGE", "bytes of memory"),
}


class SamplingError(Exception):
    """The hot keys are unknown. The message contains the reason."""


class NoHotKeysCommand(SamplingError):
    """The server does not have HOTKEYS: it is Redis before 8.6, or Valkey."""


class Node(ServerConnection):
    """One node. If a reply is missing, that call and all later ones raise SamplingError, without waiting again."""

    def __init__(self, address: Address, options: Options) -> None:
        super().__init__(str(address), address, options.response_timeout_s, options)
        self._is_sampling = False
        self._failure: str | None = None

    async def call_all(self, requests: Sequence[Sequence[Argument]]) -> list[Reply]:
        if self._failure is None:
            try:
                return await super().call_all(requests)
            except (*UNREACHABLE, ConnectionRejected) as error:
                self._failure = describe(error)
        raise SamplingError(f"{self.address}: {self._failure}")

    async def primaries(self) -> tuple[Address, ...] | None:
        """Return all primaries of the node's cluster, or None outside cluster mode. Raises SamplingError."""
        try:
            if info_fields(await self.call("INFO", "cluster")).get("cluster_enabled") != "1":
                return None
            options = asdict(evolve(self._options, retry_timeout_s=0), recurse=False)
            async with ClusterClient([self.address], **options) as client:
                topology = client.topology
        except (ErrorReply, ClientError) as error:
            raise SamplingError(f"{self.address}: {describe(error)}") from error
        for slot, shard in topology.ranges:
            if shard is not None and not shard.primary.port:
                raise SamplingError(f"the primary of slot {slot} has failed, and has no address")
        return topology.primaries

    async def start(self, seconds: float, sample_ratio: int) -> None:
        """Start to count. Raises SamplingError."""
        for metrics in _METRICS:
            limits: list[Argument] = ["COUNT", KEYS_MAX, "DURATION", int(seconds) + _GRACE_S, "SAMPLE", sample_ratio]
            try:
                await self.call("HOTKEYS", "START", "METRICS", len(metrics), *metrics, *limits)
            except ErrorReply as error:
                if metrics is _METRICS[-1] or not str(error).startswith("ERR METRICS"):
                    raise self._refusal(error) from error
            else:
                self._is_sampling = True
                return

    def _refusal(self, error: ErrorReply) -> SamplingError:
        if str(error).startswith(_UNKNOWN_COMMAND):
            return NoHotKeysCommand(f"{self.address} has no HOTKEYS")
        if str(error) == _ALREADY_IN_PROGRESS:
            return SamplingError(f"{self.address} is being sampled already; stop that with HOTKEYS STOP")
        return SamplingError(f"{self.address}: {error}")

    async def finish(self) -> NodeReport | None:
        """Stop counting and return the report, or None if start() has not succeeded."""
        if not self._is_sampling:
            return None
        self._is_sampling = False
        await self.call("HOTKEYS", "STOP")
        if not (counts := await self.call("HOTKEYS", "GET")):
            raise SamplingError(f"{self.address} has lost its counts, by a restart or by HOTKEYS RESET")
        await self.call("HOTKEYS", "RESET")
        return node_report(self.name, counts)

    async def describe(self, hot: HotKey) -> HotKey:
        """Return a key with its type and size, if the node returns them."""
        try:
            hot = evolve(hot, type=(await self.call("TYPE", hot.key)).decode())
            if hot.type in _SIZE_OF:
                command, unit = _SIZE_OF[hot.type]
                hot = evolve(hot, size=f"{await self.call(*command.split(), hot.key)} {unit}")
        except (SamplingError, ErrorReply):
            return hot
        return hot


@asynccontextmanager
async def connected(addresses: Sequence[Address], options: Options) -> AsyncIterator[list[Node]]:
    """Provide the nodes, and close their connections at the end."""
    nodes = [Node(address, options) for address in addresses]
    try:
        yield nodes
    finally:
        for node in nodes:
            await node.close()


async def sample(
    nodes: Sequence[Node], seconds: float, sample_ratio: int, interrupted: trio.Event
) -> tuple[list[NodeReport], list[str]]:
    """Count on all nodes for some seconds, or until interrupted. Return the reports, and the errors at the end.

    If a node cannot start, stop the others and raise SamplingError.
    """
    reports: list[NodeReport] = []
    failures: list[str] = []
    try:
        for node in nodes:
            # If this were cancelled before the reply, finish() would not know that the node counts.
            with trio.CancelScope(shield=True):
                await node.start(seconds, sample_ratio)
        with trio.move_on_after(seconds):
            await interrupted.wait()
    finally:
        with trio.CancelScope(shield=True):
            for node in nodes:
                try:
                    report = await node.finish()
                except (SamplingError, ErrorReply) as error:
                    failures.append(str(error))
                else:
                    reports += [report] if report is not None else []
    return reports, failures
