"""What happens to bytes between simulated machines.

As with TCP, the bytes of a connection arrive in order, in pieces of any size. A cut loses none of them: they wait, and
arrive some time after it has ended, also if the sender has closed the connection long ago. Only a reset discards them.
A machine without power is silent.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterable
from enum import Enum, auto
from random import Random
from typing import Final

from trivet_deploy.servers.simulated_host.scheduler import Scheduler
from trivet_wire.units import US_PER_MS

# TCP repeats lost data after a time that doubles with each try.
_REPEAT_MAX_US: Final = 2_000_000
# On a slow network, bulk data arrive in parts of this size. Anything shorter is as quick as ever.
_BULK_BYTES: Final = 8192

Route = tuple[str, str, int]


class Signal(Enum):
    CONNECT = auto()
    # A CONNECT that a filter keeps from the listener. The machine answers it as if the port were closed.
    FILTERED = auto()
    ACCEPT = auto()
    END = auto()
    RESET = auto()


class Network:
    """A piece takes `least_latency_us` and up to `latency_us` more. It is divided with the chance `split_chance`.

    Each byte of bulk data takes `byte_us`, and holds up what follows on its connection.
    """

    def __init__(self, scheduler: Scheduler, random: Random) -> None:
        self.scheduler = scheduler
        self.random = random
        self.least_latency_us = 100
        self.latency_us = 500
        self.split_chance = 0.0
        self.byte_us = 0.0
        # When each address has received the bulk data that are under way.
        self.arrivals_us: dict[str, int] = {}
        # The addresses of the machines that have power.
        self._powered: set[str] = set()
        self._cuts: Counter[tuple[str, str]] = Counter()
        # The connections that a firewall drops: the addresses of the client and of the server, and the server's port.
        self._blocks: list[frozenset[Route]] = []
        # The same for the new connections that a firewall refuses.
        self._filters: list[frozenset[Route]] = []
        # What each piece to or from an address takes in addition.
        self.delays_us: dict[str, int] = {}
        self._stalled: dict[Pipe, int] = {}
        # By this time, all that the ended cuts have held up has arrived.
        self.repeats_until_us = 0

    def is_open(self, source: str, target: str) -> bool:
        return target in self._powered and (source, target) not in self._cuts

    def lets_pass(self, pipe: "Pipe") -> bool:
        is_blocked = self._blocks and any(pipe.route in routes for routes in self._blocks)
        return not is_blocked and self.is_open(pipe.source, pipe.target)

    def is_blocked(self, client: str, server: str, port: int) -> bool:
        return any((client, server, port) in routes for routes in self._blocks)

    def is_filtered(self, route: Route | None) -> bool:
        return any(route in routes for routes in self._filters)

    def is_impaired(self, address: str) -> bool:
        """Return whether a cut, a firewall or a delay concerns an address, or bulk data are on their slow way to it."""
        if self.arrivals_us.get(address, 0) > self.scheduler.now_us:
            return True
        is_blocked = any(address in route for routes in self._blocks + self._filters for route in routes)
        return is_blocked or address in self.delays_us or any(address in pair for pair in self._cuts)

    def set_power(self, address: str, is_on: bool) -> None:
        if is_on:
            self._powered.add(address)
            self._repeat()
        else:
            self._powered.discard(address)

    def cut(self, pairs: Iterable[tuple[str, str]]) -> Callable[[], None]:
        """Let nothing pass from the first to the second address of each pair. Return a function that ends this cut."""
        own = Counter(pair for pair in pairs if pair[0] != pair[1])
        cuts = self._cuts
        cuts += own

        def end() -> None:
            if cuts is self._cuts:
                self._cuts -= own
                own.clear()
                self._repeat()

        return end

    def block(self, pairs: Iterable[tuple[str, str]], port: int) -> Callable[[], None]:
        """Stall the connections from the first address of each pair to a port of the second. Return what ends that."""
        own = frozenset((client, server, port) for client, server in pairs)
        self._blocks.append(own)

        def end() -> None:
            self._blocks = [each for each in self._blocks if each is not own]
            self._repeat()

        return end

    def refuse(self, pairs: Iterable[tuple[str, str]], port: int) -> Callable[[], None]:
        """Refuse new connections from the first address of each pair to a port of the second. Return what ends that."""
        own = frozenset((client, server, port) for client, server in pairs)
        self._filters.append(own)

        def end() -> None:
            self._filters = [each for each in self._filters if each is not own]

        return end

    def delay(self, address: str, delay_ms: float) -> Callable[[], object]:
        """Let each piece to and from an address take longer. Return a function that ends this."""
        self.delays_us[address] = int(delay_ms * US_PER_MS)
        return lambda: self.delays_us.pop(address, None)

    def heal(self) -> None:
        """End all cuts, blocks, filters and delays."""
        self._cuts, self._blocks, self._filters, self.delays_us = Counter(), [], [], {}
        self.byte_us = 0
        self._repeat()

    def stall(self, pipe: "Pipe") -> None:
        self._stalled[pipe] = self.scheduler.now_us

    def _repeat(self) -> None:
        for pipe, since_us in list(self._stalled.items()):
            if self.lets_pass(pipe):
                del self._stalled[pipe]
                longest_us = min(self.scheduler.now_us - since_us, _REPEAT_MAX_US)
                delay_us = int(longest_us * self.random.random() ** 3)
                self.repeats_until_us = max(self.repeats_until_us, self.scheduler.now_us + delay_us)
                self.scheduler.call_later(delay_us, pipe.deliver)


class Pipe:
    """One direction of a connection. `receive` gets what arrives. Both directions have the same `route`."""

    def __init__(self, network: Network, source: str, target: str, receive: Callable[[bytes | Signal], None]) -> None:
        self.source = source
        self.target = target
        self.route: Route | None = None
        self.size_bytes = 0
        # All that was ever sent.
        self.total_bytes = 0
        self._network = network
        self.receive = receive
        # Each piece with the earliest time of its arrival.
        self._pieces: deque[tuple[int, bytes | Signal]] = deque()
        self._is_moving = False
        self._bulk_until_us = 0

    def send(self, piece: bytes | Signal) -> None:
        network = self._network
        if isinstance(piece, bytes):
            self.size_bytes += len(piece)
            self.total_bytes += len(piece)
            if network.byte_us and len(piece) >= _BULK_BYTES:
                self._add_slowly(piece)
                return
            if network.split_chance and len(piece) > 1 and network.random.random() < network.split_chance:
                middle = network.random.randrange(1, len(piece))
                self._add(piece[:middle])
                piece = piece[middle:]
        self._add(piece)

    def _add_slowly(self, data: bytes) -> None:
        network = self._network
        now_us = network.scheduler.now_us
        for start in range(0, len(data), _BULK_BYTES):
            part = data[start : start + _BULK_BYTES]
            self._bulk_until_us = max(self._bulk_until_us, now_us) + int(len(part) * network.byte_us)
            self._add(part, self._bulk_until_us - now_us)
        network.arrivals_us[self.target] = max(network.arrivals_us.get(self.target, 0), self._bulk_until_us)

    def _add(self, piece: bytes | Signal, delay_us: int = 0) -> None:
        network = self._network
        delay_us += network.least_latency_us + int(network.random.random() * network.latency_us)
        if network.delays_us:
            delay_us += network.delays_us.get(self.source, 0) + network.delays_us.get(self.target, 0)
        self._pieces.append((network.scheduler.now_us + delay_us, piece))
        if not self._is_moving:
            self._is_moving = True
            network.scheduler.call_later(delay_us, self.deliver)

    def deliver(self) -> None:
        network, pieces = self._network, self._pieces
        if pieces and not network.lets_pass(self):
            network.stall(self)
            return
        while pieces and pieces[0][0] <= network.scheduler.now_us:
            _, piece = pieces.popleft()
            if isinstance(piece, bytes):
                self.size_bytes -= len(piece)
            elif piece is Signal.CONNECT and network.is_filtered(self.route):
                piece = Signal.FILTERED
            self.receive(piece)
        self._is_moving = len(pieces) != 0
        if pieces:
            network.scheduler.call_later(pieces[0][0] - network.scheduler.now_us, self.deliver)

    def break_off(self) -> None:
        """Lose what is under way, from a random byte on."""
        network = self._network
        data = b"".join(piece for _, piece in self._pieces if isinstance(piece, bytes))
        kept = data[: network.random.randint(0, len(data))] if network.lets_pass(self) else b""
        self.clear()
        if kept:
            self.send(kept)

    def clear(self) -> None:
        self._pieces.clear()
        self.size_bytes = self._bulk_until_us = 0
