"""From the bytes of an application to its verdict, without servers and in virtual time."""

import json
import random
from itertools import accumulate
from xml.etree import ElementTree

import attrs
import msgspec
import pytest
import trio

from trivet_deploy.drills.application.masking import masked, secrets_in, with_url_forms, without_secrets
from trivet_deploy.drills.application.watcher import OWN_NAME, GapMeter, Watcher
from trivet_deploy.drills.checkers.findings import evaluate
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import (
    ApplicationRecord,
    CommandRecord,
    Gap,
    Line,
    Probe,
    Recording,
    TrafficRecord,
    Wait,
    WriteCounts,
)
from trivet_deploy.drills.report.conclusion import print_standard_conclusion
from trivet_deploy.drills.report.files import Report
from trivet_deploy.drills.report.junit import JUnitFile
from trivet_deploy.drills.report.tables import verdict
from trivet_deploy.faults.activities import Activity, Work
from trivet_deploy.faults.traffic import ACTIVITIES_MAX, Summary, Traffic, Watch, WatchedServers
from trivet_deploy.tables import Terminal
from trivet_wire.replies import encode_command

OLD, NEW, OTHER, SENTINEL, PROXY = range(7001, 7006)
# The key b is in the first shard, and a in the second.
LAYOUT = WatchedServers([8191, 16383], [SENTINEL], PROXY, OWN_NAME)
PARTLY = "passed, but only partly tested"
STOPPED = CommandRecord("shop", 143, 99, was_stopped=True)


def notification(event, channel, kind="*"):
    return f"{kind}3\r\n${len(event)}\r\n{event}\r\n${len(channel)}\r\n{channel}\r\n:1"


def subscription(channel):
    return f"SUBSCRIBE {channel}", notification("subscribe", channel)


SET = ("SET b 1", "+OK")
GET = ("GET b", "$-1")
BLPOP = ("BLPOP b 0", None)
SUBSCRIBE = ("SUBSCRIBE news", notification("subscribe", "news"))


class Drill:
    """The relay's side of a drill. Each exchange takes a millisecond."""

    def __init__(self, clock=None):
        self.now_s = 0.0
        self.traffic = Traffic(LAYOUT, clock or (lambda: self.now_s))
        self.record = TrafficRecord()

    def connect(self, port, *exchanges, by_endpoint=False):
        watch = Watch(self.traffic, port, by_endpoint)
        self.talk(watch, *exchanges)
        return watch

    def talk(self, watch, *exchanges):
        for request, reply in exchanges:
            self.now_s += 0.001
            for byte in encode_command(request.encode().split()) if request else b"":
                watch.from_client(bytes([byte]))
            for byte in f"{reply}\r\n".encode() if reply else b"":
                watch.from_server(bytes([byte]))

    def summary(self):
        return msgspec.convert(json.loads(json.dumps(attrs.asdict(self.traffic.summary()))), Summary)

    def fault(self, closes=True):
        self.now_s += 1
        self.record.before = self.summary()
        self.record.expected = self.record.before.activities
        # One exchange stands for steady work. test_comparison.py has real rhythms.
        for each in self.record.expected:
            each.rhythm.beats = 100
        self.record.waiters = {each.text: 1 for each in self.record.expected if each.waits_at}
        for watch in list(self.traffic.watches) if closes else ():
            watch.ended(by_client=False)

    def wait(self, seconds=5, has_exited=False):
        self.now_s += seconds
        fault_s = self.record.before.time_s
        self.record.wait = Wait(self.summary(), fault_s, fault_s, [OLD], 10, has_exited)

    def findings(self, **fields):
        self.record.final = self.summary()
        return findings_of(traffic=self.record, **fields)


def findings_of(run=STOPPED, **fields):
    application = ApplicationRecord(run, **fields)
    return evaluate(Recording("kill-primary", "processes", 1, [(0, 16383)], ended_s=9.0, application=application))


@pytest.fixture
def drill():
    return Drill()


def test_the_json_of_a_verdict_is_flat_and_has_the_same_keys_without_traffic(drill):
    drill.connect(OLD, SET)
    drill.fault()
    drill.wait()
    failed, passed = drill.findings().application.as_json(), findings_of().application.as_json()
    assert list(failed) == list(passed)
    assert (failed["cause"], failed["has_recovered"], failed["missing"][0]["name"]) == ("gave-up", False, "SET b")
    assert "--may-end" in failed["remedy"]
    assert (passed["remedy"], passed["has_recovered"], passed["missing"]) == (None, None, [])


@pytest.mark.parametrize(
    ("before", "after", "cause"),
    [
        ([SET], [SET], None),
        ([SET], [("SET b 1", "-READONLY no"), SET], None),
        ([SET], [SET, ("INCR b", "-WRONGTYPE no")], None),
        ([BLPOP], [BLPOP], None),
        ([("BRPOP b {b}2 1", "_")], [("BRPOP {b}2 b 1", "_")], None),
        ([SET, SUBSCRIBE], [SET, SUBSCRIBE], None),
        ([SUBSCRIBE], [("SUBSCRIBE reply", notification("subscribe", "reply", ">"))], None),
        ([subscription("task-1a"), subscription("task-2b")], [subscription("task-1c")], None),
        ([SUBSCRIBE, subscription("task-1a")], [subscription("task-1c")], "not-resubscribed"),
        ([("BLPOP app:jobs 0", None), ("BLPOP app:reply:1 1", "_")], [("BLPOP app:reply:2 1", "_")], "gave-up"),
        ([SET], [], "gave-up"),
        ([SET], [("PING", "+PONG"), ("SET a 1", "+OK")], "gave-up"),
        ([SET], [("MULTI", "+OK"), ("SET b 1", "+QUEUED")], "gave-up"),
        ([SET, BLPOP], [SET], "gave-up"),
        ([SET, GET], [GET], "gave-up"),
        ([SET, SUBSCRIBE], [SET], "not-resubscribed"),
        # A worker has crashed beside its producer. Its subscription is not to blame.
        ([SET, BLPOP, SUBSCRIBE], [SET], "gave-up"),
        ([SET], [SET, ("SET b 1", "-READONLY no")], "old-primary"),
        ([SET], [("MULTI", "+OK"), ("SET b 1", "-READONLY no"), ("EXEC", "-EXECABORT no")], "old-primary"),
        ([SET], [("SET b 1", "-MOVED 3300 h:1")], "ignores-redirect"),
        ([SET], [("SET b 1", "-NOAUTH no")], "no-login"),
        ([SET], [("SELECT 2", "+OK"), SET], "wrong-database"),
        ([SET, ("EVALSHA f 1 b", ":1")], [SET, ("EVALSHA f 1 b", "-NOSCRIPT no")], "missing-script"),
    ],
)
def test_each_activity_must_work_again(drill, before, after, cause):
    for exchange in before:
        drill.connect(OLD, exchange)
    drill.fault()
    drill.connect(NEW, *after)
    drill.wait()
    findings = drill.findings()
    assert (findings.passed, findings.application.cause) == (cause is None, cause)


@pytest.mark.parametrize("exchange", [BLPOP, SUBSCRIBE, ("GET b", None)])
def test_waiting_at_a_paused_node_is_no_work(drill, exchange):
    drill.connect(OLD, exchange)
    drill.fault(closes=False)
    drill.wait()
    assert drill.findings().application.cause == "no-timeout"


@pytest.mark.parametrize(("times_out", "cause"), [(False, "no-timeout"), (True, "dead-node")])
def test_new_connections_to_a_paused_node_are_to_blame_only_after_a_timeout(drill, times_out, cause):
    drill.connect(OLD, GET, ("GET b", None)).ended(by_client=True)
    first = drill.connect(OLD, GET)
    drill.fault(closes=False)
    drill.talk(first, ("GET b", None))
    drill.now_s += 3
    if times_out:
        first.ended(by_client=True)
    drill.connect(OLD, ("GET b", None))
    drill.wait()
    assert drill.findings().application.cause == cause


@pytest.mark.parametrize("has_probe_timed_out", [False, True])
@pytest.mark.parametrize(
    ("has_exited", "harm", "cause"), [(False, "not back in 10 s", "no-timeout"), (True, "exited", "exited")]
)
def test_a_crash_at_the_drills_cleanup_does_not_hide_a_hang(drill, has_probe_timed_out, has_exited, harm, cause):
    drill.connect(OLD, BLPOP)
    drill.fault(closes=False)
    drill.wait(has_exited=has_exited)
    findings = drill.findings(run=CommandRecord("worker", 1, 8), has_probe_timed_out=has_probe_timed_out)
    assert (findings.headline.harm, findings.application.cause) == (harm, cause)


@pytest.mark.parametrize(("restored", "cause"), [(0, "not-resubscribed"), (1, "no-notifications"), (2, None)])
def test_keyspace_notifications_must_arrive_again(drill, restored, cause):
    exchanges = [subscription("__keyspace@0__:b"), ("", notification("message", "__keyspace@0__:b"))]
    drill.connect(OLD, *exchanges)
    drill.fault()
    drill.connect(NEW, *exchanges[:restored])
    drill.wait()
    findings = drill.findings()
    assert (findings.passed, findings.application.cause) == (cause is None, cause)


def test_a_redirection_by_the_returned_node_comes_too_late(drill):
    drill.connect(OLD, SET)
    drill.fault()
    drill.wait()
    drill.connect(OLD, ("SET b 1", "-MOVED 3300 h:1"))
    drill.connect(NEW, SET)
    assert drill.findings().application.cause == "dead-node"


def test_a_process_that_recovers_does_not_hide_one_that_writes_to_a_replica(drill):
    stale = drill.connect(OLD, SET)
    drill.fault(closes=False)
    drill.talk(stale, ("SET b 1", "-READONLY no"))
    drill.connect(NEW, SET)
    drill.wait(0.1)
    assert drill.findings().application.cause == "old-primary"


@pytest.mark.parametrize("write", ["SET b 1", "DEL rare"])
@pytest.mark.parametrize(
    ("by_endpoint", "closes", "cause"), [(True, False, "old-primary"), (True, True, None), (False, False, None)]
)
def test_a_good_connection_does_not_hide_one_that_has_got_readonly(drill, write, by_endpoint, closes, cause):
    stale = drill.connect(OLD, SET, by_endpoint=by_endpoint)
    drill.fault(closes=False)
    drill.talk(stale, (write, "-READONLY no"), GET)
    drill.connect(NEW, SET, by_endpoint=by_endpoint)
    if closes:
        stale.ended(by_client=True)
    drill.wait()
    findings = drill.findings()
    assert (findings.passed, findings.application.cause) == (cause is None, cause)


def transaction(*results):
    queued = [(request, "+QUEUED") for request in ("SELECT 0", "GET b", "EVALSHA f 1 b")]
    refused = [("MULTI", "-ERR nested"), ("WATCH b", "-ERR inside MULTI")]
    return [("MULTI", "+OK"), *refused, *queued, ("EXEC", "\r\n".join(["*3", "+OK", *results]))]


@pytest.mark.parametrize(
    ("results", "errors", "missing"),
    [
        (["$4\r\n\r\n-x", "*1\r\n:1"], {}, []),
        (["$1\r\nx", "-NOSCRIPT no"], {"NOSCRIPT": 1}, ["script f b"]),
        (["-WRONGTYPE no", "-NOSCRIPT no"], {"WRONGTYPE": 1, "NOSCRIPT": 1}, ["GET b", "script f b"]),
    ],
)
def test_an_error_in_the_reply_of_exec_belongs_to_its_command(drill, results, errors, missing):
    drill.connect(OLD, *transaction("_", ":1"))
    drill.fault()
    drill.connect(NEW, *transaction(*results))
    drill.wait()
    judgement = drill.findings().application
    assert (judgement.traffic.errors, [each.name for each in judgement.missing]) == (errors, missing)


@pytest.mark.parametrize(
    ("after", "has_lost_data", "cause"),
    [
        ([], True, None),
        ([], False, "gave-up"),
        ([("XACK b g 1", "-NOGROUP no")], True, "lost-data"),
        ([("XACK b g 1", "-ERR no such key")], True, "lost-data"),
        ([("XACK b g 1", "-NOGROUP no"), ("XACK b g 1", ":0")], True, None),
    ],
)
def test_after_an_empty_restart_only_errors_count_against_work_that_has_ended(drill, after, has_lost_data, cause):
    drill.connect(OLD, ("XACK b g 1", ":1"))
    drill.fault()
    drill.record.has_lost_data = has_lost_data
    drill.connect(NEW, *after)
    drill.wait(10)
    findings = drill.findings(check=CommandRecord("check", int(has_lost_data), 9))
    assert (verdict(findings), findings.application.cause) == ("application failed" if cause else PARTLY, cause)


@pytest.mark.parametrize(
    ("printed", "after", "status", "result", "said"),
    [
        ("Uncaught TypeError: nil", [GET], 0, "application failed", "stops after TypeError: nil"),
        ("ConnectionError: refused", [GET], 0, PARTLY, "SET b did not return: the data that it needs may be gone"),
        ("Uncaught TypeError: nil", [GET, SET], 1, PARTLY, "The check ended with status 1, which the empty server"),
        ("Uncaught TypeError: nil", [GET, SET, ("INCR b", ":1")], 0, "passed", "\npassed\n"),
    ],
)
def test_an_empty_server_excuses_no_crash_and_nothing_in_silence(
    drill, capsys, *, printed, after, status, result, said
):
    drill.connect(OLD, SET, GET)
    drill.fault()
    drill.record.has_lost_data = True
    drill.connect(NEW, *after)
    drill.wait(10)
    run = attrs.evolve(STOPPED, output=[Line(2, printed)])
    findings = drill.findings(run=run, check=CommandRecord("check", status, 9))
    print_standard_conclusion(Terminal(), [findings], 1, [], None)
    assert verdict(findings) == result
    assert said in capsys.readouterr().out


@pytest.mark.parametrize(("after", "cause"), [([GET], "lost-data"), ([], None)])
def test_an_empty_server_explains_a_failing_page_only_if_commands_work(drill, after, cause):
    drill.connect(OLD, GET)
    drill.fault()
    drill.record.has_lost_data = True
    drill.connect(NEW, *after)
    drill.wait(10)
    probes = [Probe(2, 3, "HTTP 500", "/", 500)]
    drill.record.offset_s = -1
    findings = drill.findings(probes=probes, has_probe_timed_out=True)
    assert (findings.application.cause, "--set appendonly=yes" in findings.headline.remedy) == (cause, bool(cause))


@pytest.mark.parametrize(
    ("usual_rate", "probe_rate", "attempts", "is_hasty"),
    [(10, 10, 2552, True), (30, None, 2552, True), (10, 10, 11 * 10 * 15, False), (30, None, 4 * 30 * 15, False)],
)
def test_a_busy_application_does_not_hide_hasty_retries(drill, usual_rate, probe_rate, attempts, is_hasty):
    drill.connect(OLD, *[SET] * usual_rate)
    drill.fault()
    for _ in range(attempts):
        drill.connect(OLD, by_endpoint=True).ended(by_client=False)
    drill.connect(NEW, SET)
    drill.wait(15)
    assert verdict(drill.findings(probe_rate=probe_rate)) == "passed" + ", but retries without a pause" * is_hasty


def test_pages_that_use_redis_again_show_that_no_circuit_breaker_is_open(drill):
    drill.connect(OLD, SET, GET)
    drill.fault()
    drill.connect(NEW, GET)
    drill.wait(20)
    run = attrs.evolve(STOPPED, output=[Line(2, "heartbeat stopped: ReadOnlyError: no")])
    assert drill.findings(run=run, probes=[Probe(1, 2)]).headline.cause == "stops after ReadOnlyError: no"


def test_the_relay_hides_a_token_in_the_form_of_a_url(drill):
    secrets = secrets_in([("Authorization", "Bearer Zk3+9aQ/77xLmP0q==")], [], [])
    drill.traffic = Traffic(attrs.evolve(LAYOUT, secrets=list(secrets)), lambda: 0)
    drill.connect(OLD, ("GET rl:Zk3%2B9aQ%2F77xLmP0q%3D%3D", "$-1"))
    assert [list(each.keys) for each in drill.summary().activities] == [["rl:***"]]


@pytest.mark.parametrize(("pause_s", "expected"), [(0.5, "passed"), (4, PARTLY)])
def test_an_outage_between_two_requests_is_only_a_partial_test(drill, pause_s, expected):
    watch = drill.connect(OLD, SET)
    drill.now_s += pause_s
    drill.talk(watch, SET)
    drill.fault()
    drill.connect(NEW, SET)
    drill.wait()
    recording = drill.findings().recording
    recording.outage_ended_s = 1.2
    assert verdict(evaluate(recording)) == expected


def test_a_report_has_no_key_behind_a_pattern(drill, tmp_path):
    write = ("SET {b}:session:7firstSessionOfAda 1", "+OK")
    drill.connect(OLD, write, (write[0], None))
    drill.fault()
    drill.connect(NEW, write)
    drill.wait()
    Report(tmp_path).add(findings := drill.findings())
    assert findings.application.traffic.resent_writes == {"SET {b}:session:*": 1}
    assert [path for path in tmp_path.iterdir() if "SessionOfAda" in path.read_text()] == []


def test_renewed_cookies_are_hidden_afterwards_and_stay_different_keys(drill):
    sessions = ["7firstSessionOfAda", "7otherSessionOfAda"]
    drill.connect(OLD, *((f"GET {{b}}:{each}", "$-1") for each in sessions))
    record = ApplicationRecord(CommandRecord("shop", output=[Line(1, f"{sessions[1]} has orders")]))
    record.traffic = TrafficRecord(final=drill.summary())
    shown = without_secrets(record, [], ["last=orders", *(f"sid={each}" for each in sessions)])
    assert shown.run.output == [Line(1, "***1 has orders")]
    assert [list(each.keys) for each in shown.traffic.final.activities] == [["{b}:***2", "{b}:***1"]]


@pytest.mark.parametrize(
    ("resets", "probe_rate", "is_hasty"), [(400, None, True), (250, None, False), (400, 10, False), (900, 10, True)]
)
def test_retries_without_a_pause_get_a_but(drill, resets, probe_rate, is_hasty):
    drill.connect(OLD, SET)
    drill.fault()
    for _ in range(resets):
        drill.connect(OLD, by_endpoint=True).ended(by_client=False)
    drill.connect(NEW, SET)
    drill.wait()
    findings = drill.findings(probe_rate=probe_rate)
    assert verdict(findings) == "passed" + ", but retries without a pause" * is_hasty
    assert any(f"{resets} failed attempts in 5 s" in each for each in findings.application.notes) == is_hasty


@pytest.mark.parametrize(
    ("writes", "later_rate", "is_multiplied"),
    [
        pytest.param([30, 60, 60, 60], 10, True, id="twice"),
        pytest.param([30, 45, 45, 45], 10, False, id="half as many more"),
        pytest.param([30, 200, 60, 30], 10, False, id="a backlog"),
        pytest.param([9, 18, 18, 18], 10, False, id="too few"),
        pytest.param([200, 400, 400, 400], 10, False, id="a loop"),
        pytest.param([30, 30, 30, 30], 5, False, id="a timer beside fewer probes"),
    ],
)
def test_writes_that_stay_multiplied_get_a_but(drill, writes, later_rate, is_multiplied):
    drill.connect(OLD, SET)
    drill.fault()
    drill.connect(NEW, SET)
    drill.wait()
    counts = accumulate([1, writes[0], 0, *writes[1:]])
    drill.record.tallies = [WriteCounts(3 * number, {"SET b": count}) for number, count in enumerate(counts)]
    times_s = [each / 10 for each in range(60)] + [6 + each / later_rate for each in range(9 * later_rate)]
    findings = drill.findings(probes=[Probe(each, each + 0.01) for each in times_s], probe_rate=10)
    assert verdict(findings) == "passed" + ", but writes multiplied" * is_multiplied


@pytest.mark.parametrize(
    ("printed", "reply", "probes", "cause", "explanation"),
    [
        ("", None, [], "gave-up", "it no longer sends these commands, and has printed no error"),
        ("", "-READONLY no", [], "gave-up", "it stops after this error: READONLY"),
        ("12:00 rq.ReadOnlyError: no", None, [], "gave-up", "it stops after this error: ReadOnlyError: no"),
        ("ReadOnlyError: no", None, [Probe(1, 2)], "stays-away", "its pages work, but it has not sent these"),
        ("Uncaught OSError: \a", None, [Probe(1, 2)], "gave-up", "it stops after this error: OSError: \\x07"),
    ],
)
def test_the_cause_of_silence_is_what_the_application_has_shown(drill, *, printed, reply, probes, cause, explanation):
    drill.connect(OLD, SET)
    drill.fault()
    if reply:
        drill.connect(OLD, ("SET b 1", reply)).ended(by_client=True)
    drill.traffic.totals.connected_s.clear()
    drill.wait(20)
    judgement = drill.findings(run=attrs.evolve(STOPPED, output=[Line(2, printed)]), probes=probes).application
    assert (judgement.cause, judgement.advice.explanation[: len(explanation)]) == (cause, explanation)
    assert "--recovery-timeout" in judgement.advice.remedy


@pytest.mark.parametrize(
    ("before", "after", "is_new"),
    [
        ("sess:7bQx", "sess:VKLP_7bQx", False),
        ("sess:VKLP_7bQx", "sess:7bQx", False),
        ("sess:7bQx", "sess:ab/7bQx", False),
        ("sess:7bQx", "sess:count", True),
        ("job:17", "job:17:error", True),
        ("job:17:result", "job:17", True),
        ("job.17", "job.17.error", True),
        ("job/17", "job/17/error", True),
        ("sess:7bQx", "user:7bQx", True),
    ],
)
def test_a_token_that_begins_like_a_word_is_no_new_work(drill, before, after, is_new):
    drill.connect(OLD, (f"SET {{b}}{before} 1", "+OK"))
    drill.fault()
    drill.connect(NEW, (f"SET {{b}}{after} 1", "+OK"))
    drill.wait()
    findings = drill.findings()
    assert (verdict(findings), bool(findings.application.remarks)) == (
        "application failed" if is_new else "passed",
        is_new,
    )


def test_a_cache_that_has_become_full_passes(drill):
    drill.connect(OLD, GET, SET)
    drill.fault()
    drill.connect(NEW, ("GET b", "+1"))
    drill.wait()
    assert verdict(drill.findings()) == "passed, but only partly tested"


@pytest.mark.parametrize(("after", "cause"), [([SET], None), ([], "exited")])
def test_a_job_may_end_when_it_has_worked_again(drill, after, cause):
    drill.connect(OLD, SET)
    drill.fault()
    drill.connect(NEW, *after).ended(by_client=True)
    drill.wait(has_exited=True)
    findings = drill.findings(run=CommandRecord("job", 0, 5))
    assert (findings.passed, findings.application.cause) == (cause is None, cause)


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"traffic": TrafficRecord(spared=[Activity(Work.WRITES)])}, "application not reached"),
        ({"traffic": TrafficRecord(expected=[Activity(Work.BLOCKING)])}, "application not reached"),
        ({"traffic": TrafficRecord(), "probes": [Probe(1, 2)]}, "application not reached"),
        ({"is_unobserved": True}, "application not judged"),
        ({"is_unobserved": True, "probes": [Probe(1, 2)]}, "passed"),
        ({"is_unobserved": True, "probes": [Probe(1, 2)], "has_probe_timed_out": True}, "application failed"),
        ({"is_unobserved": True, "check": CommandRecord("true", 0, 9)}, "passed"),
    ],
)
def test_a_pass_needs_evidence(fields, text):
    assert verdict(findings_of(**fields)) == text


def test_a_write_that_is_sent_again_fails_only_with_the_check(drill):
    watch = drill.connect(OLD, SET, ("RPUSH b 1", ":1"))
    drill.fault(closes=False)
    drill.traffic.lose_reply(OLD, "RPUSH b")
    drill.talk(watch, ("RPUSH b 2", "-OOM no"), ("SET b 1", None), ("RPUSH b 2", None))
    assert watch.from_server(b"+OK\r\n:2\r\n") == b"+OK\r\n"
    watch.ended(by_client=False)
    drill.connect(NEW, SET, ("RPUSH b 2", ":3"), ("RPUSH b 2", ":4"))
    drill.wait()
    judgement = drill.findings().application
    figures = judgement.traffic
    assert (figures.resent_writes, figures.errors, figures.reconnections) == ({"RPUSH b": 1}, {"OOM": 1}, 1)
    assert verdict(drill.findings()) == "passed, but writes sent again"
    assert drill.findings(check=CommandRecord("false", 1, 9)).application.cause == "repeated-write"


@pytest.mark.parametrize(("words", "resent"), [("OPEN", {}), ("BOOKMARKS BUSY", {"INCR b": 1})])
def test_only_writes_without_receipts_count_as_sent_again(drill, words, resent):
    watch = drill.connect(OLD, (f"RECEIPTS {words}", "+id"), ("RECEIPTS ACK 0", None), SET, ("INCR b", None))
    watch.ended(by_client=False)
    drill.connect(NEW, ("INCR b", ":1"))
    assert (drill.summary().unanswered, drill.summary().resent) == (1, resent)


@pytest.mark.parametrize(("reply", "resent"), [("-READONLY no", {}), (":1", {"INCR b": 1})])
def test_writes_that_a_replica_would_refuse_do_not_count_as_sent_again(drill, reply, resent):
    drill.connect(OLD, ("INCR b", reply), ("INCR b", None)).ended(by_client=True)
    drill.connect(NEW, ("INCR b", ":2"))
    assert drill.summary().resent == resent


def test_a_connection_counts_as_refused_until_it_works_or_ends(drill):
    first, second = (drill.connect(OLD, ("INCR b", "-READONLY no")) for _ in range(2))
    assert drill.summary().refused == 2
    drill.talk(first, ("INCR b", ":1"))
    second.ended(by_client=True)
    assert drill.summary().refused == 0


def test_only_the_application_counts(drill):
    drill.connect(OLD, (f"HELLO 3 SETNAME {OWN_NAME}", "%0"), SET)
    drill.connect(SENTINEL, SUBSCRIBE)
    drill.connect(PROXY, GET)
    drill.connect(OLD, GET, SET)
    assert [(each.work, each.ports) for each in drill.summary().activities] == [("reads", [PROXY])]


@pytest.mark.parametrize("kind", "*>")
def test_messages_do_not_count_as_replies(drill, kind):
    confirmations = [("", notification("subscribe", name, kind)) for name in "xy"]
    watch = drill.connect(OLD, ("SUBSCRIBE x y", None), *confirmations, ("PING", notification("message", "x", kind)))
    assert {each.name: each.waits_at for each in drill.summary().activities} == {"x": [OLD], "y": [OLD], "": []}
    drill.talk(watch, ("UNSUBSCRIBE", "+PONG"), *(("", notification("unsubscribe", name, kind)) for name in "xy"))
    drill.talk(watch, ("LRANGE b 0 -1", notification("message", "x")))
    assert watch.awaited() == []


def test_if_no_connection_is_open_the_next_one_hangs(drill):
    drill.traffic.hang([OLD])
    assert not drill.summary().has_struck
    assert [drill.connect(port, SET).hangs for port in (OTHER, OLD, OLD)] == [False, True, False]
    assert drill.summary().has_struck


def test_many_names_do_not_displace_the_lasting_activities(drill):
    drill.connect(OLD, SET, SUBSCRIBE)
    drill.summary()
    for database in range(2 * ACTIVITIES_MAX):
        drill.connect(OLD, (f"SELECT {database}", "+OK"), GET)
    activities = drill.summary().activities
    assert len(activities) == ACTIVITIES_MAX + 1
    assert {each.text for each in activities} == {"SET b", "subscription to news", "GET b", "reads"}


def test_no_password_or_value_is_kept(drill):
    drill.connect(OLD, ("AUTH secret", "-WRONGPASS secret"), ("SET b secret", "-ERR secret"), ("EVAL x 0 secret", ":1"))
    assert drill.summary().errors == {"WRONGPASS": 1, "ERR": 1}
    assert "secret" not in repr(drill.summary())
    assert masked("redis://:a%2Fb@h -a a/b data/base", with_url_forms(["a/b"])) == "redis://:***@h -a *** data/base"


def test_the_usual_pause_of_an_activity_is_no_outage():
    gaps = []
    meter = GapMeter(gaps, 0)
    for worked_s, now_s in [(0, 0.9), (1, 1.9), (1, 2.9), (1, 3.9), (4, 4.1), (4, 6)]:
        meter.note(Activity(Work.READS), worked_s, now_s, usual_pause_s=1)
    assert gaps == [Gap("reads", 1, 4, is_over=True), Gap("reads", 4, 6)]


async def without_thread(function):
    return function()


async def test_an_activity_that_waits_for_a_slow_server_is_lasting(autojump_clock, nursery, monkeypatch):
    async def writer():
        while True:
            watch = drill.connect(OLD, ("SET b 1", None))
            await trio.sleep(9)
            drill.talk(watch, ("", "+OK"))

    monkeypatch.setattr(trio.to_thread, "run_sync", without_thread)
    drill = Drill(trio.current_time)
    drill.connect(OLD, SUBSCRIBE)
    nursery.start_soon(writer)
    watcher = Watcher(drill, LAYOUT, Recorder(findings_of().recording), 60, lambda: False)
    await watcher.choose_shard([OLD, OTHER], None, random.Random(1))
    assert {each.work for each in watcher.record.expected} == {"writes", "subscription"}


@pytest.mark.parametrize("period_s", [0.05, 7])
@pytest.mark.parametrize("seed", range(3))
async def test_the_drill_aims_at_what_the_application_keeps_doing(autojump_clock, nursery, monkeypatch, seed, period_s):
    async def application():
        drill.connect(OLD, SET, GET)
        while True:
            await trio.sleep(period_s)
            drill.connect(OTHER, ("GET a", "$-1")).ended(by_client=True)

    monkeypatch.setattr(trio.to_thread, "run_sync", without_thread)
    drill = Drill(trio.current_time)
    nursery.start_soon(application)
    watcher = Watcher(drill, LAYOUT, Recorder(findings_of().recording), 60, lambda: False)
    assert await watcher.choose_shard([OLD, OTHER], None, random.Random(seed)) == 1
    assert [each.id for each in watcher.record.expected + watcher.record.spared] == [("reads", 1, 0, "a", "GET")]
    watcher.changed([OTHER], [])
    assert not await watcher.has_recovered(60)
    await trio.sleep(2 * period_s)
    assert await watcher.has_recovered(60)


def test_all_reports_begin_with_the_application(drill, tmp_path):
    drill.connect(OLD, ("SUBSCRIBE <i>\a", notification("subscribe", "<i>\a")))
    drill.fault()
    drill.wait()
    findings = drill.findings()
    assert Recording.from_json(findings.recording.to_json()) == findings.recording
    Report(tmp_path).add(findings)
    JUnitFile(tmp_path / "drills.xml", "processes").add("kill-primary", findings, 1)
    page = (tmp_path / "index.html").read_text()
    junit = "".join(ElementTree.parse(tmp_path / "drills.xml").getroot().itertext())
    for text in (page, junit):
        assert text.index("it has not subscribed again") < text.index("reconnections") < text.index("Data of the")
        assert "\a" not in text
    assert "<i>" not in page
    assert next(tmp_path.glob("*.json")).read_text().startswith('{"application": {"result": "failed"')
