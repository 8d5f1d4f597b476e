"""The recording of one drill: operations, events and roles, as plain data that JSON can hold.

All times are seconds since the start of the drill, except those in the relay's summaries and in `Wait`.
"""

import json
import math
from collections import Counter, defaultdict
from collections.abc import Sequence
from enum import StrEnum
from typing import Self

import attrs
import msgspec

from trivet_deploy.faults.activities import Activity
from trivet_deploy.faults.traffic import Summary
from trivet_deploy.histories.operations import Kind, Operation

# The value of a key: a string, a list, or None if the key does not exist.
Value = str | list[str] | None


# The group of workers that reach only a primary on the smaller side of a partition. Their names begin with it.
MINORITY = "minority"
# The kinds of events of the drill itself. Other kinds are the events of sentinels, such as `+odown`.
FAULT = "fault"
REPAIR = "repair"
NOTE = "note"
# The error of a probe that has hung begins with this.
NO_RESPONSE = "no response"


@attrs.frozen
class Event:
    """Something that happened. `source` is the process that reported it, or the one with the fault."""

    time_s: float
    source: str
    kind: str
    text: str


class Role(StrEnum):
    """What a process does."""

    PRIMARY = "primary"
    REPLICA = "replica"
    SENTINEL = "sentinel"
    PAUSED = "paused"
    DOWN = "down"


@attrs.frozen
class RoleChange:
    """From `time_s` on, the process has this role. `shard` is an index of `Recording.shards`, or None for sentinels."""

    time_s: float
    process: str
    role: Role
    shard: int | None


@attrs.frozen
class DoublePrimary:
    """From `started_s` to `ended_s`, all these processes took writes for the shard."""

    shard: int
    started_s: float
    ended_s: float
    processes: list[str]


@attrs.frozen
class Line:
    """A line of output. The time is negative if the application was not ready yet."""

    time_s: float
    text: str


@attrs.frozen
class Probe:
    """A request to `url`, as the user has written it. `error` is empty if it succeeded. `status` is 0 without one."""

    started_s: float
    ended_s: float
    error: str = ""
    url: str = ""
    status: int = 0

    @property
    def latency_ms(self) -> float:
        return (self.ended_s - self.started_s) * 1000

    @property
    def has_hung(self) -> bool:
        return self.error.startswith(NO_RESPONSE)


@attrs.define
class CommandRecord:
    """A shell command of the user. `status` and `ended_s` are None while it runs.

    was_stopped     the drill has sent it SIGTERM
    timed_out       it should have ended by itself
    omitted_lines   how many lines from the middle of the output were dropped
    """

    command: str
    status: int | None = None
    ended_s: float | None = None
    was_stopped: bool = False
    timed_out: bool = False
    output: list[Line] = attrs.Factory(list)
    omitted_lines: int = 0


@attrs.define
class Gap:
    """A period in which an activity of the application did not work. Unless it `is_over`, the watch has ended first."""

    activity: str
    started_s: float
    ended_s: float
    is_over: bool = False


@attrs.frozen
class RequestCounts:
    """How many requests of the application have succeeded and failed until this time."""

    time_s: float
    successes: int
    errors: int


@attrs.frozen
class WriteCounts:
    """How often each activity that can write has succeeded until this time, by its text."""

    time_s: float
    writes: dict[str, int]


@attrs.frozen
class Wait:
    """The end of a wait for the application to work again, with the times of the relay.

    began_s       a moment just before the first fault
    since_s       only a request that was sent later shows that the application works
    faulty_ports  the servers that were dead, paused or cut off from clients
    seen_waiting  the activities that were blocked or subscribed at a working server at some time after the fault
    started_s     when the wait began; `successes` has those of each activity until then, by its ID as text
    waiters       the most connections that have blocked or subscribed at once during the wait, by activity
    """

    summary: Summary
    began_s: float
    since_s: float
    faulty_ports: list[int] = attrs.Factory(list)
    timeout_s: float = 0.0
    has_exited: bool = False
    seen_waiting: list[str] = attrs.Factory(list)
    started_s: float = 0.0
    successes: dict[str, int] = attrs.Factory(dict)
    waiters: dict[str, int] = attrs.Factory(dict)


@attrs.define
class TrafficRecord:
    """What the relay has seen of the application.

    shard     the shard that the drill has broken
    expected  the lasting activities that the faults have reached; `spared` are the others
    before    the traffic until the first fault; `final` is that until all servers were back
    wait      the last wait for the application, or None if no fault has struck
    may_end   the patterns of --may-end
    waiters   how many connections usually blocked or subscribed at once before the fault, by activity
    offset_s  the time of the drill minus that of the relay
    tallies   from the start of learning, the first fault, the recovery, and then every few seconds
    has_lost_data  a server has returned without its keys
    is_unmet  the drill has held the outage for slow work, and no request has come
    """

    shard: int = 0
    expected: list[Activity] = attrs.Factory(list)
    spared: list[Activity] = attrs.Factory(list)
    before: Summary = attrs.Factory(Summary)
    wait: Wait | None = None
    final: Summary = attrs.Factory(Summary)
    gaps: list[Gap] = attrs.Factory(list)
    samples: list[RequestCounts] = attrs.Factory(list)
    may_end: list[str] = attrs.Factory(list)
    waiters: dict[str, int] = attrs.Factory(dict)
    offset_s: float = 0.0
    tallies: list[WriteCounts] = attrs.Factory(list)
    has_lost_data: bool = False
    is_unmet: bool = False

    @property
    def watched_s(self) -> float:
        """For how long the application has done its lasting work before the fault."""
        return self.before.time_s - min((each.first_s for each in (*self.expected, *self.spared)), default=0.0)


@attrs.define
class ApplicationRecord:
    """The results of --run, --load, --check and the probes.

    url                  the first one that the probes have asked
    allowed_errors       how many probes may fail, or None for any number
    probes               in the order of their starts
    is_unobserved        the servers had no relay that could show the `traffic`
    has_probe_timed_out  the drill has waited in vain for the probes of the `unrecovered` URLs to succeed
    must_work            the URLs whose probes may never fail
    probe_rate           probes a second, or None if each has waited for the one before
    unsent_probes        how many were left out, because too many others were waiting for their responses
    without_redis        the URLs during most of whose first probes Redis got no request
    """

    run: CommandRecord | None = None
    check: CommandRecord | None = None
    url: str = ""
    allowed_errors: int | None = 0
    probes: list[Probe] = attrs.Factory(list)
    traffic: TrafficRecord | None = None
    is_unobserved: bool = False
    has_probe_timed_out: bool = False
    unrecovered: list[str] = attrs.Factory(list)
    load: CommandRecord | None = None
    must_work: list[str] = attrs.Factory(list)
    probe_rate: float | None = None
    probe_timeout_s: float = 10.0
    unsent_probes: int = 0
    without_redis: list[str] = attrs.Factory(list)

    @property
    def commands(self) -> dict[str, CommandRecord]:
        """Return the commands that have started, by their names in reports."""
        commands = {"application": self.run, "load": self.load, "check": self.check}
        return {name: each for name, each in commands.items() if each is not None}

    @property
    def has_lost_data(self) -> bool:
        return self.traffic is not None and self.traffic.has_lost_data

    def probes_by_url(self) -> dict[str, list[Probe]]:
        by_url: dict[str, list[Probe]] = {}
        for probe in self.probes:
            by_url.setdefault(probe.url or self.url, []).append(probe)
        return by_url


@attrs.define
class Recording:
    """One drill.

    scenario        the name of the scenario
    target          the servers, such as `processes` or `redis`
    seed            the number that repeats all random choices
    shards          the first and last slot of each primary at the start
    ports           the port of each process in the events of sentinels, so that a report can name the process
    ended_s         the time when the workers ended
    final_values    the value of each key after the drill; without the keys that could not be read
    unserved_slots  the slots without a successful write after the drill
    double_writes   the moments when several primaries of a shard took a write
    uses_wait       whether a write counted only when a replica had it
    application     the user's own application, if the drill had one
    uses_sync       whether replication was synchronous
    key_prefix      the beginning of all keys that the drill has written
    has_budget      it is part of the standard drill: a hang fails, and a quick error during the outage does not
    outage_ended_s  when the application could reach working servers again
    """

    scenario: str
    target: str
    seed: int
    shards: list[tuple[int, int]]
    ports: dict[str, int] = attrs.Factory(dict)
    ended_s: float = 0.0
    operations: list[Operation] = attrs.Factory(list)
    events: list[Event] = attrs.Factory(list)
    roles: list[RoleChange] = attrs.Factory(list)
    final_values: dict[str, Value] = attrs.Factory(dict)
    unserved_slots: list[int] = attrs.Factory(list)
    double_writes: list[DoublePrimary] = attrs.Factory(list)
    uses_wait: bool = False
    application: ApplicationRecord | None = None
    uses_sync: bool = False
    key_prefix: str = ""
    has_budget: bool = False
    outage_ended_s: float | None = None

    @property
    def target_text(self) -> str:
        return target_title(self.target) + " with --sync" * self.uses_sync

    @property
    def faults(self) -> list[Event]:
        """Return the faults in order, or without faults the repairs, such as restarts of running processes."""
        events = sorted(self.events, key=lambda event: event.time_s)
        faults = [event for event in events if event.kind == FAULT]
        return faults or [event for event in events if event.kind == REPAIR]

    @property
    def fault_s(self) -> float | None:
        """Return the time of the first fault, or None if there was none."""
        return self.faults[0].time_s if self.faults else None

    @property
    def baseline_s(self) -> float:
        """Return until when no fault has disturbed the application. A lost reply is noted only after it has struck."""
        traffic = self.application.traffic if self.application else None
        learned_s = traffic.before.time_s + traffic.offset_s if traffic and traffic.before.time_s else None
        return min((each for each in (learned_s, self.fault_s) if each is not None), default=math.inf)

    @property
    def repaired_s(self) -> float | None:
        """Return the time of the last repair, or None if there was none."""
        return max((event.time_s for event in self.events if event.kind == REPAIR), default=None)

    def operations_of(self, *kinds: Kind) -> list[Operation]:
        """Return the operations of these kinds, in the order of their starts."""
        return [operation for operation in self.operations if operation.kind in kinds]

    def operations_by_key(self, *kinds: Kind) -> dict[str, list[Operation]]:
        """Return the operations of these kinds for each key, in the order of their starts."""
        by_key: dict[str, list[Operation]] = defaultdict(list)
        for operation in self.operations_of(*kinds):
            by_key[operation.key].append(operation)
        return by_key

    def errors(self) -> dict[str, int]:
        """Return how often the workers got each error, the most frequent one first."""
        return dict(Counter(operation.error for operation in self.operations if operation.error).most_common())

    def to_json(self) -> str:
        return json.dumps(attrs.asdict(self))

    @classmethod
    def from_json(cls, text: str) -> Self:
        """Return the recording that to_json() wrote."""
        # The decoder of msgspec refuses the lone surrogates that stand for bytes of a command line.
        return msgspec.convert(json.loads(text), cls)


def target_title(name: str, otherwise: str = "") -> str:
    """Return what people read in place of a target's name, which the JSON report and JUnit keep."""
    return {"endpoint": "one address", "proxy": "the proxy"}.get(name.rpartition("-with-")[2], otherwise or name)


def shard_of(slot: int, shards: Sequence[tuple[int, int]]) -> int:
    """Return the index of the slot range that contains `slot`. Raises ValueError if none does."""
    for index, (first, last) in enumerate(shards):
        if first <= slot <= last:
            return index
    raise ValueError(f"no shard has slot {slot}")
