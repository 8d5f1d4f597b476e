"""Searches the seeds of one test for a failure, shrinks it, and tries its replay.

Each run has the setup, call and teardown of pytest, but is not reported. Only the last one may tear down the fixtures
of wider scopes, and only its reports count. So a run that does not pass is made again as the last one: that also shows
whether it repeats, and gives `--pdb` the shrunk failure. Then a new process tries the command for the replay.
"""

from __future__ import annotations

import itertools
import math
import shlex
import time
from collections import Counter
from collections.abc import Sequence
from typing import Any, Final

import pytest

from trivet_deploy.histories.shrinking import shrink
from trivet_deploy.pytest_plugin import remarks, subtests
from trivet_deploy.pytest_plugin.progress import Progress
from trivet_deploy.pytest_plugin.replay import NOT_TRIED, NotTried, failure_in_new_process, replay_command
from trivet_deploy.pytest_plugin.runs import UNTESTED, Run, Runner, warn
from trivet_deploy.testing.chaos.story import Story
from trivet_deploy.testing.chaos.telling import doubts

# A run that reaches the limit of virtual time takes long. So its shrinking ends after this real time, and these runs
# get only a share of the limit. The last run checks their result with the whole limit.
_SHRINKING_AT_LIMIT_S: Final = 5
_LIMIT_SHARE: Final = 0.05
# A new process gets this time, and a multiple of that of the search.
_START_S: Final = 120
_SLOWDOWN: Final = 3
_LEFT_BEHIND: Final = "such as a pool of connections, a cache or a thread. A fixture can reset that for each seed."


class Search:
    """The runs of one test."""

    def __init__(self, runner: Runner, item: pytest.Item, nextitem: pytest.Item | None, is_simulated: bool) -> None:
        self.progress = Progress(item.config)
        self._runner = runner
        self._item = item
        self._nextitem = nextitem
        self._is_simulated = is_simulated
        self._properties = list(item.user_properties)
        self._durations_s: dict[str | None, float] = {}
        self._has_tested = False
        self._warnings: dict[str, None] = {}
        self._removed_keys: Counter[str] = Counter()

    def first_failure(self, stories: Sequence[Story], is_replay: bool) -> Run:
        """Run the seeds until one does not pass. Return the last run."""
        for done, story in enumerate(stories):
            if not is_replay:
                self.progress.show(f"{done} of {len(stories)} seeds done")
            run = self._run(story, is_last=story is stories[-1], may_debug=is_replay)
            if run.failure is not None:
                break
            if not remarks.has_tested_nothing(story, run.findings):
                self._warnings |= dict.fromkeys(remarks.warnings_of(story, run.findings))
            self._removed_keys.update(story.removed_keys)
        if not is_replay:
            self._warnings |= dict.fromkeys(remarks.idle_faults(self._removed_keys))
        return run

    def reports(self, stories: Sequence[Story], is_replay: bool) -> list[pytest.TestReport]:
        """Return the reports for the test."""
        run = first = self.first_failure(stories, is_replay)
        lines = [f"The test has failed with seed {run.story.seed}."]
        replay = None
        if run.failure is not None and not is_replay:
            is_tried = self._is_simulated and first.is_shrinkable
            run = self._narrowed(first, lines, ends_fixtures=is_tried)
            if is_tried:
                run, replay = self._tried_replay(run, first, stories[0].seed == 0)
            else:
                replay = [self._runner.replay_line(self._item, run), NOT_TRIED]
        for report in run.reports:
            report.duration = self._durations_s[report.when]
        reports = [*run.reports[:1], *run.subtests, *run.reports[1:]]
        subtests.count_failures(self._item, run.failed_subtests)
        if run.failure not in (None, UNTESTED) and (failed := next((each for each in reports if each.failed), None)):
            self._runner.explain(self._item, failed, run, lines, replay)
            reports[-1].user_properties = failed.user_properties
        for text in self._warnings if run.failure is None else ():
            warn(self._item, text)
        return reports

    def _narrowed(self, first: Run, lines: list[str], *, ends_fixtures: bool) -> Run:
        """Return the run to report in place of one that has not passed. Add what the reader must know to `lines`.

        With `ends_fixtures`, the fixtures of all scopes end, so that those of another process can use their resources.
        """
        best, numbers = first, itertools.count(1)
        until_s = time.monotonic() + (_SHRINKING_AT_LIMIT_S if first.has_reached_limit else math.inf)
        limit_share = _LIMIT_SHARE if first.has_reached_limit else 1.0

        def fails_with(faults: Sequence[int]) -> Sequence[int] | None:
            nonlocal best
            if time.monotonic() > until_s:
                return None
            self.progress.show(f"seed {first.story.seed} has failed, shrinking: run {next(numbers)}")
            run = self._run(Story(first.story.seed, faults, limit_share))
            if run.failure != first.failure:
                return None
            best = run
            run.story.only = sorted(run.story.faults)
            return run.story.only

        heading = lines[0]
        # A run that has met a real database or a thread mostly repeats all the same.
        if first.is_shrinkable and first.story.unrepeatable is not None and (faults := sorted(first.story.faults)):
            if fewest := shrink(faults, fails_with):
                needs = "needs at most" if time.monotonic() > until_s else "needs"
                lines[0] += f" Of its {len(faults)} faults, it {needs} {len(fewest)}." if len(faults) > 1 else ""
            else:
                lines[0] += " It fails without any fault, too."
        # The debugger may take the terminal now.
        self.progress.erase()
        self._nextitem = None if ends_fixtures else self._nextitem
        replay = self._run(Story(best.story.seed, best.story.only), is_last=True, may_debug=True)
        if best.story.limit_share < 1:
            if replay.failure == first.failure:
                return replay
            lines[0] = heading
            return first
        is_exact = first.is_shrinkable and not doubts(best.story)
        if is_exact and (replay.failure, replay.story.outline()) != (best.failure, best.story.outline()):
            how = "has passed" if replay.failure is None else "has gone another way"
            lines.append(
                f"This run cannot be repeated exactly. A second one {how}. The test depends on something that the seed "
                "does not decide, such as random keys, another server, or data that outlives a run."
            )
        return best if replay.failure is None else replay

    def _tried_replay(self, shrunk: Run, first: Run, begins_at_0: bool) -> tuple[Run, list[str]]:
        """Return the run that a new process repeats, and the lines that say how. If there is none, they say so."""
        seed = first.story.seed or 0
        self._runner.stop_timeout(self._item)
        self.progress.show(f"seed {seed} has failed, replaying it in a new process")
        try:
            for run in (shrunk, first) if shrunk.replay_value != first.replay_value else (shrunk,):
                if self._fails_in_new_process(run, "--trivet-seed", run.replay_value):
                    return run, [self._runner.replay_line(self._item, run)]
            text = "Alone in a new process, this seed does NOT fail in this way. The failure needs something that"
            all_seeds = "--trivet-seeds", str(seed + 1)
            if begins_at_0 and seed and self._fails_in_new_process(first, *all_seeds):
                command = shlex.join(replay_command(self._item, all_seeds))
                return first, [f"{text} earlier seeds have left behind, {_LEFT_BEHIND}", f"Replay: {command}"]
            return shrunk, [f"{text} no seed decides, or that earlier runs have left behind, {_LEFT_BEHIND}"]
        except NotTried as error:
            line = self._runner.replay_line(self._item, shrunk)
            return shrunk, [line, f"A new process has not confirmed this replay: {error}."]

    def _fails_in_new_process(self, run: Run, *options: str) -> bool:
        timeout_s = _START_S + _SLOWDOWN * sum(self._durations_s.values())
        command = replay_command(self._item, options)
        return failure_in_new_process(self._item.config, command, timeout_s) == run.verdict

    def _run(self, story: Story, *, is_last: bool = False, may_debug: bool = False) -> Run:
        item = self._item
        if self._durations_s:
            _renew(item, self._properties)
        # pytest keeps the fixtures that the next item shares. The parent shares all but those of the function.
        run = self._runner.make_run(item, story, self._nextitem if is_last else item.parent, may_debug=may_debug)
        for report in run.reports:
            self._durations_s[report.when] = self._durations_s.get(report.when, 0) + report.duration
        self._has_tested = self._has_tested or not remarks.has_tested_nothing(story, run.findings)
        # Some seeds of a test may send nothing. But no further ones are to run against a real server.
        if run.failure is None and not self._has_tested and (is_last or run.findings.real_servers):
            run.fail_as_untested()
        return run


def _renew(item: Any, properties: list[tuple[str, object]]) -> None:
    """Forget the output and the properties of the last run, and the instance of the test's class."""
    item._report_sections.clear()
    item.user_properties[:] = properties
    # Before pytest 8.2, only the bound method has the instance.
    vars(item).pop("_instance", None)
    if getattr(item, "cls", None) is not None:
        item._obj = None
