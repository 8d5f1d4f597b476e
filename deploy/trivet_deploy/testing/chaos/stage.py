"""What the parts of one block share: the servers, the workers, the time and the story."""

import bisect
import contextlib
from collections import Counter, deque
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final, Protocol

import attrs

from trivet_deploy.faults.exchanges import Exchange
from trivet_deploy.faults.insight import ExpiryTimes, Insight
from trivet_deploy.faults.rules import LinkFaults
from trivet_deploy.model.settings import Shape
from trivet_deploy.servers.backends.backend import Backend
from trivet_deploy.testing.chaos.draw import Abilities, Kind
from trivet_deploy.testing.chaos.story import Attempt, Event, RoleSeen, Story
from trivet_deploy.testing.chaos.words import command_text, database_text
from trivet_deploy.testing.environment import Environment
from trivet_deploy.testing.servers import Node, Server
from trivet_deploy.testing.workers import Worker
from trivet_wire.connection import ErrorReply
from trivet_wire.units import MS_PER_S

# If the time of day and the story's time have drifted further apart, the time of day has jumped.
_DRIFT_MAX_S: Final = 0.005
_REPEATS_MIN: Final = 100
_DURATION_MIN_S: Final = 20
_LOST_WRITES_NAMED: Final = 3


@attrs.frozen
class _Expiry:
    """`time_s` is `at_ms` in the story's time. `attempt` is the first command after which the key had this expiry."""

    at_ms: int
    time_s: float
    attempt: Attempt


class Expiries:
    """Tells when a key, such as a lock, has expired. The story has only those keys that a later command uses again."""

    def __init__(self, story: Story) -> None:
        self._story = story
        # By database and key.
        self._known: dict[tuple[int, bytes], _Expiry] = {}

    def note(self, attempt: Attempt, database: int, times: ExpiryTimes) -> None:
        """A primary has just run the last attempt of the story, whose keys now have these `times`."""
        for key, at_ms in times.at_ms.items():
            known = self._known.pop((database, key), None)
            if known is not None and known.at_ms < times.now_ms and not known.attempt.is_lost:
                self._tell(command_text([[key]]) + database_text(database), known, attempt, times.now_ms)
            if at_ms is not None and at_ms >= times.now_ms:
                new = _Expiry(at_ms, attempt.time_s + (at_ms - times.now_ms) / MS_PER_S, attempt)
                self._known[database, key] = known if known is not None and known.at_ms == at_ms else new

    def forget(self, database: int, key: bytes) -> None:
        """A fault has removed the key, and the story says so."""
        self._known.pop((database, key), None)

    def forget_all(self) -> None:
        self._known.clear()

    def _tell(self, key_text: str, known: _Expiry, later: Attempt, now_ms: int) -> None:
        time_s = later.time_s - (now_ms - known.at_ms) / MS_PER_S
        is_exact = abs(time_s - known.time_s) < _DRIFT_MAX_S
        time_s = min(known.time_s, later.time_s) if is_exact else later.time_s
        text = f"the key {key_text} {'expired' if is_exact else 'had expired'}"
        entries = self._story.entries
        place = bisect.bisect(entries, time_s, hi=len(entries) - 1, key=lambda entry: entry.time_s)
        entries.insert(place, Event(time_s, "nodes", text, is_routine=True))


class Polls:
    """Recognizes a client that polls in vain, for example for a lock that nobody will release.

    Such a client would get hundreds of faults before the simulation reaches its time limit. They would take minutes of
    real time, and hide the one fault that has caused the wait.
    """

    def __init__(self) -> None:
        # For each command since the last write: when it first ran, and how often.
        self._seen: dict[object, tuple[float, int]] = {}

    def note(self, command: object, now_s: float, *, is_write: bool) -> None:
        """A simulated node has run a command."""
        if is_write:
            self._seen.clear()
        else:
            first_s, count = self._seen.get(command, (now_s, 0))
            self._seen[command] = first_s, count + 1

    def is_in_vain(self, command: object, now_s: float) -> bool:
        first_s, count = self._seen.get(command, (now_s, 0))
        return count >= _REPEATS_MIN and now_s - first_s >= _DURATION_MIN_S


class Group(Protocol):
    """What chaos() uses of a `BreakableGroup`."""

    backend: Backend
    environment: Environment
    seed: int | None

    @property
    def servers(self) -> Sequence[Server]: ...
    @property
    def nodes(self) -> list[Node]: ...
    @property
    def is_whole(self) -> bool: ...
    def kill(self, node: int, /) -> None: ...
    def restart(self, node: int, /) -> None: ...
    def pause(self, node: int, /) -> None: ...
    def resume(self, node: int, /) -> None: ...
    def partition(self, node: int, /) -> None: ...
    def heal(self) -> None: ...
    def replicas_lagging(self, delay_ms: None, nodes: Iterable[int], /) -> contextlib.AbstractContextManager[None]: ...
    def advance_time(self, seconds: float, /) -> None: ...
    def wait_healthy(self) -> None: ...
    def restore(self) -> None: ...


class ClusterGroup(Group, Protocol):
    def primary_of(self, key: bytes, /) -> Node: ...
    def failover(self, key: bytes, /) -> object: ...
    def slot_half_moved(self, key: bytes, to: Node, /) -> contextlib.AbstractContextManager[object]: ...


class SentinelGroup(Group, Protocol):
    def failover(self) -> object: ...


@attrs.frozen
class Setting:
    """Where a block takes place. Only a simulation has `insight` and `workers`. More workers can start in the block."""

    group: Group
    shape: Shape
    links: LinkFaults
    insight: Insight | None
    workers: Sequence[Worker]
    # The names of the settings that the test has given to the nodes.
    chosen_settings: Collection[str]


@attrs.frozen
class Write:
    """A write that a failover can still lose."""

    attempt: Attempt
    port: int
    position: tuple[bytes, int]


class Stage:
    """Once the block `is_ending`, its faults end as soon as they can."""

    def __init__(self, setting: Setting, abilities: Abilities, story: Story) -> None:
        self.group, self.shape, self.insight = setting.group, setting.shape, setting.insight
        self.abilities = abilities
        self.chosen_settings = setting.chosen_settings
        self.expiries = Expiries(story)
        self.polls = Polls()
        self.story = story
        self.is_ending = False
        self.writes: list[Write] = []
        # Faults send requests, too. These functions are called when the node with a port runs one that begins so.
        self.expected: dict[tuple[int, tuple[bytes, ...]], Callable[[bool], None]] = {}
        # For each worker: its last commands, how many faults of each kind it has had, and its clock before the block.
        self.recent: dict[Worker, deque[Exchange]] = {}
        self.suffered: Counter[tuple[Worker, Kind]] = Counter()
        self.clocks_s: dict[Worker, float] = {}
        self.paused_s = 0.0
        self._roles = {each.server: each.role for each in story.roles}

    def now_s(self) -> float:
        return round(self.group.environment.monotonic_s() - (self.story.began_s or 0), 6)

    def server(self, port: int) -> Server:
        return next(each for each in self.group.servers if each.address.port == port)

    def note(self, kind: str, text: str, client: str = "") -> Event:
        self.story.entries.append(event := Event(self.now_s(), kind, text, client))
        return event

    def note_role(self, server: Server, role: str) -> None:
        before, self._roles[server.name] = self._roles.get(server.name), role
        if role != before:
            self.story.roles.append(RoleSeen(self.now_s(), server.name, role))

    def note_primary(self, server: Server) -> None:
        """Tell of a promotion, unless the story has it."""
        if self._roles.get(server.name) == "replica":
            self.note_role(server, "primary")
            self.note("nodes", f"{server.name} had become a primary")

    def note_roles(self, *, tells_promotions: bool = False) -> None:
        """Ask the running nodes for their roles."""
        for server in self.group.servers:
            role = "sentinel" if server.is_sentinel else role_of(server)
            if role and server.state == "running":
                if role == "primary" and tells_promotions:
                    self.note_primary(server)
                self.note_role(server, role)

    def note_promotions(self) -> None:
        self.note_roles(tells_promotions=True)

    def note_lost_writes(self) -> None:
        if (insight := self.insight) is None:
            return
        lost = [write for write in self.writes if insight.is_lost(write.port, write.position)]
        for write in lost:
            write.attempt.is_lost = True
        self.writes = [write for write in self.writes if not write.attempt.is_lost]
        for node in dict.fromkeys(write.attempt.node for write in lost):
            words = [write.attempt.words for write in lost if write.attempt.node == node]
            count = "1 write" if len(words) == 1 else f"{len(words)} writes"
            more = [f"and {len(words) - _LOST_WRITES_NAMED} more"] if len(words) > _LOST_WRITES_NAMED else []
            self.note("fault", f"the failover lost {count} of {node}: {', '.join(words[:_LOST_WRITES_NAMED] + more)}")


def role_of(server: Server) -> str | None:
    """Return `primary` or `replica`, or None if the node does not answer."""
    with contextlib.suppress(OSError, ErrorReply):
        if server.state == "running":
            return "primary" if server.replication().is_primary else "replica"
    return None
