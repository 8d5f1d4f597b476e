"""The faults of links: the rules for connections, and the interface of whatever carries them out."""

import math
import secrets
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from typing import Literal

import attrs

from trivet_deploy.faults.exchanges import Exchange, Observer, Verdict
from trivet_deploy.network import LOOPBACK
from trivet_wire.units import MS_PER_S

# The end of a link that means all clients. The other ends are the ports of servers.
CLIENTS = 0
# Where servers listen behind the relay on a system whose only loopback address for IPv4 is 127.0.0.1.
SHARED_HOST = "::1"
ENDPOINT_FAILURES = ("resets", "refuses", "silent", "read-only")
# Delays in ms by sender and receiver. None: nothing arrives.
Delays = Mapping[tuple[int, int], int | None]


@attrs.frozen
class Upstream:
    """A server that listens at `host`. `pid` is None before its first start."""

    port: int
    host: str
    has_bus: bool
    pid: int | None = None


@attrs.frozen
class Rule:
    """A fault of the servers with these `ports`.

    delay       data from and to clients take `delay_ms`. None: they wait until the rule ends
    lag         the same for what these replicas receive from their primaries
    cut         the connections of clients are reset
    refuse      clients get `error` for `commands`, which do not run
    read-only   clients get READONLY instead of NOREPLICAS
    lose        `commands` run, and the connection closes instead of the reply, so many `times`
    endpoint    the endpoint fails as `error` says, one of ENDPOINT_FAILURES. With "read-only", it leads to this server
    left        connections of the endpoint stay on this server, although it is no longer the primary. Silent ones stay
                silent

    Commands are in lower case. A subcommand is written as `config|get`.
    """

    kind: Literal["delay", "lag", "cut", "refuse", "read-only", "lose", "endpoint", "left"]
    ports: Sequence[int]
    delay_ms: int | None = None
    commands: Sequence[str] = ()
    error: str = ""
    times: int = 1
    id: str = attrs.field(factory=lambda: secrets.token_hex(8))

    def matches(self, request: Sequence[bytes]) -> bool:
        names = (request[0], b"|".join(request[:2]))
        return any(name.lower().decode("latin-1") in self.commands for name in names)


class LinkFaults(ABC):
    """Stands between the servers of a group, and before them. A change is in effect when its method returns."""

    observer: Observer | None = None

    @property
    @abstractmethod
    def rules(self) -> list[Rule]: ...

    @abstractmethod
    def set_delays(self, delays: Delays) -> None: ...

    @abstractmethod
    def add(self, rule: Rule) -> None: ...

    @abstractmethod
    def remove(self, rules: Iterable[Rule]) -> int:
        """End rules. Return how many replies were lost because of them."""

    def observe(self, observer: Observer | None) -> None:
        """Show the commands of all clients to an observer, or no longer."""
        self.observer = observer

    @abstractmethod
    def release(self, exchange: Exchange, verdict: Verdict) -> None:
        """Give the verdict on a request or a reply that the observer has held."""

    # Only a relay in another process needs the remaining methods.

    def direct_host(self, port: int) -> str:
        """Return the address at which the server with this port listens."""
        return LOOPBACK

    def adapted(self, config: str, port: int, is_sentinel: bool) -> str:
        """Return the configuration with which a server must start."""
        return config

    def expect(self, ports: Mapping[int, bool]) -> None:  # noqa: B027
        """Listen for servers that are about to start. `ports` says whether each one has a bus."""

    def follow(self, pids: Mapping[int, int]) -> None:  # noqa: B027
        """Name the processes of servers, by port. The ports of those that have ended are closed."""

    def close(self) -> None:  # noqa: B027
        pass


def rules_of_clients(rules: Sequence[Rule], port: int) -> list[Rule]:
    """Return the rules for the connections of clients to a server."""
    return [rule for rule in rules if port in rule.ports]


def link_delays_s(delays: Delays, rules: Sequence[Rule], sender: int, receiver: int) -> tuple[float, float]:
    """Return the delays of a connection that `sender` has opened: towards the receiver, and back."""
    of_client = rules_of_clients(rules, receiver) if sender == CLIENTS else ()
    both_s = sum(_seconds(rule.delay_ms) for rule in of_client if rule.kind == "delay")
    lag_s = sum(_seconds(rule.delay_ms) for rule in rules if rule.kind == "lag" and sender in rule.ports)
    there_s, back_s = _seconds(delays.get((sender, receiver), 0)), _seconds(delays.get((receiver, sender), 0))
    return both_s + there_s, both_s + lag_s + back_s


def _seconds(delay_ms: int | None) -> float:
    return math.inf if delay_ms is None else delay_ms / MS_PER_S
