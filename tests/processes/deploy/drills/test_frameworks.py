"""`trivet drill frameworks`: with only the proxy's URL, no framework has an error, loses a job or runs one twice."""

import re

import pytest
from click.testing import CliRunner

from tests.support.processes import require_redis_server, run_program, start_trivet_node
from tests.support.tools import install_extra_apart
from trivet_deploy.cli.drill import drill
from trivet_deploy.internal.frameworks import ledger
from trivet_deploy.internal.frameworks.drill import Result
from trivet_deploy.internal.frameworks.ledger import Entry

pytestmark = pytest.mark.long

NAMES = ["celery", "rq", "dramatiq", "huey", "django", "celery-results", "arq"]


def run(options, *more):
    """Return the result, and by framework: jobs, failed calls, errors of the worker, lost jobs, and repeated ones."""
    result = CliRunner().invoke(drill, ["frameworks", *options.split(), *more], catch_exceptions=False)
    rows = re.findall(r"(?m)^│ ([\w-]+) +│((?: +\d+ │){5})", result.output)
    return result, {name: [int(cell) for cell in re.findall(r"\d+", cells)] for name, cells in rows}


@pytest.mark.release
@pytest.mark.timeout(1200)
def test_a_url_is_enough():
    faults, outages, restarts = 3, 1, 1
    options = f"--target no-cluster --faults {faults} --outages {outages} --proxy-restarts {restarts}"
    result, rows = run(options, "--arq-dir", str(install_extra_apart("arq")))
    assert {name: counts[1:] for name, counts in rows.items()} == dict.fromkeys(NAMES, [0] * 4), result.output
    assert min(counts[0] for counts in rows.values()) >= 5 * faults
    assert re.search(rf"(?m)^failovers: {faults} \(kill \d+, partition \d+, pause \d+\)", result.output)
    assert f"lost replies: {5 * faults} (" in result.output
    (outage_s,) = re.findall(rf"(?m)^outages: {outages} .* median ([\d.]+) s", result.output)
    assert float(outage_s) > 14
    assert f"restarts of the proxy: {restarts}, " in result.output
    (seen,) = re.findall(r"the proxy counts failovers: (\d+), receipts used: (\d+)", result.output)
    assert int(seen[0]) >= faults + outages
    assert int(seen[1]) >= faults
    assert result.exit_code == 0


@pytest.mark.release
def test_lost_replies_show_on_redis():
    require_redis_server()
    result, rows = run("--target redis --faults 2 --outages 0 --framework huey")
    assert sum(rows["huey"][3:]) > 0, result.output
    assert result.exit_code == 1


@pytest.mark.parametrize(
    ("entries", "passed"),
    [
        ([(Entry.RAN, 1), (Entry.SENT, 1, 0.5)], True),
        ([(Entry.SENT, 1, 0.5)], False),
        ([(Entry.SENT, 1, 0.5), (Entry.RAN, 1), (Entry.RAN, 1)], False),
        ([(Entry.FAILED, 1, 0.5, "Error: two\nlines"), (Entry.RAN, 1)], False),
    ],
    ids=["once", "lost", "twice", "error"],
)
def test_the_verdict_on_a_ledger(tmp_path, monkeypatch, entries, passed):
    monkeypatch.setenv(ledger.VARIABLE, str(tmp_path / "ledger"))
    for entry in entries:
        ledger.note(*entry)
    assert Result("any", ledger.read(tmp_path / "ledger"), complaints=[]).passed == passed


def test_a_restart_of_the_proxy_excuses_only_errors():
    errors = ["ConnectionError"]
    assert Result("any", ledger.Tally(), [], restart_errors=errors).passed
    assert not Result("any", ledger.Tally(sent={1}), [], restart_errors=errors).passed


# The middle one of three jobs cannot read its session in one of its two requests.
FAILING_READ = """
import sys, pytest, redis
from trivet_deploy.internal.frameworks.programs import servers, with_django

server, name = redis.Redis.from_url(servers.URL), sys.argv[1]
view = getattr(with_django, name)

def without_reads(request):
    server.execute_command("ACL SETUSER default -get")
    try:
        return view(request)
    finally:
        server.execute_command("ACL SETUSER default +get")
        setattr(with_django, name, view)

with_django.send(1)
setattr(with_django, name, without_reads)
with pytest.raises(redis.exceptions.NoPermissionError):
    with_django.send(2)
with_django.send(3)
"""


@pytest.mark.parametrize(("view", "found"), [("_add", [1, 3]), ("_take", [1, 2, 3])])
def test_a_failed_read_of_a_session_is_an_error_and_no_loss(tmp_path, monkeypatch, view, found):
    with start_trivet_node(tmp_path) as node:
        monkeypatch.setenv(ledger.VARIABLE, str(tmp_path / "ledger"))
        monkeypatch.setenv("REDIS_URL", f"redis://127.0.0.1:{node.port}")
        run_program(FAILING_READ, view)
    assert ledger.read(tmp_path / "ledger").runs == dict.fromkeys(found, 1)


def test_a_directory_without_arq(tmp_path):
    result, _ = run("--framework arq --arq-dir", str(tmp_path))
    assert (result.exit_code, "not installed: arq" in result.output) == (1, True), result.output


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("frameworks kill-primary", "runs alone"),
        ("frameworks --rounds 2", "does not take --rounds"),
        ("frameworks --target docker", "no-cluster and redis"),
        ("frameworks --target redis --sync", "only Trivet"),
        ("frameworks --target redis --proxy-restarts 1", "has no proxy"),
        ("kill-primary --outages 1", "--outages is only for"),
        ("kill-primary --faults 3", "--faults is only for"),
    ],
)
def test_options_that_do_not_fit(arguments, message):
    result = CliRunner().invoke(drill, arguments.split())
    assert (result.exit_code, message in result.output) == (2, True), result.output
