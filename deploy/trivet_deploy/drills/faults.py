"""What a scenario can do to its target. Each fault and each repair becomes an event of the recording."""

import random
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from itertools import takewhile

import attrs
import trio

from trivet_client import BaseClient, ClusterUnavailable, ConnectionLost, ConnectionRejected, OptionArguments
from trivet_deploy.admin.cluster.handover import Handover
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection, describe
from trivet_deploy.drills.application.runner import ApplicationRunner
from trivet_deploy.drills.application.watcher import Watcher
from trivet_deploy.drills.checkers.availability import find_outages, measure_failovers
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import FAULT, MINORITY, NOTE, REPAIR, Role, shard_of
from trivet_deploy.drills.roles import RoleObserver
from trivet_deploy.drills.targets.target import End, Process, Target, port_of
from trivet_deploy.drills.workers.load import run_workers
from trivet_deploy.drills.workers.store import Store
from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.handover import hand_over
from trivet_deploy.faults.rules import Rule
from trivet_deploy.histories.operations import Kind
from trivet_deploy.testing.breakable import relay_of
from trivet_deploy.testing.standalone import LocalSentinels
from trivet_wire.connection import Argument, ErrorReply, Reply
from trivet_wire.failures import unwrap_group

# A repeated write could overwrite a later one of another worker, and that would look like a fault of the servers.
WORKER_OPTIONS: OptionArguments = {"retry_lost": "never", "retry_timeout_s": 1.0, "response_timeout_s": 1.0}
# The end of a link that stands for all clients.
CLIENTS = None
DURATION_S = 600.0
RECOVERY_TIMEOUT_S = 30.0
_CONNECT_TIMEOUT_S = 30.0
_REPLY_TIMEOUT_S = 10.0
_REPLY_IN_PAUSE_S = 3.0
_POLL_INTERVAL_S = 0.05
# Nodes and sentinels can give up a planned failover, a node after five seconds.
_ORDER_AGAIN_S = 6.0


@attrs.frozen(eq=False)
class LinkFault:
    """Links by the ports of sender and receiver, with the words of their event. Without `delay_ms` they are cut."""

    links: Sequence[tuple[int, int]]
    delay_ms: int | None
    source: str
    text: str


@asynccontextmanager
async def worker_client(
    make: Callable[[OptionArguments], BaseClient[bytes]], options: OptionArguments = WORKER_OPTIONS
) -> AsyncIterator[BaseClient[bytes]]:
    """Provide a connected client. On a busy machine, that can take longer than one operation of a worker may."""
    deadline_s = trio.current_time() + _CONNECT_TIMEOUT_S
    async with AsyncExitStack() as stack:
        client = None
        while client is None:
            try:
                client = await stack.enter_async_context(make(options))
            except (ClusterUnavailable, ConnectionLost) as error:
                if trio.current_time() > deadline_s:
                    raise LocalServerError(f"the workers cannot connect: {error}") from error
        yield client


class Faults:
    """The faults of one drill. `shard` is the index of the shard that it breaks. `rng` has chosen it.

    `make_store` returns how workers use a client. `duration_s` is for scenarios without a length of their own.
    `outage_s` is the value of --outage, or None.
    """

    def __init__(
        self,
        target: Target,
        recorder: Recorder,
        roles: RoleObserver,
        rng: random.Random,
        make_store: Callable[[BaseClient[bytes]], Store],
        *,
        application: ApplicationRunner,
    ) -> None:
        self.target = target
        self.shard = rng.randrange(len(target.shards))
        self.duration_s = DURATION_S
        self.outage_s: float | None = None
        self._rng = rng
        self._make_store = make_store
        self._recorder = recorder
        self._roles = roles
        self._link_faults: list[LinkFault] = []
        self._links_lock = trio.Lock()
        self._minorities = 0
        # The nodes with clients that no cut affects.
        self._with_own_clients: list[Process] = []
        self._application = application
        # Those that are killed or paused.
        self._stopped: set[Process] = set()

    async def aim(self, shard: int | None) -> None:
        """Choose this shard, or with None one that the application uses, if the drill can see that."""
        if (watcher := self._application.watcher) is not None:
            primaries = [port_of(await self._primary_of(each)) for each in range(len(self.target.shards))]
            shard = await watcher.choose_shard(primaries, shard, self.new_rng())
        self.shard = self.shard if shard is None else shard

    def new_rng(self) -> random.Random:
        return random.Random(self._rng.random())

    @property
    def nodes(self) -> list[Process]:
        """Return the nodes of all shards."""
        return [process for process in self.target.processes if not process.is_sentinel]

    @property
    def sentinels(self) -> list[Process]:
        return [process for process in self.target.processes if process.is_sentinel]

    @property
    def shard_nodes(self) -> list[Process]:
        """Return the nodes of the shard that this drill breaks."""
        return [node for node in self.nodes if node.shard == self.shard]

    async def primary(self) -> Process:
        """Wait until a running node is the primary of the shard, and return it."""
        return await self._primary_of(self.shard)

    async def all_replicas(self) -> list[Process]:
        """Return the replicas of all shards. Wait until each shard has its primary."""
        await self.primary()
        return [node for node in self.nodes if self._roles.role_of(node) is Role.REPLICA]

    def others(self, process: Process) -> list[Process]:
        """Return all other processes."""
        return [other for other in self.target.processes if other != process]

    @asynccontextmanager
    async def clients_of(self, node: Process) -> AsyncIterator[None]:
        """Run further workers on a node's shard during the `with` block. They reach only this node."""
        assert node.shard is not None
        # The names of workers make their keys and values unique.
        group = f"{MINORITY}{self._minorities or ''}"
        self._minorities += 1
        async with worker_client(partial(self.target.client_of, node)) as client, trio.open_nursery() as nursery:
            nursery.start_soon(run_workers, self._make_store(client), self._rng, self._recorder, group, [node.shard])
            self._with_own_clients.append(node)
            try:
                yield
            finally:
                self._with_own_clients.remove(node)
            nursery.cancel_scope.cancel()

    def note(self, source: str, text: str) -> None:
        """Record an event that is neither a fault nor a repair."""
        self._recorder.add_event(source, NOTE, text)

    async def replaced(self, old: Process, timeout_s: float = 15.0) -> None:
        """Wait until another node than `old` is the primary of the shard, or until `timeout_s` is over."""
        with trio.move_on_after(timeout_s + 3 * self.target.failover_timeout_s):
            await self._primary_of(self.shard, other_than=old)

    async def served(self) -> bool:
        """Wait until the workers succeed on each shard again. Return False if they do not in time."""
        since_s, recording = self._recorder.now_s(), self._recorder.recording
        # With WAIT, writes succeed only when the replicas are back.
        kind = Kind.REGISTER_READ if recording.uses_wait else Kind.WRITE
        with trio.move_on_after(RECOVERY_TIMEOUT_S + 3 * self.target.failover_timeout_s):
            while True:
                latest = takewhile(lambda each: each.started_s > since_s, reversed(recording.operations))
                slots = {each.slot for each in latest if each.kind is kind and each.succeeded}
                if len({shard_of(slot, recording.shards) for slot in slots}) == len(recording.shards):
                    self._note_outage()
                    return True
                await trio.sleep(_POLL_INTERVAL_S)
        return False

    async def application_recovered(self) -> None:
        """Let the faults last until the application works again. Its time begins when the servers work."""
        if self._application.can_recover and await self.served():
            await self._application.recovered()

    async def hold_outage(self) -> None:
        """Keep the application from the shard until its slowest work has met the outage."""
        if (watcher := self._application.watcher) is not None:
            await watcher.hold_outage([port_of(node) for node in self.shard_nodes if node not in self._stopped])

    async def fail_over(self, old: Process) -> None:
        """Order a failover, and wait until `old` is a replica. Raises LocalServerError if the servers refuse."""
        self._recorder.add_event(old.name, FAULT, "hands over to a replica")
        problem = f"{old.name} has not become a replica"
        with trio.move_on_after(2 * RECOVERY_TIMEOUT_S) as limit:
            while not self._has_successor(old):
                try:
                    await self._order_failover(old)
                except (ErrorReply, *UNREACHABLE) as error:
                    problem = describe(error)
                with trio.move_on_after(_ORDER_AGAIN_S):
                    await self._primary_of(self.shard, other_than=old)
            # Until then, a write that succeeds may have gone to the old primary.
            while self._roles.role_of(old) is not Role.REPLICA:
                await self._roles.wait_for_change()
        if limit.cancelled_caught:
            raise LocalServerError(f"the planned failover has not happened: {problem}")
        self._changed([old])

    async def lose_replies(self, node: Process) -> None:
        """Close connections in place of some replies, and let the application recover after each one."""
        for command in self._watcher.commands_to_lose():
            if self._application.can_recover and await self._watcher.lose_reply(port_of(node), command):
                self._recorder.add_event(node.name, FAULT, f"a reply is lost ({command})")
                self._changed([node])
                await self.application_recovered()

    @asynccontextmanager
    async def connections_hanging(self, node: Process) -> AsyncIterator[None]:
        """Deliver nothing on the application's open connections to a node. The end of the block resets them."""
        self._recorder.add_event(node.name, FAULT, "open connections hang")
        if await self._watcher.hang(port_of(node)):
            self._changed([node])
        yield
        self._recorder.add_event(node.name, REPAIR, "hanging connections are reset")
        await self._watcher.heal()

    @asynccontextmanager
    async def endpoint_failing(self, how: str, text: str) -> AsyncIterator[None]:
        """Let the endpoint fail during the block, which is the application's outage. `text` is for the event."""
        group = self.target.group
        assert isinstance(group, LocalSentinels)
        self._recorder.add_event("the endpoint", FAULT, text)
        async with group.endpoint_failing(how):
            self._changed(self.nodes)
            yield
        self._recorder.recording.outage_ended_s = self._recorder.now_s()
        self._recorder.add_event("the endpoint", REPAIR, "leads new connections to the primary")
        self._changed(self.nodes)

    async def leave_connections_at(self, node: Process) -> None:
        """Keep the endpoint from resetting its open connections to this node, until restore()."""
        await self._in_thread(partial(relay_of(self.target.group).add, Rule("left", [port_of(node)])))

    def expect_data_loss(self) -> None:
        """Do not blame the application for what follows from keys that are gone."""
        if (watcher := self._application.watcher) is not None:
            watcher.record.has_lost_data = True

    async def restore(self) -> None:
        """End all faults. Raises LocalServerError."""
        await self._in_thread(self.target.restore)
        self._stopped.clear()
        self._link_faults = []
        if self._application.watcher is not None:
            self._application.watcher.restored()

    async def in_sync(self, node: Process, timeout_s: float = 15.0) -> None:
        """Wait until the shard of a node has its primary and all its replicas, or until `timeout_s` is over."""
        shard_nodes = [each for each in self.nodes if each.shard == node.shard]
        # What was observed before the last fault or repair no longer counts.
        self._roles.forget(shard_nodes)
        with trio.move_on_after(timeout_s):
            while not self._roles.is_complete(shard_nodes):
                await self._roles.wait_for_change()

    async def kill(self, *processes: Process) -> None:
        """End processes at once with SIGKILL."""
        self._stopped.update(processes)
        await self._do(FAULT, "killed", processes, lambda each: each.server.kill())

    async def kill_seed_node(self) -> None:
        """Kill the node of REDIS_URL. That concerns all work of the application, also on other shards."""
        await self.kill(self.nodes[0])
        self._changed(self.nodes)

    async def pause(self, *processes: Process) -> None:
        """Stop processes with SIGSTOP. Their connections stay open."""
        for process in processes:
            self._roles.paused.add(process)
        self._stopped.update(processes)
        await self._do(FAULT, "paused", processes, lambda each: each.server.pause())

    async def resume(self, *processes: Process) -> None:
        """Let paused processes continue."""
        self._stopped.difference_update(processes)
        await self._do(REPAIR, "resumed", processes, lambda each: each.server.resume())
        self._roles.paused.difference_update(processes)

    async def restart(self, *processes: Process) -> None:
        """Start processes again, and wait until they answer. Those that run are ended cleanly first."""
        self._stopped.difference_update(processes)
        await self._do(REPAIR, "restarted", processes, lambda each: each.server.restart())

    async def restart_if_ended(self, process: Process) -> None:
        """Do what a supervisor does. A node ends by itself if it cannot save its state, as on a full disk."""
        server = next(each for each in self.target.group.servers if each.name == process.name)
        if server.state == "dead":
            self.note(process.name, "has ended by itself")
            await self.restart(process)

    async def fill_disk(self, *processes: Process) -> None:
        """Let all writes of these processes to files fail."""
        await self._do(FAULT, "disk full", processes, lambda each: self.target.group.fill_disk(port_of(each)))

    async def free_disk(self, *processes: Process) -> None:
        """End fill_disk()."""
        await self._do(
            REPAIR, "disk has space again", processes, lambda each: self.target.group.free_disk(port_of(each))
        )

    async def set_clock(self, process: Process, seconds: int) -> None:
        """Let the clock of a process jump, to so many seconds ahead of the others'. 0 is the right time."""
        kind, text = (FAULT, f"clock {seconds:+,} s") if seconds else (REPAIR, "clock right again")
        await self._do(kind, text, [process], lambda each: self.target.group.set_clock(port_of(each), seconds))

    async def cut(self, senders: Sequence[End], receivers: Sequence[End], one_way: bool = False) -> LinkFault:
        """Let nothing arrive between these ends, or, with `one_way`, nothing of what the senders send."""
        ways = "cannot send to" if one_way else "cut off from"
        return await self._change_links(senders, receivers, None, ways, one_way)

    async def slow(self, senders: Sequence[End], receivers: Sequence[End], delay_ms: int) -> LinkFault:
        """Deliver everything between these ends with a delay, in both directions."""
        return await self._change_links(senders, receivers, delay_ms, f"{delay_ms} ms away from", one_way=False)

    async def heal(self, fault: LinkFault) -> None:
        """End one cut or delay."""
        self._link_faults.remove(fault)
        self._recorder.add_event(fault.source, REPAIR, f"links work again (before: {fault.text})")
        await self._apply_link_faults()

    async def heal_links(self) -> None:
        """End all cuts and delays."""
        self._link_faults = []
        self._recorder.add_event("network", REPAIR, "all links work again")
        await self._apply_link_faults()

    async def wait(self, seconds: float) -> None:
        """Let the fault last."""
        await trio.sleep(seconds)

    async def outage(self, usual_s: float) -> None:
        """Let the fault last as long as --outage says, or else for its usual time."""
        await trio.sleep(self.outage_s or usual_s)

    async def ask(self, process: Process, *arguments: Argument) -> Reply:
        """Return a server's reply to a command. Raises ErrorReply, or one of UNREACHABLE."""
        connection = ServerConnection(process.name, process.address, _REPLY_TIMEOUT_S, self.target.options_of(process))
        try:
            return await connection.call(*arguments)
        finally:
            await connection.close()

    @property
    def _watcher(self) -> Watcher:
        if self._application.watcher is None:
            raise LocalServerError("this fault needs the relay in front of the servers")
        return self._application.watcher

    def _note_outage(self) -> None:
        """Record until when the faults so far have stopped the servers. A failing endpoint can end later."""
        recording = self._recorder.recording
        failovers = measure_failovers(recording, find_outages(recording))
        if ends_s := [each.fault.time_s + (each.recovered_s or 0) for each in failovers]:
            recording.outage_ended_s = max(*ends_s, recording.outage_ended_s or 0)

    def _has_successor(self, old: Process) -> bool:
        return any(node != old and self._roles.role_of(node) is Role.PRIMARY for node in self.shard_nodes)

    async def _order_failover(self, old: Process) -> None:
        if self.target.is_cluster:
            replica = next(node for node in self.shard_nodes if node != old)
            handover = Handover(replica.address, lambda _, *request: self.ask(replica, *request), trio.current_time)
            while await handover.pursue():  # noqa: ASYNC110 (only the node can tell)
                await trio.sleep(_POLL_INTERVAL_S)
        elif not self.sentinels:
            await self.ask(old, "FAILOVER", "TIMEOUT", 5000)
        elif self.target.needs_handover():
            await self._hand_over(old)
        else:
            order = partial(self.ask, self.sentinels[0], "SENTINEL", "FAILOVER", self.target.primary_name)
            try:
                await order("COORDINATED")
            except ErrorReply as error:
                # Redis lacks the option.
                if "wrong number of arguments" not in str(error):
                    raise
                await order()

    async def _hand_over(self, old: Process) -> None:
        async def ask(process: Process, *arguments: Argument) -> Reply:
            try:
                with trio.fail_after(_REPLY_IN_PAUSE_S):
                    return await self.ask(process, *arguments)
            except (ConnectionRejected, *UNREACHABLE) as error:
                raise OSError(f"{process.name}: {describe(error)}") from error

        calls = {each: partial(trio.from_thread.run, ask, each) for each in self.target.processes}
        replicas = {self.target.address_for_clients(each): calls[each] for each in self.shard_nodes if each != old}
        sentinels = [calls[each] for each in self.sentinels]
        # Nobody can take the order back. If Ctrl-C only ended the pause, the old primary would lose writes.
        with trio.CancelScope(shield=True):
            await self._in_thread(partial(hand_over, calls[old], replicas, sentinels, self.target.primary_name))

    async def _primary_of(self, shard: int, other_than: Process | None = None) -> Process:
        while True:
            for node in self.nodes:
                if node.shard == shard and node != other_than and self._roles.role_of(node) is Role.PRIMARY:
                    return node
            await self._roles.wait_for_change()

    async def _do(self, kind: str, text: str, processes: Sequence[Process], action: Callable[[Process], None]) -> None:
        with unwrap_group(LocalServerError):
            async with trio.open_nursery() as nursery:
                for process in processes:
                    self._recorder.add_event(process.name, kind, text)
                    nursery.start_soon(self._in_thread, partial(action, process))
        self._changed(processes)

    async def _change_links(
        self, senders: Sequence[End], receivers: Sequence[End], delay_ms: int | None, text: str, one_way: bool
    ) -> LinkFault:
        links = [(port_of(sender), port_of(receiver)) for sender in senders for receiver in receivers]
        if not one_way:
            links += [(receiver, sender) for sender, receiver in links]
        clients = "most clients" if any(sender in self._with_own_clients for sender in senders) else "clients"
        fault = LinkFault(links, delay_ms, _names(senders), f"{text} {_names(receivers, clients)}")
        self._link_faults.append(fault)
        self._recorder.add_event(fault.source, FAULT, fault.text)
        await self._apply_link_faults(senders)
        return fault

    async def _apply_link_faults(self, ends: Sequence[End] = ()) -> None:
        async with self._links_lock:
            # If a link has several faults, the worst one counts.
            faults = sorted(self._link_faults, key=lambda fault: (fault.delay_ms is None, fault.delay_ms or 0))
            delays = {link: fault.delay_ms for fault in faults for link in fault.links}
            await self._in_thread(partial(self.target.group.set_delays, delays))
        self._changed(ends)

    def _changed(self, ends: Sequence[End]) -> None:
        if (watcher := self._application.watcher) is not None:
            cut = [link for fault in self._link_faults if fault.delay_ms is None for link in fault.links]
            isolated = [receiver for sender, receiver in cut if sender == port_of(CLIENTS)]
            watcher.changed([port_of(end) for end in ends], {*isolated, *map(port_of, self._stopped)})

    async def _in_thread(self, action: Callable[[], None]) -> None:
        await trio.to_thread.run_sync(action)


def _names(ends: Sequence[End], clients: str = "clients") -> str:
    """Return the names of up to three ends, or the number of more."""
    names = [end.name for end in ends if end is not None]
    servers = names if len(names) <= 3 else [f"{len(names)} servers"]
    *first, last = [clients, *servers] if None in ends else servers or ["no server"]
    return f"{', '.join(first)} and {last}" if first else last
