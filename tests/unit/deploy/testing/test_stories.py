"""The parts of chaos() that need no servers: drawing faults, shrinking them, and telling the story."""

import attrs
import pytest

from trivet_deploy.drills.report.story import write_page
from trivet_deploy.histories.shrinking import shrink
from trivet_deploy.testing.chaos.draw import Kind, draw
from trivet_deploy.testing.chaos.story import Attempt, Event, Outcome, RoleSeen, Story
from trivet_deploy.testing.chaos.telling import tell
from trivet_deploy.testing.chaos.words import command_text, reply_text


def attempt(number, result="ran", outcome=Outcome.RAN, *, is_repeat=False, fault="", words=None):
    return Attempt(0, 0.5, number, is_repeat, "node", words or f"SET {number}", outcome, result, fault)


def texts(*entries):
    return [line[12:] for line in tell(Story(entries=list(entries))).splitlines()]


def test_the_rate_is_the_share_of_commands_with_a_fault_and_all_kinds_occur():
    faults = [fault for number in range(2000) if (fault := draw(7, number, list(Kind), 0.25))]
    assert 450 < len(faults) < 550
    assert {fault.kind for fault in faults} == set(Kind)


@pytest.mark.parametrize("needed", [set(), {13}, {1, 40}, {2, 19, 20, 33}])
def test_shrinking_finds_the_faults_that_are_needed(needed):
    assert set(shrink(range(1, 41), lambda faults: faults if needed <= set(faults) else None)) == needed


def test_shrinking_ends_after_100_runs():
    runs = []
    assert shrink(range(500), runs.append) == range(500)
    assert len(runs) == 100


def test_equal_retries_are_counted():
    refused = [attempt(9, "was refused", Outcome.REFUSED, is_repeat=True)] * 3
    lost, killed = attempt(9, fault="its reply was lost"), Event(0.5, "fault", "node was killed")
    assert texts(attempt(8), lost, *refused, killed, attempt(9, is_repeat=True)) == [
        "SET 8 ran",
        "SET 9 ran; its reply was lost",
        "the client sent it again, 3 times; it was refused",
        "node was killed",
        "the client sent SET 9 again; it ran",
    ]


def test_the_command_at_which_a_fault_has_struck_is_always_told():
    story = Story(entries=[*map(attempt, range(1, 200))], faults=[99])
    assert "SET 99 ran" in tell(story)
    assert "SET 49 ran" not in tell(story)
    assert tell(story).count(" more commands ran") == 2


def test_polls_are_counted():
    polls = [attempt(number, "returned nil", words="SET lock") for number in range(9)]
    told = texts(*polls, attempt(9, "returned OK", words="SET lock"), *map(attempt, range(10, 20)))
    assert told[:3] == ["SET lock returned nil (9 times)", "SET lock returned OK", "SET 10 ran"]


def test_nothing_is_folded_across_a_change():
    def read(result, words="GET a"):
        return attrs.evolve(attempt(0, result, words=words), is_write=False)

    old, new, other, write = read("returned 1"), read("returned 2"), read("returned 3", "GET b"), attempt(5)
    assert texts(old, other, old, other) == ["GET a returned 1 (2 times)", "GET b returned 3 (2 times)"]
    for entries in [(old, new, old), (old, write, old), (write, old, write), (write, attempt(6), write)]:
        assert len(texts(*entries)) == 3


def test_a_long_story_keeps_its_beginning_and_its_end():
    told = texts(*(Event(0, "fault", str(number)) for number in range(1000)))
    assert (len(told), told[0], told[30], told[-1]) == (61, "0", "... 940 more lines", "999")


def test_a_long_story_keeps_what_has_happened_to_the_servers():
    repeats = [attempt(number, is_repeat=True) for number in range(200)]
    events = Event(0.5, "fault", "node was killed"), Event(0.5, "nodes", "replica had become a primary")
    told = texts(*repeats[:80], events[0], *repeats[80:100], events[1], *repeats[100:])
    assert told[30:-30] == [
        "... 50 more lines",
        "node was killed",
        "... 20 more lines",
        "replica had become a primary",
        "... 70 more lines",
    ]


@pytest.mark.parametrize(("faults", "told"), [(3, 3), (100, 0)])
def test_a_long_story_keeps_its_lost_replies_if_they_are_few(faults, told):
    repeats = [attempt(number, is_repeat=True) for number in range(100)]
    lost = [attrs.evolve(attempt(200 + number), fault="its reply was lost") for number in range(faults)]
    story = tell(Story(entries=[*repeats[:50], *lost, Event(0.5, "fault", "node was killed"), *repeats[50:]]))
    assert (story.count("its reply was lost"), story.count("node was killed")) == (told, 1)


def test_the_bytes_of_users_are_escaped_and_shortened():
    words = [b"SET", b"\x1b[2J\n\xff", b"", b'a "b"', "tee\u202e".encode(), b"x" * 10**6]
    assert command_text([words]) == rf'SET \x1b[2J\n\xff "" "a \"b\"" tee\u202e {"x" * 37}...'
    assert len(command_text([[b"DEL", *[b"key"] * 10**5]])) == 100
    assert reply_text(b"*3\r\n$1\r\n\x07\r\n:5\r\n_\r\n") == r"[\x07, 5, nil]"
    assert reply_text(b"-ERR \x1b[31m\r\n") == r"ERR \x1b[31m"
    assert reply_text(b"$5000\r\nabc") == "a long reply"


def test_the_page_shows_roles_and_commands_as_text(tmp_path):
    entries = [attempt(1, words="SET <script>", fault="its reply was lost"), Event(1, "fault", "node was killed")]
    story = Story(3, entries=entries, roles=[RoleSeen(0, "node", "primary"), RoleSeen(1, "node", "down")])
    page = write_page(tmp_path / "new", "../test_a.py::test_b[<b>]", "3:1", story)
    assert page.parent == tmp_path / "new"
    text = page.read_text()
    assert "SET &lt;script&gt; ran; its reply was lost" in text
    assert 'title="down from 1.00 s"' in text
    assert "<script>" not in text
    assert "[<b>]" not in text
