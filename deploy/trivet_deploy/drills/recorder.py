"""Adds to a recording while a drill runs, with the time since the start of the drill."""

import re
from collections import Counter

import attrs
import trio

from trivet_deploy.drills.output import is_about_error
from trivet_deploy.drills.recording import CommandRecord, Event, Line, Recording, Role, RoleChange
from trivet_deploy.histories.operations import Kind, Operation
from trivet_wire.slots import key_slot

# Of a longer output, the beginning and the end are kept, and between them up to as many lines about errors.
_LINES_MAX = 2000
# A loop that prints one error again and again must leave room for the trace of a thread that dies.
_REPEATS_MAX = 5


@attrs.frozen
class Phase:
    """What a drill does now. It ends at about `ends_at_s` of trio's clock, or at the latest then if that `is_limit`."""

    text: str
    ends_at_s: float = 0.0
    is_limit: bool = False


class Recorder:
    """Records one drill, which starts now."""

    def __init__(self, recording: Recording) -> None:
        self.recording = recording
        self.phase = Phase("starting the application")
        self.has_begun = False
        self._start_s = trio.current_time()
        self._roles: dict[str, tuple[Role, int | None]] = {}
        self._error_lines: Counter[str] = Counter()

    def now_s(self) -> float:
        """Return the seconds since the start of the drill."""
        return trio.current_time() - self._start_s

    def begin(self, text: str, seconds: float = 0.0, *, is_limit: bool = False) -> None:
        """Tell the user what the drill does from now on. This is no part of the recording."""
        self.phase = Phase(text, trio.current_time() + seconds, is_limit)

    def restart_clock(self) -> None:
        """Let the drill start now, after the start of the application. Its output so far gets negative times."""
        passed_s = self.now_s()
        self._start_s += passed_s
        self.has_begun = True
        if self.recording.application is not None and (run := self.recording.application.run) is not None:
            run.output = [Line(line.time_s - passed_s, line.text) for line in run.output]
            if run.ended_s is not None:
                run.ended_s -= passed_s

    def add_line(self, command: CommandRecord, text: str) -> None:
        """Record a line of output that arrives now."""
        command.output.append(Line(self.now_s(), text))
        if len(command.output) <= _LINES_MAX:
            return
        leaving = -_LINES_MAX // 2 - 1
        if len(command.output) <= 2 * _LINES_MAX and is_about_error(command.output[leaving].text):
            shape = re.sub(r"[\da-f]+", "", command.output[leaving].text)
            self._error_lines[shape] += 1
            if self._error_lines[shape] <= _REPEATS_MAX:
                return
        del command.output[leaving]
        command.omitted_lines += 1

    def start_operation(self, worker: str, kind: Kind, key: str, argument: str | int | None = None) -> Operation:
        """Record an operation that starts now. The caller adds its end."""
        operation = Operation(worker, kind, key, int(key_slot(key.encode())), argument, self.now_s())
        self.recording.operations.append(operation)
        return operation

    def add_event(self, source: str, kind: str, text: str) -> Event:
        """Record an event that happens now. `kind` is FAULT, REPAIR, NOTE or the event of a sentinel."""
        event = Event(self.now_s(), source, kind, text)
        self.recording.events.append(event)
        return event

    def set_role(self, process: str, role: Role, shard: int | None = None) -> None:
        """Record the present role of a process, if it has changed. `shard` is an index of `Recording.shards`."""
        if self._roles.get(process) != (role, shard):
            self._roles[process] = role, shard
            self.recording.roles.append(RoleChange(self.now_s(), process, role, shard))
