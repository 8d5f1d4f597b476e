"""The network of servers inside this process. All have the address 127.0.0.1, and a port names each.

Each direction of a connection ends in a `Gate`, which holds back what a fault delays. As on a real network, a link
that delivers nothing closes no connection.
"""

import itertools
import math
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from trivet_deploy.faults.exchanges import Exchange, Verdict
from trivet_deploy.faults.rules import CLIENTS, Delays, LinkFaults, Rule, link_delays_s, rules_of_clients
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.simulated_host.network import Network, Signal
from trivet_deploy.servers.simulated_host.scheduler import Scheduler, Timer
from trivet_deploy.servers.simulated_host.sockets import Endpoint, Interface, Listener, Socket
from trivet_wire.units import US_PER_S

_FIRST_SOURCE_PORT: Final = 32768
_SOURCE_PORTS: Final = 28000


class Loopback:
    """Knows who listens on each port. `on_listen` is called when a port opens or closes."""

    def __init__(self, network: Network, on_listen: Callable[["LoopbackInterface", int, bool], None]) -> None:
        self.network = network
        self.owners: dict[int, LoopbackInterface] = {}
        self.on_listen = on_listen
        self._connections = itertools.count()

    def source_port(self) -> int:
        return _FIRST_SOURCE_PORT + next(self._connections) % _SOURCE_PORTS


class LoopbackInterface(Interface):
    """`port` is that of its server, or CLIENTS. Without `links`, no fault affects its connections."""

    def __init__(self, loopback: Loopback, port: int = CLIENTS, links: "InProcessLinks | None" = None) -> None:
        super().__init__(loopback.network, {}, LOOPBACK)
        self.port = port
        self.links = links
        self._loopback = loopback

    def listen(self, port: int) -> Listener:
        owner = self._loopback.owners.get(port)
        if owner is not None:
            # This raises the error of a port that is in use.
            return Interface.listen(owner, port)
        self._loopback.on_listen(self, port, True)
        self._loopback.owners[port] = self
        return super().listen(port)

    def stop_listening(self, port: int) -> None:
        super().stop_listening(port)
        del self._loopback.owners[port]
        self._loopback.on_listen(self, port, False)

    def connect(self, peer: Endpoint, source_port: int = 0) -> Socket:
        """A server outside this process cannot be reached: it seems to refuse the connection."""
        far = self._loopback.owners.get(peer[1]) if peer[0] in (LOOPBACK, "localhost") else None
        source = (LOOPBACK, source_port or self._loopback.source_port())
        own = self.connect_to(far or LoopbackInterface(self._loopback), source, (LOOPBACK, peer[1]))
        if far is not None and far.links is not None and self.links is not None:
            far.links.add_gates(own, self.port, far.port, is_bus=peer[1] != far.port)
        return own


class Gate:
    """Passes on what a socket sends, `delay_s()` after its arrival. While something waits, it is in `holding`."""

    def __init__(
        self, sender: Socket, scheduler: Scheduler, delay_s: Callable[[], float], holding: dict["Gate", None]
    ) -> None:
        self._sender = sender
        self._receive, sender.output.receive = sender.output.receive, self._arrive
        self._scheduler = scheduler
        self._delay_s = delay_s
        self._holding = holding
        self._waiting: deque[tuple[int, bytes | Signal]] = deque()
        self._timer: Timer | None = None

    def _arrive(self, piece: bytes | Signal) -> None:
        delay_s = self._delay_s()
        if not self._waiting and not delay_s:
            self._receive(piece)
            return
        # A slow link does not limit the rate. If the sender waited for the receiver, each window would add the delay.
        if delay_s != math.inf:
            self._sender.offer_room()
        self._waiting.append((self._scheduler.now_us, piece))
        if len(self._waiting) == 1:
            self._holding[self] = None
            self.deliver()

    def is_due(self) -> bool:
        return self._timer is not None and self._timer.action is not None

    def deliver(self) -> None:
        """Pass on what is due. Call this after a change of the delay."""
        if self._timer is not None:
            self._timer.cancel()
        delay_us = self._delay_s() * US_PER_S
        while self._waiting and delay_us != math.inf:
            if (left_us := int(self._waiting[0][0] + delay_us) - self._scheduler.now_us) > 0:
                self._timer = self._scheduler.call_later(left_us, self.deliver)
                break
            self._receive(self._waiting.popleft()[1])
        if not self._waiting:
            self._holding.pop(self, None)


class InProcessLinks(LinkFaults):
    """The faults of the links of one group. `call` runs a function inside the world.

    The functions in `watchers` are called there after each change.
    """

    def __init__(self, scheduler: Scheduler, call: Callable[[Callable[[], None]], None]) -> None:
        self.watchers: dict[Callable[[], None], None] = {}
        self._scheduler = scheduler
        self._call = call
        self._delays: Delays = {}
        self._rules: list[Rule] = []
        self._lost: dict[str, int] = {}
        self._holding: dict[Gate, None] = {}

    @property
    def rules(self) -> list[Rule]:
        return list(self._rules)

    @property
    def delays(self) -> Delays:
        return dict(self._delays)

    def is_delaying(self) -> bool:
        """Return whether a slow link is about to deliver something."""
        return any(gate.is_due() for gate in self._holding)

    def set_delays(self, delays: Delays) -> None:
        self._delays = delays
        self._call(self._apply)

    def add(self, rule: Rule) -> None:
        self._lost[rule.id] = 0
        self._rules = [*self._rules, rule]
        self._call(self._apply)

    def remove(self, rules: Iterable[Rule]) -> int:
        if not (ids := {rule.id for rule in rules}):
            return 0
        self._rules = [rule for rule in self._rules if rule.id not in ids]
        self._call(self._apply)
        return sum(self._lost.pop(each, 0) for each in ids)

    def release(self, exchange: Exchange, verdict: Verdict) -> None:
        self._call(lambda: exchange.release(verdict))

    # These are for callers inside the world.

    def rules_of_clients(self, port: int) -> list[Rule]:
        return rules_of_clients(self._rules, port)

    def loses(self, rule: Rule, _request: list[bytes]) -> bool:
        """Count a reply that a rule asks for, and return whether it is lost."""
        if self._lost.get(rule.id, rule.times) == rule.times:
            return False
        self._lost[rule.id] += 1
        return True

    def end_all(self) -> None:
        """End all faults, so that the clients learn of the end of the servers."""
        self._delays, self._rules = {}, []
        self._apply()

    def add_gates(self, sock: Socket, sender: int, receiver: int, *, is_bus: bool) -> None:
        """Let faults delay a new connection. `sender` has opened it, and has `sock`."""

        def delay_s(direction: int) -> float:
            if not self._delays and not self._rules:
                return 0
            return link_delays_s(self._delays, () if is_bus else self._rules, sender, receiver)[direction]

        for direction, end in enumerate((sock, sock.other)):
            Gate(end, self._scheduler, partial(delay_s, direction), self._holding)

    def _apply(self) -> None:
        for watcher in list(self.watchers):
            watcher()
        for gate in list(self._holding):
            gate.deliver()
