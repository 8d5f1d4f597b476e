"""Tells a story in few lines. It counts what repeats, and leaves out commands only if the story is still too long."""

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

import attrs

from trivet_deploy.testing.chaos.story import Attempt, Event, Outcome, Story

_LINES_MAX: Final = 60
# So many plain commands are told before and after each other line: the first number with which the story fits.
_CONTEXTS: Final = (_LINES_MAX, 20, 10, 5, 2)


@attrs.frozen
class Line:
    """`kind` is that of an event, or `application`."""

    time_s: float
    kind: str
    text: str
    is_event: bool = False


@attrs.define
class _Series:
    """Attempts that mean the same. They are told at the place of the first."""

    first: Attempt
    until_s: float
    # Whether a fault has struck at this command. If it ran as usual, it is told all the same.
    is_struck: bool
    times: int = 1


def tell(story: Story) -> str:
    lines = lines_of(story)
    texts = [_with_time(line) for line in lines]
    if len(lines) > _LINES_MAX + 1:
        half = _LINES_MAX // 2
        texts[half:-half] = _shortened(lines[half:-half])
    return "\n".join(texts) or "The application has sent no command during chaos()."


def _with_time(line: Line) -> str:
    return f"{'>' if line.kind == 'fault' else ' '}{line.time_s:7.3f} s  {line.text}"


def _shortened(lines: Sequence[Line]) -> Iterator[str]:
    """Yield all faults and events, or else only the events such as kills, unless they are too many. Count the rest."""
    choices = [line.is_event or line.kind == "fault" for line in lines], [line.is_event for line in lines]
    told = next((choice for choice in choices if sum(choice) <= _LINES_MAX), [False] * len(lines))
    for is_told, group in groupby(zip(told, lines, strict=True), lambda pair: pair[0]):
        run = [line for _, line in group]
        if is_told or len(run) == 1:
            yield from map(_with_time, run)
        else:
            yield f"{'':12}... {len(run)} more lines"


def doubts(story: Story) -> list[str]:
    """Return a line for each reason why the same seed may give another run."""
    if story.unrepeatable is None:
        order = " The commands of several connections are in the order of their replies." if story.names_clients else ""
        return [f"Only the simulation repeats a run exactly.{order}"]
    return [f"This run cannot be repeated exactly. {reason}" for reason in story.unrepeatable]


def lines_of(story: Story) -> list[Line]:
    folded = _folded(story)
    for context in (len(folded), *_CONTEXTS):
        if len(lines := list(_lines(folded, context, story.names_clients))) <= _LINES_MAX:
            break
    return lines


def _folded(story: Story) -> list[_Series | Event]:
    """Join each attempt to an earlier one that means the same, unless something has changed between the two.

    So clients that poll at the same time get one line each, and every write stays at its place.
    """
    folded: list[_Series | Event] = []
    # The series since the last change, by their meaning; and the last reply that each client has read since then.
    current: dict[object, _Series] = {}
    replies: dict[object, object] = {}
    struck = set(story.faults)
    for entry in list(story.entries):
        if isinstance(entry, Event):
            folded.append(entry)
            current, replies = {}, {}
            continue
        is_struck = entry.number in struck
        content = (entry.words, entry.result, entry.content)
        command = entry.number if is_struck or entry.is_repeat else None
        meaning = (entry.client, entry.place, content, entry.fault, entry.is_lost, entry.is_repeat, command)
        has_run = entry.outcome is Outcome.RAN
        is_write = _may_write(entry)
        is_news = has_run and replies.setdefault((entry.client, entry.node, entry.words), content) != content
        if is_news or (is_write and meaning not in current):
            current, replies = {}, {(entry.client, entry.node, entry.words): content}
        elif not is_write and meaning not in current:
            # The same write again would come after this line.
            current = {key: each for key, each in current.items() if not _may_write(each.first)}
        if series := current.get(meaning):
            series.times, series.until_s = series.times + 1, entry.time_s
        else:
            current[meaning] = series = _Series(entry, entry.time_s, is_struck)
            folded.append(series)
    return folded


def _may_write(attempt: Attempt) -> bool:
    return attempt.outcome is Outcome.RAN and attempt.is_write is not False


def _lines(folded: Sequence[_Series | Event], context: int, names_clients: bool) -> Iterator[Line]:
    # The number of the command that the last line was about.
    subject = 0
    for (is_plain, are_lost), group in groupby(folded, _sort_of):
        entries = list(group)
        untold = entries[context:-context] if is_plain and len(entries) > 2 * context + 1 else []
        for index, entry in enumerate(entries):
            if isinstance(entry, Event):
                sender = f"  (sent by {entry.client})" if entry.client and names_clients else ""
                yield Line(entry.time_s, entry.kind, entry.text + sender, is_event=not entry.is_routine)
                subject = 0
            elif not context <= index < context + len(untold):
                yield _line(entry, subject, names_clients)
                subject = entry.first.number
            elif index == context:
                count = sum(each.times for each in untold if isinstance(each, _Series))
                text = f"... {count} more commands ran{'; a failover lost them' if are_lost else ''}"
                yield Line(entry.first.time_s, "application", text)


def _sort_of(entry: _Series | Event) -> tuple[bool, bool]:
    """Return whether a line may be left out, and whether it is of a lost write."""
    if isinstance(entry, Event):
        return False, False
    return entry.first.is_plain and not entry.is_struck, entry.first.is_lost


def _line(series: _Series, subject: int, names_clients: bool) -> Line:
    attempt = series.first
    client = attempt.client if names_clients else ""
    until = f", until {series.until_s:.3f} s" if round(series.until_s, 3) != round(attempt.time_s, 3) else ""
    times = f"{series.times} times{until}" if series.times > 1 else ""
    if attempt.is_repeat:
        words = "it" if attempt.number == subject else attempt.words
        text = f"{client or 'the client'} sent {words} again{times and f', {times}'}; it {attempt.result}"
    else:
        text = f"{client and f'{client}: '}{attempt.words} {attempt.result}{times and f' ({times})'}"
    parts = [text, attempt.fault, "a failover lost this write" if attempt.is_lost else ""]
    is_fault = attempt.is_lost or (attempt.fault and attempt.outcome is not Outcome.REFUSED)
    place = f"  ({attempt.place})" if attempt.place else ""
    return Line(attempt.time_s, "fault" if is_fault else "application", "; ".join(filter(None, parts)) + place)
