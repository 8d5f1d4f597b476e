"""Receive the events of a cluster: from its sentinels, or from its nodes if there are no sentinels.

Trivet's nodes record each step of a failover. Of other nodes, such as those of Redis and Valkey, the observer compares
each reply to CLUSTER NODES with the one before. That shows failures and new roles, but no votes.
"""

import time
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Final

import attrs
import trio

from trivet_client import ConnectionRejected, Options
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection, server_connections
from trivet_deploy.admin.queries.sampling import ask_cluster_nodes
from trivet_deploy.admin.watch.event_writer import EventWriter
from trivet_deploy.admin.watch.sentences import SentinelSentences, order_of_step, timeline_sentence
from trivet_deploy.admin.watch.sentinel_events import subscribe_to_events
from trivet_deploy.model.cluster_nodes import NodeView
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.reply_parsing import as_dict
from trivet_wire.units import MS_PER_S

_POLL_INTERVAL_S: Final = 0.2
# The longest wait for a sentinel that hangs.
_SUBSCRIBING_S: Final = 3.0
_LATEST_FAILOVERS: Final = 4
# Sorts steps of the same millisecond.
_SAME_MOMENT_S: Final = 0.00001


@attrs.frozen
class Watched:
    """The servers to observe: names and addresses. Events come from the sentinels, or from the nodes if there are none.

    `options` are for the connections to all of them. `announced_host` is the host of all servers in the events, if it
    differs from the one in their addresses. Events name a server by its port plus one of `port_offsets`.
    """

    nodes: Sequence[tuple[str, Address]]
    sentinels: Sequence[tuple[str, Address]]
    options: Options = attrs.field(default=Options())
    announced_host: str = ""
    port_offsets: Sequence[int] = (0,)

    def names(self) -> dict[Address, str]:
        """Return the names of the servers by the addresses that occur in events."""
        servers = [*self.nodes, *self.sentinels]
        return {
            Address(self.announced_host or address.host, address.port + offset): name
            for name, address in servers
            for offset in self.port_offsets
        }


async def observe(
    watched: Watched, writer: EventWriter, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Pass all events to `writer` until cancelled. The task has started when it would miss no failover."""
    names = watched.names()
    async with trio.open_nursery() as nursery:
        if watched.sentinels:
            sentences = SentinelSentences(names, len(watched.sentinels))
            attempts = [trio.Event() for _ in watched.sentinels]
            for sentinel, attempted in zip(watched.sentinels, attempts, strict=True):
                nursery.start_soon(_observe_sentinel, sentinel, watched.options, sentences, writer, attempted)
            with trio.move_on_after(_SUBSCRIBING_S):
                for attempted in attempts:
                    await attempted.wait()
            task_status.started()
        else:
            task_status.started()
            async with server_connections(watched.nodes, watched.options) as servers, trio.open_nursery() as polls:
                for server in servers:
                    polls.start_soon(_observe_node, server, names, writer)


async def _observe_sentinel(
    server: tuple[str, Address],
    options: Options,
    sentences: SentinelSentences,
    writer: EventWriter,
    attempted: trio.Event,
) -> None:
    name, address = server
    refusals = _Refusals(name, writer)

    def note_attempt(error: Exception | None) -> None:
        attempted.set()
        if error is not None:
            refusals.note(error)

    def handle(sentinel: str, event: str, text: str) -> None:
        sentences.note_vote(sentinel, event, text)
        writer.add(time.time(), lambda: sentences.sentence(sentinel, event, text))

    await subscribe_to_events(name, address, handle, options, note_attempt)


class _Refusals:
    """Tells the user once that a server refuses the observer. Silence would mean that nothing happens."""

    def __init__(self, name: str, writer: EventWriter) -> None:
        self._name = name
        self._writer = writer
        self._is_told = False

    def note(self, error: Exception) -> None:
        if not self._is_told and (isinstance(error, ConnectionRejected) or str(error).startswith("NOPERM")):
            self._is_told = True
            self._writer.add_now(f"cannot watch {self._name}: {error}")


async def _observe_node(server: ServerConnection, names: Mapping[Address, str], writer: EventWriter) -> None:
    """Ask a node what has happened, again and again."""
    seen_ms = int(time.time() * MS_PER_S)
    before: dict[str, NodeView] = {}
    # A node keeps its name after another one has taken its address.
    nodes: dict[str, str] = {}
    refusals = _Refusals(server.name, writer)
    while True:
        try:
            views = {node.id: node for node in await ask_cluster_nodes(server) if "handshake" not in node.flags}
            (failovers,) = await server.call_all([("CLUSTER", "TIMELINE", _LATEST_FAILOVERS)])
        except (ErrorReply, ConnectionRejected, *UNREACHABLE) as error:
            refusals.note(error)
        else:
            nodes |= {node.id: names.get(node.address, node.name) for node in views.values() if node.address.port}
            if isinstance(failovers, ErrorReply):
                for event, *ids in changes(before, views):
                    primary, node = (_name(nodes, each.encode()) for each in ids)
                    writer.add_now(timeline_sentence(event, primary, node, ""))
            else:
                seen_ms = _write_steps(server.name, failovers, nodes, seen_ms, writer)
            before = views
        await trio.sleep(_POLL_INTERVAL_S)


def changes(before: Mapping[str, NodeView], after: Mapping[str, NodeView]) -> Iterator[tuple[str, str, str]]:
    """Yield the steps between two views of one node. Each has its name, the ID of its node, and that of a successor."""
    pairs = [(before[node_id], node) for node_id, node in after.items() if node_id in before]
    for old, new in pairs:
        for flag, event in (("fail?", "suspected"), ("fail", "failed"), ("noaddr", "replaced")):
            if flag in new.flags - old.flags:
                yield event, new.id, ""
        if old.flags & {"fail?", "fail"} and new.is_usable and "fail?" not in new.flags:
            yield "answers-again", new.id, ""
    for old, new in pairs:
        # A former primary learns of its successor when it returns, long after the others have reported it.
        is_late = old.primary_id in after and after[old.primary_id].is_myself
        if old.is_replica and not new.is_replica and new.slots and not is_late:
            yield "promoted", old.primary_id, new.id
    yield from (("demoted", new.id, "") for old, new in pairs if new.is_replica and not old.is_replica)


def _write_steps(asked: str, failovers: Reply, nodes: Mapping[str, str], seen_ms: int, writer: EventWriter) -> int:
    """Write the steps of CLUSTER TIMELINE that are later than `seen_ms`. Return the time of the latest."""
    steps = [(as_dict(step), as_dict(failover)[b"primary"]) for failover in failovers for step in _steps(failover)]
    for step, primary_id in steps:
        primary, node = _name(nodes, primary_id), _name(nodes, step[b"node"])
        event = step[b"event"].decode()
        # As in changes(), a former primary's report of its successor comes too late.
        if step[b"time"] > seen_ms and (event, primary) != ("promoted", asked):
            text = timeline_sentence(event, primary, node, step[b"detail"].decode())
            writer.add(step[b"time"] / MS_PER_S + order_of_step(event) * _SAME_MOMENT_S, partial(str, text))
    return max([seen_ms, *(int(step[b"time"]) for step, _ in steps)])


def _steps(failover: Reply) -> list[Reply]:
    return list(as_dict(failover)[b"steps"])


def _name(nodes: Mapping[str, str], node_id: bytes) -> str:
    return nodes.get(node_id.decode(), node_id.decode()[:8])
