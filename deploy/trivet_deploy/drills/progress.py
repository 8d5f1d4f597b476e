"""Shows a drill while it runs: its events as lines, and where it stands.

A terminal has the position, and the current state of each shard, below the events. A pipe gets a line with the position
every ten seconds.
"""

import math
import time
from collections import Counter
from contextlib import AbstractContextManager
from itertools import takewhile
from typing import Final

import attrs
import trio
from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.table import Table
from rich.text import Text

from trivet_deploy.drills.recorder import Phase, Recorder
from trivet_deploy.drills.recording import FAULT, Recording, Role, shard_of
from trivet_deploy.drills.report.timeline import Entry, recorded_entries, slots_text
from trivet_deploy.histories.operations import Operation
from trivet_deploy.tables import printable, styled

_INTERVAL_S: Final = 0.25
# Votes can arrive after the announcement of the leader, so events are shown a little later.
_DELAY_S: Final = 0.3
# The sentence for an event depends on earlier ones. Reading all would delay the workers of a long drill.
_CONTEXT_S: Final = 30.0
_RATE_WINDOW_S: Final = 1.0
# No operation takes longer.
_OPERATION_MAX_S: Final = 3.0
_BRIEF_EVENTS_MAX: Final = 4
_SILENCE_MAX_S: Final = 10.0
_ESTIMATE_STEP_S: Final = 10
_COLORS: Final = {Role.PRIMARY: "bold green", Role.DOWN: "bold red", Role.PAUSED: "bold yellow"}
_ENTRY_COLORS: Final = {FAULT: "bold red", "+switch-master": "bold green"}


@attrs.frozen
class DrillPosition:
    """A drill among those of one command. Each is expected to take `usual_s`."""

    name: str
    number: int
    count: int
    usual_s: float
    started_s: float = attrs.Factory(time.monotonic)

    @property
    def label(self) -> str:
        return f"fault {self.number} of {self.count}, {self.name}"

    def status(self, phase: Phase, phase_left_s: float = 0.0) -> str:
        """Return, for example, "fault 2 of 4, kill-primary: the outage, 12 s more; about 1 min 40 s left"."""
        own_s = max(self.usual_s - (time.monotonic() - self.started_s), 0 if phase.is_limit else phase_left_s, 1)
        left_s = own_s + (self.count - self.number) * self.usual_s
        minutes, seconds = divmod(math.ceil(left_s / _ESTIMATE_STEP_S) * _ESTIMATE_STEP_S, 60)
        left = " ".join(f"{count} {unit}" for count, unit in ((minutes, "min"), (seconds, "s")) if count)
        more = f", {'up to ' * phase.is_limit}{math.ceil(phase_left_s)} s more" if phase_left_s > 0 else ""
        return f"{self.label}: {phase.text}{more}; about {left} left"


class Progress:
    """Prints each event once. Call starting_servers() and show() once for each drill.

    If it `is_brief`, it prints only the first few faults, repairs and new primaries, and if it also `is_quiet`, none.
    A terminal shows each later one until the next one replaces it.
    """

    def __init__(
        self, console: Console, is_brief: bool = False, position: DrillPosition | None = None, is_quiet: bool = False
    ) -> None:
        self.is_brief = is_brief
        self._console = console
        self._position = position
        self._events_max = 0 if is_quiet else _BRIEF_EVENTS_MAX
        self._printed = 0
        self._latest: list[Text] = []
        self._shown_until_s = -math.inf

    def starting_servers(self) -> AbstractContextManager[object]:
        if self._position is None:
            return self._console.status("waiting for the servers")
        status = styled(self._position.status(Phase("starting the servers")), "")
        if not self._console.is_terminal:
            self._console.print(status, soft_wrap=True)
        return self._console.status(status)

    async def show(self, recorder: Recorder) -> None:
        """Show the drill until cancelled."""
        recording, told_s = recorder.recording, trio.current_time()
        with Live(console=self._console, auto_refresh=False, transient=True) as live:
            try:
                while True:
                    # The drill's clock begins anew when the application is ready.
                    if recorder.has_begun:
                        self._print_events(recording, recorder.now_s() - _DELAY_S)
                    if self._console.is_terminal:
                        state = present_state(recording, recorder.now_s())
                        live.update(Group(*self._latest, state, *self._status(recorder.phase)), refresh=True)
                    elif self._position and trio.current_time() >= told_s + _SILENCE_MAX_S:
                        self._console.print(*self._status(recorder.phase), soft_wrap=True)
                        told_s = trio.current_time()
                    await trio.sleep(_INTERVAL_S)
            finally:
                self._print_events(recording, math.inf)

    def _status(self, phase: Phase) -> list[Text]:
        left_s = phase.ends_at_s - trio.current_time()
        return [styled(self._position.status(phase, left_s), "bold")] if self._position else []

    def _print_events(self, recording: Recording, until_s: float) -> None:
        recent = [event for event in recording.events if event.time_s > self._shown_until_s - _CONTEXT_S]
        for entry in recorded_entries(attrs.evolve(recording, events=recent)):
            if self._shown_until_s < entry.time_s <= until_s:
                self._print(entry)
        self._shown_until_s = until_s

    def _print(self, entry: Entry) -> None:
        name = styled(f" ({entry.event})" if entry.event else "", "dim")
        text = styled(entry.text, _ENTRY_COLORS.get(entry.event or entry.source, ""))
        line = Text.assemble(f"{entry.time_s:7.2f} s  ", text, name)
        if not self.is_brief:
            self._console.print(line, soft_wrap=True)
        elif not entry.is_routine and entry.source not in ("sentinels", "application"):
            if self._printed < self._events_max:
                self._console.print(line, no_wrap=True, overflow="ellipsis")
                self._printed += 1
            else:
                self._latest = [line]


def present_state(recording: Recording, now_s: float) -> RenderableType:
    """Return a table with the nodes and the rates of each shard."""
    if recording.ended_s:
        return "bringing all processes back, and checking every acknowledged write and every slot"
    if recording.application is not None:
        # The user would take the workers' rates for those of the application.
        return Group(*(_nodes_text(recording, shard) for shard in range(len(recording.shards))))
    recent = takewhile(lambda each: each.started_s > now_s - _OPERATION_MAX_S, reversed(recording.operations))
    ended = [each for each in recent if each.ended_s is not None and each.ended_s > now_s - _RATE_WINDOW_S]
    successes = _count_by_shard(recording, [each for each in ended if each.succeeded])
    errors = _count_by_shard(recording, [each for each in ended if not each.succeeded])
    table = Table(box=None, padding=(0, 2, 0, 0))
    table.add_column("workers of")
    for heading in ("operations/s", "errors/s"):
        table.add_column(heading, justify="right")
    table.add_column("nodes")
    for shard, slots in enumerate(recording.shards):
        failures = styled(str(errors[shard]), "bold red" if errors[shard] else "")
        table.add_row(slots_text(slots), str(successes[shard]), failures, _nodes_text(recording, shard))
    return Group("", table)


def _count_by_shard(recording: Recording, operations: list[Operation]) -> Counter[int]:
    return Counter(shard_of(each.slot, recording.shards) for each in operations)


def _nodes_text(recording: Recording, shard: int) -> Text:
    """Return the nodes of a shard with their present roles."""
    roles = {change.process: change.role for change in recording.roles if change.shard == shard}
    return Text("  ").join(
        Text.assemble(printable(name), " ", styled(role, _COLORS.get(role, ""))) for name, role in sorted(roles.items())
    )
