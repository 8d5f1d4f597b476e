"""What `trivet drill` shows while it runs."""

import io
from types import SimpleNamespace

import trio
import trio.testing
from rich.console import Console

from trivet_deploy.drills import progress
from trivet_deploy.drills.progress import DrillPosition, Progress, present_state
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import FAULT, Recording, Role
from trivet_deploy.histories.operations import Kind
from trivet_deploy.tables import Terminal

SWITCH = "x 127.0.0.1 7001 127.0.0.1 7002"


def new_recorder() -> Recorder:
    ports = {"node-1": 7001, "node-2": 7002}
    recorder = Recorder(Recording("kill-primary", "processes", 1, [(0, 8191), (8192, 16383)], ports))
    recorder.restart_clock()
    return recorder


def text_of(console: Console) -> str:
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue()


async def test_each_event_is_printed_once(autojump_clock: trio.testing.MockClock) -> None:
    console = Terminal(file=io.StringIO(), width=120)
    recorder = new_recorder()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(Progress(console).show, recorder)
        await trio.sleep(1)
        recorder.add_event("node-1", FAULT, "killed")
        await trio.sleep(1.1)
        for sentinel in ("sentinel-1", "sentinel-2"):
            recorder.add_event(sentinel, "+switch-master", SWITCH)
        # The last event comes just before the end.
        nursery.cancel_scope.cancel()
    assert text_of(console).splitlines() == [
        "   1.00 s  node-1: killed",
        "   2.10 s  node-2 is the new primary, in place of node-1 (+switch-master)",
    ]


async def test_a_brief_progress_takes_four_rows(autojump_clock: trio.testing.MockClock) -> None:
    console, recorder = Terminal(file=io.StringIO(), width=80), new_recorder()
    with trio.move_on_after(1):
        for _ in range(50):
            recorder.add_event("sentinel-1", "+switch-master", SWITCH)
            recorder.add_event("node-1", FAULT, "killed " * 30)
        await Progress(console, is_brief=True).show(recorder)
    assert [line.split()[2] for line in text_of(console).splitlines()] == ["node-1:"] * 4


async def test_a_pipe_learns_the_phase_and_the_time_left(autojump_clock: trio.testing.MockClock, monkeypatch) -> None:
    monkeypatch.setattr(progress, "time", SimpleNamespace(monotonic=trio.current_time))
    console, recorder = Terminal(file=io.StringIO(), width=40), new_recorder()
    shown = Progress(console, True, DrillPosition("kill-primary", 2, 4, 35, trio.current_time()), is_quiet=True)
    with shown.starting_servers():
        recorder.add_event("node-1", FAULT, "killed")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(shown.show, recorder)
        recorder.begin("the outage", 15)
        await trio.sleep(15)
        recorder.begin("waiting", 600, is_limit=True)
        await trio.sleep(6)
        nursery.cancel_scope.cancel()
    assert text_of(console).splitlines() == [
        "fault 2 of 4, kill-primary: starting the servers; about 1 min 50 s left",
        "fault 2 of 4, kill-primary: the outage, 5 s more; about 1 min 40 s left",
        "fault 2 of 4, kill-primary: waiting, up to 595 s more; about 1 min 30 s left",
    ]


async def test_the_present_state_has_the_rates_of_the_last_second(autojump_clock: trio.testing.MockClock) -> None:
    recorder = new_recorder()
    recorder.set_role("node-1", Role.PRIMARY, 0)
    recorder.set_role("node-1", Role.DOWN, 0)
    for error in ("", "", "refused"):
        # The slot of this key is in the second shard.
        operation = recorder.start_operation("client", Kind.WRITE, "foo")
        operation.ended_s, operation.error = recorder.now_s(), error
    assert shown(recorder) == [["0\N{EN DASH}8191", "0", "0", "node-1", "down"], ["8192\N{EN DASH}16383", "2", "1"]]
    await trio.sleep(1.5)
    assert shown(recorder)[1] == ["8192\N{EN DASH}16383", "0", "0"]
    recorder.recording.ended_s = recorder.now_s()
    assert "checking every acknowledged write" in str(present_state(recorder.recording, recorder.now_s()))


def shown(recorder: Recorder) -> list[list[str]]:
    """Return the words of each shard's row."""
    console = Terminal(file=io.StringIO(), width=120)
    console.print(present_state(recorder.recording, recorder.now_s()))
    return [line.split()[1:] for line in text_of(console).splitlines() if line.startswith("slots")]
