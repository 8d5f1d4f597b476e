"""Judges the probes: what the callers of each URL have met before, during and after the outage.

The time before the fault is the baseline. An error that a URL had then is *unrelated* to the fault, and so is the
status 429 of a rate limit. Such errors never fail the application, but they can keep the drill from judging it.
"""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from http import HTTPStatus
from itertools import takewhile
from typing import Final

import attrs

from trivet_deploy.drills.checkers.availability import percentile
from trivet_deploy.drills.checkers.causes import Cause
from trivet_deploy.drills.recording import ApplicationRecord, Probe, Recording

# People notice a delay of this length.
SLOW_PROBE_MS: Final = 500
# A pool can have sound and broken connections, so for the standard drill one success does not show a recovery.
CALM_S: Final = 2.0
# The strictest limit that is common for pages is 60 requests a minute. Faster probes can exceed it at any moment.
_RATE_WITHIN_LIMITS: Final = 1.0
_LIMIT_WINDOW_S: Final = 60
# The requests at the application's start count against its limit, too.
_LIMIT_SHARE: Final = 0.8
# One or two slow responses can be a stall of the machine. More show that the client has a timeout.
_TIMEOUTS_MIN: Final = 3
# If an outage is only this much longer than --probe-timeout, frequent probes can miss a hang, too.
_OPENING_MIN_S: Final = 1.0
_REDIRECTS: Final = frozenset([301, 302, 303, 307, 308])


@attrs.frozen
class ProbeFigures:
    """The probes of a URL in one phase. `errors` are counted by their texts. The delays include failed probes."""

    probes: int
    errors: dict[str, int]
    median_ms: float
    slowest_ms: float

    @property
    def failed(self) -> int:
        return sum(self.errors.values())


@attrs.frozen
class UrlResult:
    """`recovery_s` is the time from the end of the outage until no probe failed or was slow, or None for never."""

    url: str
    before: ProbeFigures
    during: ProbeFigures
    after: ProbeFigures
    recovery_s: float | None
    hangs: int
    unrelated_errors: list[str]

    @property
    def phases(self) -> dict[str, ProbeFigures]:
        return {"before": self.before, "during": self.during, "after": self.after}


def works_again(probes: Sequence[Probe], url: str, since_s: float, calm_s: float) -> bool:
    """Return whether the latest probes of a URL that have left after `since_s` have succeeded for `calm_s`."""
    latest_s = None
    for probe in (each for each in reversed(probes) if each.url == url):
        if probe.error or probe.started_s <= since_s:
            break
        latest_s = latest_s or probe.started_s
        if latest_s - probe.started_s >= calm_s:
            return True
    return False


def has_outrun_limit(application: ApplicationRecord) -> bool:
    """Return whether the probes have got a 429 at a rate that explains it."""
    is_fast = (application.probe_rate or math.inf) > _RATE_WITHIN_LIMITS
    return is_fast and any(map(_is_limited, application.probes))


def _is_limited(probe: Probe) -> bool:
    return probe.status == HTTPStatus.TOO_MANY_REQUESTS


class Responses:
    """The probes of one drill, whose outage has ended at `ended_s`.

    If the drill `was_cut_short` by a rate limit, the application has not had its time to recover.
    """

    def __init__(self, recording: Recording, application: ApplicationRecord, ended_s: float) -> None:
        self._application = application
        self._has_budget = recording.has_budget
        self._began_s, self._ended_s = recording.baseline_s, ended_s
        self._by_url = application.probes_by_url()
        self.was_cut_short = recording.has_budget and has_outrun_limit(application)
        self.urls = [self._result(url, probes) for url, probes in self._by_url.items()]
        self._unrelated = {each.url: each.unrelated_errors for each in self.urls}
        self._limited = [each for each in application.probes if _is_limited(each) and self._is_unrelated(each)]

    @property
    def is_limited(self) -> bool:
        """Whether a rate limit has refused probes."""
        return bool(self._limited)

    @property
    def have_recovered(self) -> bool:
        return all(each.recovery_s is not None for each in self.urls)

    @property
    def slower_rate(self) -> float | None:
        """A rate of probes that the application's limit permits, if they have exceeded it."""
        accepted = sum(each.before.probes - each.before.failed for each in self.urls)
        rate = float(f"{_LIMIT_SHARE * min(accepted / _LIMIT_WINDOW_S, _RATE_WITHIN_LIMITS):.1g}")
        return rate if self.is_limited and rate else None

    def failures(self, with_unrelated: bool = False) -> Iterator[str]:
        """Yield a sentence for each way in which the probes have exceeded what is allowed."""
        application = self._application
        failed = [
            each for each in application.probes if each.error and (with_unrelated or not self._is_unrelated(each))
        ]
        for url, probes in self._by_url.items():
            own = [each for each in failed if self._url_of(each) == url]
            if self._has_budget and (hung := [each for each in own if each.has_hung]):
                yield f"{url} hangs: {len(hung)} probes got {hung[0].error} (--probe-timeout)"
            if url in application.must_work and own:
                yield f"{url} must work, but {len(own)} of {len(probes)} probes failed: {_usual_error(own)}"
            if self.was_cut_short:
                continue
            late = [each for each in probes if each.error and each.ended_s > self._ended_s]
            if own and own[-1] is probes[-1]:
                yield f"{url or 'the application'} did not recover: {own[-1].error}"
            elif self._has_timed_out(url) and (with_unrelated or _usual_error(late) not in self._unrelated[url]):
                error = f": {_usual_error(late)}" if late else ""
                yield f"{url or 'the application'} did not work again in time after the servers' recovery{error}"
        if application.allowed_errors is not None and len(failed) > application.allowed_errors:
            allowed = f"--allow-errors is {application.allowed_errors}"
            yield f"{len(failed)} of {len(application.probes)} probes failed ({allowed})"

    def unrelated(self) -> Iterator[str]:
        """Yield a sentence for each URL with errors that the fault has not caused."""
        for url, probes in self._by_url.items():
            if failed := [each for each in probes if self._is_unrelated(each)]:
                yield f"the fault has not caused {len(failed)} errors of {url}: {_usual_error(failed)}"

    def untested(self) -> Iterator[str]:
        """Yield a sentence for each URL whose probes were too rare to show a hang in an outage that was long enough."""
        # A probe that leaves later gets its response in time, because the outage ends.
        latest_s = self._ended_s - self._application.probe_timeout_s
        for url, probes in self._by_url.items() if latest_s > self._began_s + _OPENING_MIN_S else ():
            if not any(self._began_s <= each.started_s <= latest_s for each in probes):
                yield f"No probe of {url} has left early enough in the outage to show a hang. Raise --probe-rate."

    def pointless(self) -> Iterator[str]:
        """Yield a sentence for each URL whose successes say little about Redis."""
        application = self._application
        for url, probes in self._by_url.items():
            statuses = {each.status for each in probes if not each.error}
            # After a POST, a redirect is the usual success.
            if statuses and statuses <= _REDIRECTS and url.startswith(("/", "http", "HEAD ")):
                yield f"{url} only redirects (HTTP {min(statuses)}). If it needs a login, add --probe-header."
            elif url in application.without_redis and url not in application.must_work:
                yield f"{url} has answered without asking Redis. Probe a page that uses Redis, or use --must-work."

    def excused(self) -> Iterator[str]:
        """Yield a sentence for each URL that has begun to redirect or to answer 4xx, and has not failed for it."""
        for url, probes in self._by_url.items():
            usual = {each.status for each in probes if each.ended_s < self._began_s}
            statuses = {each.status for each in probes if not each.error} - usual
            if (status := max(statuses, default=0)) >= HTTPStatus.MULTIPLE_CHOICES:
                yield f"{url} answers HTTP {status}, which the empty server may explain."

    def cause_of_lasting_errors(self) -> Cause | None:
        """Return a cause if the last probe of a URL that has not recovered shows the reason."""
        for result in (each for each in self.urls if each.recovery_s is None):
            last = self._by_url[result.url][-1]
            if last.has_hung and last.started_s > self._ended_s and not self._is_unrelated(last):
                return Cause.STUCK
            if last.error and HTTPStatus.MULTIPLE_CHOICES <= last.status < HTTPStatus.BAD_REQUEST:
                return Cause.REDIRECTS
        return None

    def cause_of_hangs(self) -> Cause | None:
        """Return a cause if probes have hung."""
        probes = [each for each in self._application.probes if each.ended_s >= self._began_s]
        hung = [each for each in probes if each.has_hung and not self._is_unrelated(each)]
        if not hung:
            return None
        earlier = [each for each in probes if self._began_s < each.started_s < hung[0].started_s]
        timeouts = sum(each.latency_ms >= SLOW_PROBE_MS and each.ended_s < self._ended_s for each in earlier)
        return Cause.QUEUE if timeouts >= _TIMEOUTS_MIN else Cause.HANGS

    def cause_of_errors(self) -> Cause | None:
        """Return a cause if the errors have ended with the outage. Lasting ones do not tell their cause."""
        if not self.have_recovered:
            return None
        has_no_fallback = any(each.during.failed for each in self.urls if each.url in self._application.must_work)
        return Cause.NO_FALLBACK if has_no_fallback else Cause.NO_RETRY

    def _is_unrelated(self, probe: Probe) -> bool:
        return probe.error in self._unrelated[self._url_of(probe)]

    def _url_of(self, probe: Probe) -> str:
        return probe.url or self._application.url

    def _has_timed_out(self, url: str) -> bool:
        application = self._application
        return application.has_probe_timed_out and url in (application.unrecovered or self._by_url)

    def _result(self, url: str, probes: Sequence[Probe]) -> UrlResult:
        before = [each for each in probes if each.ended_s < self._began_s]
        later = [each for each in probes if each.ended_s >= self._began_s]
        during = [each for each in later if each.started_s < self._ended_s]
        baseline, after = _phase(before), later[len(during) :]
        has_recovered = not (probes[-1].error or self._has_timed_out(url))
        # A limiter that keeps its counters in Redis may refuse all requests for exactly as long as Redis is away.
        follows_outage = any(map(_is_limited, during[:2])) and has_recovered and not has_outrun_limit(self._application)
        unrelated = sorted(
            {*baseline.errors, *(each.error for each in later if _is_limited(each) and not follows_outage)}
        )

        slow_ms = baseline.slowest_ms + SLOW_PROBE_MS
        # After the first quick response, the backlog is gone, and a slow one has another reason.
        backlog = [*during, *takewhile(lambda each: each.error or each.latency_ms >= slow_ms, after)]
        bad = [each for each in later if each.error and each.error not in unrelated]
        bad += [each for each in backlog if each.latency_ms >= slow_ms]
        recovery_s = max([0.0, *(each.ended_s - self._ended_s for each in bad)]) if has_recovered else None
        hangs = sum(each.has_hung for each in later)
        return UrlResult(url, baseline, _phase(during), _phase(after), recovery_s, hangs, unrelated)


def _phase(probes: Sequence[Probe]) -> ProbeFigures:
    latencies_ms = sorted(each.latency_ms for each in probes)
    errors = Counter(each.error for each in probes if each.error)
    return ProbeFigures(
        len(probes), dict(errors.most_common()), percentile(latencies_ms, 0.5), percentile(latencies_ms, 1)
    )


def _usual_error(failed: Sequence[Probe]) -> str:
    return Counter(each.error for each in failed).most_common(1)[0][0] if failed else ""
