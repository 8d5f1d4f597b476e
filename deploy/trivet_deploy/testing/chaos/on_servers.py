"""What each kind of fault does to the servers and their connections.

The servers survive these faults, because each one waits until they are healthy again, and only then the next may begin.
Without an append-only file, a killed primary always stays down until a replica has replaced it: if it came back sooner,
it would serve nothing, and its replicas would copy that.
"""

import contextlib
from collections.abc import Sequence
from typing import Final, cast

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.exchanges import Verdict
from trivet_deploy.testing.chaos.action import Action
from trivet_deploy.testing.chaos.draw import Kind, Moment
from trivet_deploy.testing.chaos.stage import Cluster, Sentinels, role_of
from trivet_deploy.testing.chaos.words import command_text
from trivet_deploy.testing.servers import Server
from trivet_wire.units import MS_PER_S

# These are multiples of the time after which a node counts as failed.
_LENGTHS: Final = (0.05, 0.3, 0.7, 1.5, 2.5, 4)
_GAPS: Final = (0, 0, 0.002, 0.02, 0.2)
_UNREPLICATED: Final = (0.002, 0.005, 0.02, 0.1)
_FAILOVER_MAX: Final = 30
# So often a kill, a pause or a partition hits any server, and not the one that has the command.
_ELSEWHERE_CHANCE: Final = 0.15
# So often a killed primary that keeps its data starts again without waiting for a failover.
_RETURN_CHANCE: Final = 0.2


class ServerAction(Action):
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
            cast(Cluster, self._group).failover(key)
        else:
            cast(Sentinels, self._group).failover()

    def _slot_move(self) -> None:
        if (key := self._first_key()) is None:
            return
        cluster = cast(Cluster, self._group)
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
        role = server.call("ROLE")
        ports = {int(replica[1]) for replica in role[2]} if role[0] == b"master" else set()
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
