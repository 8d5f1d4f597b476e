"""The verdict on probes. In each drill, the outage lasts from second 5 to second 20."""

import io
import json
from contextlib import asynccontextmanager
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest
import trio

from trivet_deploy.drills.application.probe import (
    RATE,
    WAITING_MAX,
    Browser,
    ProbedPage,
    Prober,
    Response,
    parse_header,
)
from trivet_deploy.drills.application.runner import Application, ApplicationRunner, CannotRun
from trivet_deploy.drills.checkers.findings import evaluate
from trivet_deploy.drills.checkers.responses import CALM_S, works_again
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import (
    FAULT,
    ApplicationRecord,
    CommandRecord,
    Event,
    Probe,
    Recording,
    TrafficRecord,
)
from trivet_deploy.drills.report.chart import make_chart
from trivet_deploy.drills.report.files import Report
from trivet_deploy.drills.report.junit import JUnitFile
from trivet_deploy.drills.report.tables import budget_cells, verdict
from trivet_deploy.drills.report.terminal import print_findings
from trivet_deploy.tables import Terminal

OK, SLOW = (0.01, "", 200), (1, "", 200)
ERROR, LIMITED, REDIRECT = (0.01, "HTTP 500", 500), (0.01, "HTTP 429", 429), (0.01, "HTTP 302", 302)
HANG = (10, "no response within 10 s", 0)


def probes(changes, url="/", rate=10):
    """`changes` has the result from each second on."""
    result = []
    for started_s in (number / rate for number in range(int(40 * rate))):
        delay_s, error, status = ({0: OK} | changes)[max(each for each in (0, *changes) if each <= started_s)]
        result.append(Probe(started_s, started_s + delay_s, error, url, status))
    return result


def drill(sent, has_budget=True, ended_s=20, rate=10, **fields):
    fields = {"allowed_errors": None if has_budget else 0, "probe_rate": rate} | fields
    sent = probes(sent, rate=rate) if isinstance(sent, dict) else sorted(sent, key=lambda each: each.started_s)
    recording = Recording("fault", "processes", 1, [(0, 16383)], ended_s=40.0, has_budget=has_budget)
    recording.events, recording.outage_ended_s = [Event(5, "node", FAULT, "killed")], ended_s
    recording.application = ApplicationRecord(probes=sent, **fields)
    return evaluate(recording)


@pytest.mark.parametrize(
    ("changes", "fields", "result", "cause"),
    [
        ({}, {}, "passed", None),
        ({5: ERROR, 21: OK}, {}, "passed", None),
        ({5: ERROR, 21: OK}, {"allowed_errors": 160}, "passed", None),
        ({5: ERROR, 21: OK}, {"allowed_errors": 159}, "failed", "no-retry"),
        ({5: ERROR, 21: OK}, {"has_budget": False}, "failed", "no-retry"),
        ({5: ERROR, 21: OK}, {"must_work": ["/"]}, "failed", "no-fallback"),
        ({5: SLOW, 21: OK}, {"must_work": ["/"]}, "passed", None),
        ({5: ERROR}, {}, "failed", None),
        ({5: ERROR, 39: OK}, {"has_probe_timed_out": True}, "failed", None),
        ({5: REDIRECT}, {}, "failed", "redirects"),
        ({5: HANG, 10: OK}, {}, "failed", "hangs"),
        ({5: HANG, 10: OK}, {"has_budget": False, "allowed_errors": 50}, "passed", None),
        ({4: SLOW, 5.25: HANG, 10: OK}, {}, "failed", "hangs"),
        ({5: SLOW, 5.35: HANG, 10: OK}, {}, "failed", "queue"),
        ({5: ERROR, 6: HANG}, {}, "failed", "stuck"),
        # Errors that the fault has not caused.
        ({6: LIMITED}, {}, "not judged", "rate-limit"),
        ({6: LIMITED}, {"has_budget": False}, "not judged", "rate-limit"),
        ({5: LIMITED, 20: OK}, {}, "not judged", "rate-limit"),
        ({5: LIMITED, 20: OK}, {"has_budget": False, "allowed_errors": 150}, "passed", None),
        ({5: LIMITED, 20: OK}, {"rate": 1}, "passed", None),
        ({9: LIMITED, 20: OK}, {"rate": 1}, "not judged", "rate-limit"),
        ({5: HANG, 10: LIMITED}, {}, "failed", "hangs"),
        ({1: ERROR, 2: OK}, {}, "passed", None),
        ({1: ERROR, 2: OK}, {"has_budget": False}, "not judged", "unrelated-errors"),
        ({1: ERROR}, {}, "not judged", "unrelated-errors"),
        ({1: ERROR, 2: OK, 5: HANG, 10: OK}, {}, "failed", "hangs"),
        ({1: ERROR, 2: OK}, {"has_probe_timed_out": True}, "failed", None),
        ({5: ERROR, 21: LIMITED}, {"rate": 1, "has_probe_timed_out": True}, "not judged", "rate-limit"),
        # The load.
        ({}, {"load": CommandRecord("locust", 0, 41, was_stopped=True)}, "passed", None),
        ({}, {"load": CommandRecord("locust", 1, 41, was_stopped=True)}, "failed", None),
        ({}, {"load": CommandRecord("locust", 0, 21)}, "passed", None),
        ({}, {"load": CommandRecord("locust", 0, 19)}, "not judged", "short-load"),
    ],
)
def test_a_hang_or_a_lasting_error_fails_and_options_tighten_that(changes, fields, result, cause):
    findings = drill(changes, **fields)
    assert (findings.application.result, findings.application.cause) == (result, cause)
    assert findings.passed == (result == "passed") == (verdict(findings) == "passed")


def test_headlines_sort_the_worst_failure_first():
    drills = [
        drill({5: ERROR}, run=CommandRecord("shop", 1, 6), has_probe_timed_out=True),
        drill({5: ERROR, 6: HANG}),
        drill({}, check=CommandRecord("check", 1, 41)),
        drill({5: HANG, 10: OK}),
        drill({5: ERROR, 21: OK}, allowed_errors=0),
        drill({6: LIMITED}),
    ]
    headlines = sorted((each.headline for each in reversed(drills)), key=lambda each: each.severity)
    harms = ["exited", "not back", "check failed", "hung for 10+ s", "160 errors", "not judged"]
    assert [each.harm for each in headlines] == harms
    assert (headlines[3].cause, headlines[3].remedy) == (
        "requests wait for Redis",
        "Limit timeouts and retries (retry_timeout_s).",
    )
    assert drill({}).headline is None


def test_a_rate_limit_gets_a_rate_that_it_permits():
    findings = drill({6: LIMITED})
    assert findings.application_failures == ["the fault has not caused 340 errors of /: HTTP 429"]
    assert findings.advice[1].endswith("add --probe-rate 0.7.")
    assert drill({1: LIMITED}).application.slower_rate == 0.1


@pytest.mark.parametrize(("status", "result"), [(0, "passed"), (143, "not judged"), (137, "not judged")])
def test_without_traffic_and_probes_only_a_status_of_the_load_is_evidence(status, result):
    load = CommandRecord("locust", status, 41, was_stopped=True)
    assert drill([], load=load, is_unobserved=True).application.result == result


@pytest.mark.parametrize(("rate", "is_tested"), [(0.125, True), (0.09, False)])
def test_a_pass_says_if_no_probe_could_have_shown_a_hang(rate, is_tested):
    assert verdict(drill({}, rate=rate)) == ("passed" if is_tested else "passed, but only partly tested")


def test_each_url_has_its_own_figures():
    sent = probes({5: ERROR, 22: OK, 30: SLOW, 31: OK}, "/cart") + probes({5: SLOW, 23: OK}, "/home")
    findings = drill(sent, must_work=["/home"])
    cart, home = findings.application.urls
    assert [(each.failed, each.probes) for each in cart.phases.values()] == [(0, 50), (150, 150), (20, 200)]
    assert [round(each.median_ms) for each in home.phases.values()] == [10, 1000, 10]
    assert (cart.recovery_s, home.recovery_s) == pytest.approx((1.91, 3.9))
    assert budget_cells(findings) == {"errors": "170 of 700", "slowest": "1.0 s", "recovery": "3.9 s"}
    assert findings.passed


@pytest.mark.parametrize(
    ("has_budget", "ended_s", "is_said"), [(False, 14, True), (False, 16, False), (True, 6, False)]
)
def test_a_named_scenario_says_when_its_outage_was_too_short(has_budget, ended_s, is_said):
    notes = drill({}, has_budget, ended_s).application.notes
    assert notes == ["The outage of 9.0 s was too short to show a hang. Try --outage 15."] * is_said


def test_the_reports_begin_with_what_the_users_meet(tmp_path):
    findings = drill(probes({5: ERROR, 6: HANG}, "/<i>\a"), run=CommandRecord("shop", 143, 50, was_stopped=True))
    assert "V0.0H" in make_chart(findings).probe_plots[0].paths[0][1], "the plot of failed probes reaches its top"
    Report(tmp_path).add(findings)
    page = (tmp_path / "index.html").read_text()
    assert page.index("What your users meet") < page.index("failed probes/s") < page.index("Your application")
    JUnitFile(tmp_path / "drills.xml", "processes").add("fault", findings, 1)
    message = ElementTree.parse(tmp_path / "drills.xml").find("*/*/failure").get("message")
    assert message.startswith("application failed; /<i>")
    assert message.endswith(findings.advice[0])
    print_findings(Terminal(file=(file := io.StringIO()), width=80), findings)
    assert "before 0 of 50 failed, up to 10 ms; during 150 of 150 failed" in file.getvalue()
    assert "<i>" not in page
    assert "\a" not in page + message + file.getvalue()


def test_a_recording_of_release_0_8_keeps_its_verdict():
    sent = [{"started_s": each, "ended_s": each + 0.1, "error": "HTTP 500" * (each == 3)} for each in range(6)]
    application = {"run": None, "check": None, "url": "http://shop/", "allowed_errors": 0, "probes": sent}
    event = {"time_s": 2, "source": "node", "kind": "fault", "text": "killed \udcff"}
    fields = {"scenario": "kill-primary", "target": "processes", "seed": 1, "shards": [[0, 16383]], "events": [event]}
    findings = evaluate(Recording.from_json(json.dumps(fields | {"application": application})))
    assert findings.application_failures == ["1 of 6 probes failed (--allow-errors is 0)"]
    assert [each.url for each in findings.application.urls] == ["http://shop/"]


@pytest.mark.parametrize(("last_error_s", "works"), [(37.8, True), (38, False)])
def test_a_recovery_needs_some_time_without_errors(last_error_s, works):
    sent = probes({5: ERROR, last_error_s: OK})
    assert works_again(sent, "/", 20, CALM_S) == works
    assert works_again(sent, "/", 20, 0)
    assert not works_again(sent, "/", 40, 0)


class Site:
    """Stands for the Browser. `answer` returns the delay and the status."""

    def __init__(self, answer, urls=("/",), rate=RATE):
        self.answer, self.waiting, self.most_waiting = answer, 0, 0
        self.record = ApplicationRecord(probe_rate=rate)
        recording = Recording("fault", "processes", 1, [], events=[Event(1, "node", FAULT, "killed")])
        self.recorder = Recorder(recording)
        self.prober = Prober({url: ProbedPage(url) for url in urls}, self, self.recorder, self.record)

    async def request(self, page):
        delay_s, status = self.answer(self.recorder.now_s())
        self.waiting += 1
        self.most_waiting = max(self.most_waiting, self.waiting)
        await trio.sleep(delay_s)
        self.waiting -= 1
        return Response(status)

    async def probe(self, seconds):
        stop = trio.Event()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.prober.run, stop)
            await trio.sleep(seconds)
            at_the_end = list(self.record.probes)
            stop.set()
        return at_the_end


async def test_probes_leave_although_an_earlier_one_hangs(autojump_clock):
    site = Site(lambda now_s: (9 if 0.25 < now_s < 0.35 else 0.01, 200), ["/a", "/b"])
    urls = [each.url for each in await site.probe(1.95)]
    assert urls.count("/b") == 1, "the successes after a hang must not look like a recovery"
    assert urls.count("/a") == 10, "the other page has worked"
    assert [each.started_s for each in site.record.probes] == pytest.approx([number / 10 for number in range(20)])
    assert [each.url for each in site.record.probes] == ["/a", "/b"] * 10


@pytest.mark.parametrize(("rate", "most_waiting", "unsent"), [(None, 1, 0), (100, WAITING_MAX, 50)])
async def test_the_probes_that_wait_are_limited(autojump_clock, rate, most_waiting, unsent):
    site = Site(lambda _: (9, 200), rate=rate)
    await site.probe(1.995)
    assert (site.most_waiting, site.record.unsent_probes) == (most_waiting, unsent)


@pytest.mark.parametrize(("delay_s", "rate"), [(0.04, RATE), (0.25, 2)])
async def test_the_default_rate_does_not_overload_a_slow_application(autojump_clock, delay_s, rate):
    assert await Site(lambda _: (delay_s, 200)).prober.bearable_rate() == rate


@pytest.mark.parametrize(
    ("before", "after", "fails"), [(200, 302, True), (302, 302, False), (302, 200, False), (200, 204, False)]
)
async def test_a_page_that_turns_into_a_redirect_fails(autojump_clock, before, after, fails):
    site = Site(lambda now_s: (0.01, before if now_s < 1 else after))
    assert {each.error for each in await site.probe(2)} == {"", "HTTP 302, a redirect instead of 200" * fails}


async def test_a_redirect_fails_even_if_no_probe_has_come_before_the_fault(autojump_clock):
    site = Site(lambda now_s: (0.01, 200 if now_s < 1 else 302), ["/a", "/b"], rate=0.5)
    await site.prober.first_error()
    assert [bool(each.error) for each in await site.probe(3)] == [False, True]


TARGET = SimpleNamespace(processes=[], has_relay=False, environment=dict)


async def run(monkeypatch, status_of, **options):
    """Return the findings of the real runner. `status_of` gets the path and the time of a probe."""
    recording = Recording("fault", "processes", 1, [(0, 16383)], has_budget=True, outage_ended_s=20)
    recorder = Recorder(recording)

    async def request(_, page):
        await trio.sleep(0.01)
        status = status_of(page.url, recorder.now_s())
        return Response(status, f"HTTP {status}" * (status != 200))

    monkeypatch.setattr(Browser, "request", request)
    application = Application(probe=["/a", "/b"], recovery_timeout_s=20, **options)
    runner = ApplicationRunner(application, TARGET, recorder, False)
    async with runner.started(), runner.probing():
        await trio.sleep(5)
        recorder.add_event("node", FAULT, "killed")
        await trio.sleep(15)
        await runner.recovered()
        recording.ended_s = recorder.now_s()
        await runner.settle(has_waited=True)
    return evaluate(recording).application


@pytest.mark.parametrize("recovers_s", [20, 25])
async def test_the_rate_limit_of_one_page_does_not_fail_another(autojump_clock, monkeypatch, recovers_s):
    def status_of(url, now_s):
        return 429 if url == "/a" and now_s > 4 else 500 if 5 < now_s < recovers_s else 200

    judgement = await run(monkeypatch, status_of)
    assert (judgement.result, judgement.cause) == ("not judged", "rate-limit"), judgement.failures


@pytest.mark.parametrize(("status", "result"), [(200, "passed"), (500, "failed")])
async def test_slow_probes_get_the_time_to_show_a_recovery(autojump_clock, monkeypatch, status, result):
    judgement = await run(monkeypatch, lambda _, now_s: status if now_s > 5 else 200, probe_rate=0.1)
    assert judgement.result == result


def imitate_echo(monkeypatch, status=0):
    async def wait():
        await trio.lowlevel.checkpoint()
        return status

    @asynccontextmanager
    async def run_in_shell(command, _, add_line):
        add_line(command.removeprefix("echo "))
        yield SimpleNamespace(wait=wait)

    monkeypatch.setattr("trivet_deploy.drills.application.runner.run_in_shell", run_in_shell)


async def test_the_secrets_of_headers_stay_out_of_the_recording(monkeypatch):
    lines = [
        "Authorization: Bearer abc.def==",
        "Cookie: sid=s3cr3t-id; dark=1",
        "X-Api-Key: k3y-k3y",
        "Accept: text/html",
    ]
    text = "echo abc.def== s3cr3t-id k3y-k3y 1 text/html"
    imitate_echo(monkeypatch)
    application = Application(check=text, probe_headers=[*map(parse_header, lines)])
    recording = Recording("fault", "processes", 1, [])
    runner = ApplicationRunner(application, TARGET, Recorder(recording), False)
    await runner.finish()
    recording.application.probes.append(Probe(1, 2, "HTTP 500 no sess:k3y-k3y"))
    runner.hide_secrets()
    assert recording.application.probes[0].error == "HTTP 500 no sess:***"
    check = recording.application.check
    assert (check.command, check.output[0].text) == ("echo *** *** *** 1 text/html", "*** *** *** 1 text/html")


async def test_the_error_of_a_check_that_cannot_start_shows_no_token_or_received_cookie(monkeypatch):
    imitate_echo(monkeypatch, 127)
    application = Application(check="echo k3y-k3y 0123456789abcdef", probe_headers=[("X-Api-Key", "k3y-k3y")])
    runner = ApplicationRunner(application, TARGET, Recorder(Recording("fault", "processes", 1, [])), False)
    runner._browser.received_cookies.add("sid=0123456789abcdef")
    with pytest.raises(CannotRun, match=r"not started\n\*\*\* \*\*\*1$"):
        await runner.finish()


@pytest.mark.parametrize(("sent_rate", "is_noted"), [(7, True), (9, False)])
def test_a_rate_that_the_machine_has_missed_is_noted(sent_rate, is_noted):
    notes = drill(probes({}, rate=sent_rate)).application.notes
    assert any(f"only {sent_rate} of 10 probes a second" in note for note in notes) == is_noted


@pytest.mark.parametrize(("status", "remarks"), [(200, []), (404, ["/ answers HTTP 404"])])
def test_a_page_that_an_empty_server_excuses_is_named(status, remarks):
    judgement = drill({5: (0.01, "", status)}, traffic=TrafficRecord(has_lost_data=True)).application
    assert [each.partition(",")[0] for each in judgement.remarks] == remarks
