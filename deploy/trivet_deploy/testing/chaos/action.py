"""The faults that need time. They block, and run beside the application.

The servers survive their faults, because each one waits until they are healthy again, and only then the next may begin.
Without an append-only file, a killed primary always stays down until a replica has replaced it: if it came back sooner,
it would serve nothing, and its replicas would copy that.
"""

import contextlib
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from typing import Final, cast

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.exchanges import Exchange, Verdict
from trivet_deploy.testing.chaos.draw import Draw, Kind, Moment
from trivet_deploy.testing.chaos.record import Request
from trivet_deploy.testing.chaos.stage import ClusterGroup, SentinelGroup, Stage, role_of
from trivet_deploy.testing.chaos.words import command_text, database_text, name_text
from trivet_deploy.testing.servers import Server
from trivet_deploy.testing.workers import Worker
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.units import MS_PER_S

_POLL_INTERVAL_S: Final = 0.05
_GAPS_S: Final = (0, 0.002, 0.02, 0.2, 0.8)
# These are multiples of the time after which a node counts as failed.
_LENGTHS: Final = (0.05, 0.3, 0.7, 1.5, 2.5, 4)
_GAPS: Final = (0, 0, 0.002, 0.02, 0.2)
_UNREPLICATED: Final = (0.002, 0.005, 0.02, 0.1)
_FAILOVER_MAX: Final = 30
# So often a kill, a pause or a partition hits any server, and not the one that has the command.
_ELSEWHERE_CHANCE: Final = 0.15
# So often a killed primary that keeps its data starts again without waiting for a failover.
_RETURN_CHANCE: Final = 0.2
_DOWN_S: Final = (0.05, 0.5, 2, 10)
_PAUSES_S: Final = (0.2, 2, 12, 45, 90)
_CLOCK_OFFSETS_S: Final = (1, 10, 60, 600, 3600)
# So often a pause outlasts a key that the worker has used, if that key expires soon enough to be a lease.
_LEASE_CHANCE: Final = 0.7
_LEASE_MAX_MS: Final = 130_000
# Others poll during a pause, and the simulation limits their time. Beyond this sum, the pauses of a block are short.
_LONG_PAUSES_MAX_S: Final = 150
_BEYOND_LEASE_S: Final = (0.01, 0.1, 0.5, 2)
_KEYS_MAX: Final = 20
_JUMP_MAX_MS: Final = 31 * 24 * 3600 * MS_PER_S
# What PTTL returns for a key without a time to live.
_PERSISTENT: Final = -1
_NO_EVICTION: Final = b"noeviction"


class Action(ABC):
    """Carries out one fault. A subclass has a method for each of its kinds.

    `release` lets the request or the reply go on, if it is held.
    """

    def __init__(self, stage: Stage, fault: Draw, request: Request, release: Callable[[Verdict], None]) -> None:
        self._stage = stage
        self._group = stage.group
        self._fault = fault
        self._request = request
        self._exchange = request.exchange
        self._release = release
        self._node = stage.server(request.exchange.port)

    def run(self) -> None:
        try:
            if self._fault.moment is Moment.ANSWERED:
                self._wait_after_reply()
            if not self._stage.is_ending:
                self._methods()[self._fault.kind]()
        finally:
            self._release(Verdict.PASS)

    @abstractmethod
    def _methods(self) -> dict[Kind, Callable[[], None]]: ...

    def _wait_after_reply(self) -> None:
        self._sleep(self._fault.random.choice(_GAPS_S))

    def _keys(self, exchange: Exchange) -> Iterator[bytes]:
        for request in exchange.requests:
            with contextlib.suppress(ErrorReply):
                yield from map(bytes, self._stage.server(exchange.port).call("COMMAND", "GETKEYS", *request))

    def _call_all(self, exchange: Exchange, *requests: Sequence[bytes]) -> list[Reply]:
        """Send requests to the node and the database of an exchange."""
        selection = [(b"SELECT", b"%d" % exchange.database)] if exchange.database else []
        return self._stage.server(exchange.port).call_all(*selection, *requests)[len(selection) :]

    def _sleep(self, duration_s: float) -> None:
        """Wait for some time, or until the block ends. The long steps let a simulation skip most of it."""
        for _ in self._polls(duration_s, max(_POLL_INTERVAL_S, min(duration_s / 10, 2))):
            if self._stage.is_ending:
                return

    def _polls(self, duration_s: float, interval_s: float = _POLL_INTERVAL_S) -> Iterator[None]:
        end_s = self._stage.now_s() + duration_s
        while (left_s := round(end_s - self._stage.now_s(), 4)) > 0:
            yield
            self._group.environment.sleep(min(left_s, interval_s))


class ServerAction(Action):
    """What each kind of fault does to the servers and their connections."""

    @property
    def _down_after_s(self) -> float:
        return self._stage.shape.down_after_ms / MS_PER_S

    def run(self) -> None:
        super().run()
        if self._fault.kind is not Kind.DELAY:
            self._group.wait_healthy()
            self._stage.note_promotions()
            self._stage.note_lost_writes()

    def _wait_after_reply(self) -> None:
        self._last(_GAPS)

    def _methods(self) -> dict[Kind, Callable[[], None]]:
        return {
            Kind.DELAY: self._delay,
            Kind.KILL: self._kill,
            Kind.PAUSE: self._pause,
            Kind.PARTITION: self._partition,
            Kind.LAG: self._lag,
            Kind.FAILOVER: self._failover,
            Kind.SLOT_MOVE: self._slot_move,
        }

    def _delay(self) -> None:
        what = "the request" if self._fault.moment is Moment.SENT else "the reply to"
        what += f" {self._request.words}"
        self._stage.note("fault", f"{what} was held up in the network", self._request.client)
        self._last(_LENGTHS)
        self._stage.note("repair", f"{what} went on", self._request.client)

    def _kill(self) -> None:
        victim = self._victim()
        replicas = self._replicas_of(victim)
        hides_writes = self._fault.moment is Moment.UNREPLICATED and victim is self._node and bool(replicas)
        # What the primary has sent stays held until its replicas no longer listen to it.
        with self._lagging(replicas) if hides_writes else contextlib.nullcontext():
            if self._fault.moment is Moment.UNREPLICATED:
                self._release(Verdict.PASS)
                self._last(_UNREPLICATED)
            self._group.kill(victim.address.port)
            unsent = f", before {_names(replicas)} had its last writes" if hides_writes else ""
            self._note_hit(victim, f"was killed{unsent}")
            self._stage.note_role(victim, "down")
            self._release(Verdict.CLOSE if victim is self._node else Verdict.PASS)
            returns = (
                self._fault.random.random() < _RETURN_CHANCE and self._stage.abilities.keeps_data and not hides_writes
            )
            if is_replaced := bool(replicas) and self._stage.abilities.replaces_primaries and not returns:
                self._await_successor(replicas)
        self._last(_LENGTHS[:3] if is_replaced else _LENGTHS, () if is_replaced else replicas)
        # Clients can reach the node before restart() returns.
        event = self._stage.note("repair", f"{victim.name} started again")
        self._group.restart(victim.address.port)
        is_empty = not (
            victim.is_sentinel or self._stage.abilities.keeps_data or is_replaced or role_of(victim) == "replica"
        )
        if is_empty:
            event.text += ", without its data"
            self._stage.expiries.forget_all()

    def _pause(self) -> None:
        victim = self._victim()
        replicas = self._replicas_of(victim)
        self._group.pause(victim.address.port)
        self._note_hit(victim, "was paused")
        self._stage.note_role(victim, "paused")
        if self._fault.moment is not Moment.RAN or victim is not self._node:
            self._release(Verdict.PASS)
        self._last(_LENGTHS, replicas)
        self._stage.note("repair", f"{victim.name} continued")
        self._group.resume(victim.address.port)

    def _partition(self) -> None:
        victim = self._victim()
        replicas = self._replicas_of(victim)
        self._group.partition(victim.address.port)
        self._stage.note("fault", f"{victim.name} was cut off from the other servers, but not from clients")
        self._release(Verdict.PASS)
        self._last(_LENGTHS, replicas)
        self._group.heal()
        self._stage.note("repair", f"{victim.name} reached the other servers again")

    def _lag(self) -> None:
        replicas = [self._node] if role_of(self._node) == "replica" else self._replicas_of(self._node)
        if replicas:
            with self._lagging(replicas):
                self._stage.note("fault", f"writes stopped reaching {_names(replicas)}")
                self._release(Verdict.PASS)
                self._last(_LENGTHS)
                self._stage.note("repair", f"writes reached {_names(replicas)} again")

    def _failover(self) -> None:
        is_cluster = self._stage.shape.is_cluster
        if (key := self._first_key() if is_cluster else b"") is None:
            return
        self._stage.note("fault", f"an operator began a failover in the shard of {self._node.name}")
        self._release(Verdict.PASS)
        if is_cluster:
            cast(ClusterGroup, self._group).failover(key)
        else:
            cast(SentinelGroup, self._group).failover()

    def _slot_move(self) -> None:
        if (key := self._first_key()) is None:
            return
        cluster = cast(ClusterGroup, self._group)
        source = cluster.primary_of(key)
        target = self._fault.random.choice(
            [each for each in cluster.nodes if each.role == "primary" and each != source]
        )
        text = f"the slot of {command_text([[key]])}"
        with cluster.slot_half_moved(key, target):
            self._stage.note("fault", f"{text} began to move from {source.name} to {target.name}, with this key first")
            self._release(Verdict.PASS)
            self._last(_LENGTHS[:3])
        self._stage.note("repair", f"{text} belonged to {target.name}")

    def _victim(self) -> Server:
        random = self._fault.random
        return random.choice(self._group.servers) if random.random() < _ELSEWHERE_CHANCE else self._node

    def _note_hit(self, victim: Server, deed: str) -> None:
        """Also say how far the command has come, if it was for this server."""
        words = self._request.words
        texts = {Moment.SENT: f", before {words} arrived", Moment.RAN: f", before it had sent its reply to {words}"}
        when = texts.get(self._fault.moment, "") if victim is self._node else ""
        self._stage.note("fault", f"{victim.name} {deed}{when}", self._request.client if when else "")

    def _replicas_of(self, server: Server) -> list[Server]:
        node = server.replication()
        replicas = node.numbered("slave").values() if node.is_primary else ()
        ports = {int(replica["port"]) for replica in replicas if replica["state"] == "online"}
        return [each for each in self._group.servers if each.address.port in ports]

    def _first_key(self) -> bytes | None:
        return next(self._keys(self._exchange), None)

    def _lagging(self, replicas: Sequence[Server]) -> contextlib.AbstractContextManager[None]:
        return self._group.replicas_lagging(None, [each.address.port for each in replicas])

    def _await_successor(self, replicas: Sequence[Server]) -> None:
        """Wait until one of the replicas is the primary, also for those whom clients ask."""
        ports = {each.address.port for each in replicas}
        for _ in self._polls(_FAILOVER_MAX * max(self._down_after_s, 1)):
            if any(role_of(each) == "primary" for each in replicas):
                self._stage.note_promotions()
                if any(node.port in ports and node.role == "primary" for node in self._group.nodes):
                    return
        raise LocalServerError(f"no failover has made {_names(replicas, 'or')} a primary")

    def _last(self, lengths: Sequence[float], successors: Sequence[Server] = ()) -> None:
        """Wait for one of these lengths, or until the block ends. Meanwhile one of `successors` may be promoted."""
        failed_s = self._stage.now_s() + self._down_after_s
        for _ in self._polls(self._fault.random.choice(lengths) * self._down_after_s):
            if self._stage.now_s() >= failed_s and any(role_of(each) == "primary" for each in successors):
                self._stage.note_promotions()
                successors = ()
            if self._stage.is_ending:
                return


def _names(servers: Sequence[Server], word: str = "and") -> str:
    return f" {word} ".join(each.name for each in servers)


class WorkerAction(Action):
    """The faults of workers. Each hits the worker that has sent the command."""

    @property
    def _worker(self) -> Worker:
        assert self._request.worker is not None
        return self._request.worker

    @property
    def _name(self) -> str:
        return self._stage.story.name_of(self._worker, name_text(self._worker.name))

    @property
    def _is_running(self) -> bool:
        return not self._request.is_sender_killed and self._worker.state == "running"

    def _methods(self) -> dict[Kind, Callable[[], None]]:
        return {
            Kind.WORKER_CRASH: self._worker_crash,
            Kind.WORKER_PAUSE: self._worker_pause,
            Kind.WORKER_CLOCK: self._worker_clock,
        }

    def _worker_crash(self) -> None:
        if not self._is_running:
            return
        worker, starts = self._worker, self._worker.starts
        worker.kill()
        self._stage.note("fault", f"{self._name} crashed{self._when()}")
        self._request.is_told = True
        self._release(Verdict.CLOSE)
        self._sleep(self._fault.random.choice(_DOWN_S))
        if (worker.state, worker.starts) == ("dead", starts):
            worker.restart()
            self._stage.note("repair", f"{self._name} started again")

    def _worker_pause(self) -> None:
        if not self._is_running:
            return
        self._worker.pause()
        try:
            self._stage.note("fault", f"{self._name} was paused{self._when()}")
            if self._fault.moment is not Moment.SENT:
                self._release(Verdict.PASS)
            began_s = self._stage.now_s()
            pause_s = self._pause_s()
            self._stage.paused_s += pause_s
            self._sleep(pause_s)
        finally:
            if is_alive := not self._request.is_sender_killed:
                self._worker.resume()
        if is_alive:
            self._stage.note("repair", f"{self._name} continued after {self._stage.now_s() - began_s:.1f} s")
        self._request.is_told = not is_alive
        self._release(Verdict.PASS if is_alive else Verdict.CLOSE)

    def _worker_clock(self) -> None:
        random = self._fault.random
        offset_s = random.choice(_CLOCK_OFFSETS_S) * random.choice((-1, 1))
        self._stage.clocks_s.setdefault(self._worker, self._worker.clock_s)
        self._worker.set_clock(offset_s)
        side = "ahead" if offset_s > 0 else "behind"
        self._stage.note("fault", f"the clock of {self._name} jumped, and was {abs(offset_s)} s {side}")

    def _when(self) -> str:
        words, place = self._request.words, self._request.sender.place
        texts = {Moment.SENT: f" before it sent {words}", Moment.RAN: f" before it had read the reply to {words}"}
        text = texts.get(self._fault.moment, "")
        return f"{text}  ({place})" if text and place else text

    def _pause_s(self) -> float:
        random = self._fault.random
        if self._stage.paused_s > _LONG_PAUSES_MAX_S:
            return random.choice(_PAUSES_S[:2])
        if random.random() < _LEASE_CHANCE and (leases_ms := self._leases_ms()):
            return random.choice(leases_ms) / MS_PER_S + random.choice(_BEYOND_LEASE_S)
        return random.choice(_PAUSES_S)

    def _leases_ms(self) -> list[int]:
        ttls_ms: dict[tuple[int, bytes], int] = {}
        for exchange in list(self._stage.recent[self._worker]):
            if self._stage.server(exchange.port).state == "running":
                with contextlib.suppress(OSError, ErrorReply):
                    for key in self._keys(exchange):
                        if (exchange.database, key) not in ttls_ms:
                            [ttls_ms[exchange.database, key]] = self._call_all(exchange, (b"PTTL", key))
        return [ttl_ms for ttl_ms in ttls_ms.values() if 0 < ttl_ms <= _LEASE_MAX_MS]


class DataAction(Action):
    """The faults of data: a key of the command is evicted, or expires. If no key can, nothing happens."""

    def _methods(self) -> dict[Kind, Callable[[], None]]:
        return {Kind.EVICTION: self._eviction, Kind.EXPIRY: self._expiry}

    def _eviction(self) -> None:
        # A replica refuses the deletion, and so does a node that has just lost the slot.
        with contextlib.suppress(OSError, ErrorReply):
            if (policy := self._eviction_policy()) == _NO_EVICTION:
                return
            lowest_ms = 0 if policy.startswith(b"volatile") else _PERSISTENT
            if keys := [key for key, ttl_ms in self._ttls_ms().items() if ttl_ms >= lowest_ms]:
                key = self._fault.random.choice(keys)

                def tell(has_deleted: bool) -> None:
                    if has_deleted:
                        self._note_removal(key)
                        self._stage.note("fault", f"{self._node.name} evicted the key {self._key_text(key)}")

                with self._told_when_run((b"DEL", key), tell) as tell_otherwise:
                    tell_otherwise(bool(self._call_all(self._exchange, (b"DEL", key))[0]))

    def _eviction_policy(self) -> bytes:
        """Return the policy by which the node could evict. If the test has chosen none, any key can go."""
        names, chosen = ("maxmemory", "maxmemory-policy"), self._stage.chosen_settings
        limit, policy = (bytes(each[1]) for each in self._node.call_all(*(("CONFIG", "GET", name) for name in names)))
        if limit == b"0" and "maxmemory" in chosen:
            return _NO_EVICTION
        is_open = (limit, policy) == (b"0", _NO_EVICTION) and "maxmemory-policy" not in chosen
        return b"allkeys-random" if is_open else policy

    def _note_removal(self, key: bytes) -> None:
        self._stage.story.removed_keys[self._fault.kind.value] += 1
        self._stage.expiries.forget(self._exchange.database, key)

    def _expiry(self) -> None:
        ttls_ms = {}
        with contextlib.suppress(OSError, ErrorReply):
            ttls_ms = {key: ttl_ms for key, ttl_ms in self._ttls_ms().items() if 0 <= ttl_ms <= _JUMP_MAX_MS}
        if not ttls_ms or not self._group.is_whole:
            return
        key = self._fault.random.choice(list(ttls_ms))
        jump_s = (ttls_ms[key] + 1) / MS_PER_S

        def tell(_: bool) -> None:
            self._note_removal(key)
            jump = f"the time of day jumped {jump_s:.3f} s ahead"
            self._stage.note("fault", f"{jump}, past the expiry of {self._key_text(key)}")
            if self._stage.insight is not None:
                self._stage.insight.move_time_of_day(jump_s)

        with self._told_when_run((b"CONFIG", b"SET", b"test-clock-offset-ms"), tell) as tell_otherwise:
            self._group.advance_time(jump_s)
            tell_otherwise(True)

    def _key_text(self, key: bytes) -> str:
        return command_text([[key]]) + database_text(self._exchange.database)

    def _ttls_ms(self) -> dict[bytes, int]:
        keys = list(dict.fromkeys(self._keys(self._exchange)))[:_KEYS_MAX]
        return (
            dict(zip(keys, self._call_all(self._exchange, *((b"PTTL", key) for key in keys)), strict=True))
            if keys
            else {}
        )

    @contextlib.contextmanager
    def _told_when_run(
        self, words: tuple[bytes, ...], tell: Callable[[bool], None]
    ) -> Iterator[Callable[[bool], None]]:
        """Call `tell` when a simulated node runs a request. Yield a function that calls it if that has not happened."""
        expected, name = self._stage.expected, (self._exchange.port, words)

        def tell_otherwise(has_changed: bool) -> None:
            if expected.pop(name, None) is not None:
                tell(has_changed)

        expected[name] = tell
        try:
            yield tell_otherwise
        finally:
            expected.pop(name, None)
