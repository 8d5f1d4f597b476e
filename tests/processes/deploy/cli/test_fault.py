"""`trivet run --faults` offers each fault over HTTP and as `trivet fault`, only to those who have its token."""

import contextlib
import json
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import psutil
import pytest
import redis
from click.testing import CliRunner

from tests.support.manual import ROOT, environment_with, examples, run_block
from tests.support.processes import HOST, TRIVET, call, wait_until
from tests.support.remote_faults import FaultsClient
from trivet_deploy.cli.group import trivet
from trivet_deploy.faults import clock, disk
from trivet_wire.connection import ErrorReply

pytestmark = pytest.mark.long

# On a busy machine, no failover may happen that a test has not asked for.
PATIENT = ("--down-after-ms", "20000")


@contextlib.contextmanager
def served(*options):
    """SIGTERM must reach the command in spite of the threads, and the end must be silent, even during faults."""
    words = [*TRIVET, "run", "--faults", *options, "--", "sh", "-c", 'echo "$TRIVET_FAULTS_URL"; exec sleep 3600']
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            faults = FaultsClient(process.stdout.readline().strip())
            assert faults.url.startswith("http://"), faults.url + process.stdout.read()
            faults.pid = process.pid
            yield faults
        finally:
            process.terminate()
        assert (process.communicate(timeout=120)[0], process.returncode) == ("", 143)


@pytest.fixture(scope="module")
def shared_node():
    with served() as faults:
        (faults.port,) = faults.servers("port")
        yield faults
        faults.begin("kill", duration_s=3600)


@pytest.fixture
def node(shared_node):
    shared_node.ask("POST", "/reset")
    return shared_node


@pytest.fixture(scope="module")
def shared_cluster():
    with served("--primaries", "2", *PATIENT) as faults:
        yield faults


@pytest.fixture
def cluster(shared_cluster):
    shared_cluster.ask("POST", "/reset")
    return shared_cluster


def outcome(port, *request):
    """Return the reply, the code of an error, or "broken"."""
    try:
        reply = call(port, *request)
    except ConnectionError:
        return "broken"
    return reply.code if isinstance(reply, ErrorReply) else reply


def fault(url, *words):
    return CliRunner().invoke(trivet, ["fault", *words], env={"TRIVET_FAULTS_URL": url, "TRIVET_FAULTS_TOKEN": None})


@pytest.mark.release
def test_faults_are_off_by_default_even_inside_a_run_that_has_them(node):
    words = [*TRIVET, "run", "--", *TRIVET, "fault", "kill"]
    environment = environment_with(TRIVET_FAULTS_URL=node.url, TRIVET_FAULTS_TOKEN=node.url.rpartition("/")[2])
    done = subprocess.run(words, env=environment, capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 1
    assert "TRIVET_FAULTS_URL is not set" in done.stderr
    assert node.servers("state") == ["running"]


def test_it_listens_only_on_loopback(node):
    listening = [each.laddr for each in psutil.Process(node.pid).net_connections("tcp") if each.status == "LISTEN"]
    assert (HOST, urlsplit(node.url).port) in listening
    assert {each.ip for each in listening} == {HOST}


def test_a_request_needs_the_token_and_must_not_come_from_a_web_page(node):
    base, _, token = node.url.rpartition("/")
    for url, headers in [
        (base, {}),
        (node.url[:-1], {}),
        (f"{base}/%C3%A4", {}),
        (base, {"Authorization": "Bearer wrong"}),
        (node.url, {"Origin": "null"}),
    ]:
        status, answer = FaultsClient(url).send("POST", "/faults/kill", headers=headers)
        assert status == 403
        assert token not in answer["error"]
    assert node.servers("state") == ["running"]
    assert FaultsClient(base).send("POST", "/faults/pause", headers={"Authorization": f"Bearer {token}"})[0] == 200
    assert node.servers("state") == ["paused"]


@pytest.mark.parametrize(
    ("options", "token", "error"),
    [
        ("--faults-port 0", None, "need --faults"),
        ("--faults", "short", "12 to 200"),
        ("--faults-bind a", None, "octets"),
        ("--faults --faults-bind 0.0.0.0", None, "they need --password"),
    ],
)
def test_wrong_options_start_nothing(options, token, error):
    result = CliRunner().invoke(trivet, ["run", *options.split(), "true"], env={"TRIVET_FAULTS_TOKEN": token})
    assert result.exit_code == 2
    assert error in result.output


@pytest.mark.release
def test_a_port_that_is_taken_is_an_error(node):
    words = [*TRIVET, "run", "--faults", "--faults-port", str(urlsplit(node.url).port), "echo", "ran"]
    done = subprocess.run(words, capture_output=True, text=True, check=False, timeout=120)
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr.startswith("Error: cannot serve the faults at")


def test_a_bad_request_gets_its_reason_and_changes_nothing(node):
    with redis.Redis(HOST, node.port) as client:
        client.set("a", 1)
        connection = client.client_id()
        for request, body, status, reason in [
            ("POST /faults/kil", None, 404, "The faults are: kill, pause"),
            ("GET /faults/kill", None, 404, "has the ID"),
            ("GET /reset", None, 404, "POST /reset"),
            ("DELETE /faults/", None, 404, "has the ID"),
            ("POST /reset", {"keep": True}, 400, "no argument 'keep'"),
            ("POST /faults/kill?duration_s=1", None, 400, "as JSON"),
            ("POST /faults/kill", "{", 400, "JSON object"),
            ("POST /faults/kill", "[1]", 400, "JSON object"),
            ("POST /faults/kill", b'{"nodes": "\xff"}', 400, "JSON object"),
            ("POST /faults/kill", '{"duration_s": NaN}', 400, "JSON object"),
            ("POST /faults/kill", " " * 200_000, 413, "65536 bytes"),
            ("POST /faults/kill", " " * 20_000_000, 413, "65536 bytes"),
            ("POST /faults/kill", {"node": node.port}, 400, "no argument 'node'"),
            ("POST /faults/kill", {"nodes": [node.port, 1]}, 400, "no server 1"),
            ("POST /faults/kill", {"nodes": []}, 400, "empty"),
            ("POST /faults/kill", {"nodes": None}, 400, "null"),
            ("POST /faults/kill", {"nodes": node.port, "primary_of": "a"}, 400, "in one way"),
            ("POST /faults/kill", {"duration_s": -1}, 400, "duration_s"),
            ("POST /faults/kill", {"duration_s": True}, 400, "duration_s"),
            ("POST /faults/kill", {"replicas_of": "a"}, 409, "no replica"),
            ("POST /faults/restart", {"duration_s": 1}, 400, "no argument"),
            ("POST /faults/clients-slow", {}, 400, "delay_ms is missing"),
            ("POST /faults/refusing", {"error": "SAD"}, 400, "LOADING"),
            ("POST /faults/reply-lost", {"command": ""}, 409, "one command"),
            ("POST /faults/lost_reply", {"command": ""}, 409, "one command"),
            ("POST /faults/eviction", {}, 404, "there is no fault"),
            ("POST /faults/chaos", {"kinds": "fire"}, 409, "lost_reply"),
            ("POST /faults/partition", {}, 409, "clients-cut"),
            ("POST /faults/failover", {}, 409, "--replicas"),
            ("POST /faults/move-slot", {"key": "a"}, 409, "--cluster"),
            ("POST /faults/restart-proxy", {}, 409, "--proxy"),
            ("POST /faults/set-clock", {"seconds": 1}, 409, "--faults-clocks"),
            ("GET /health?timeout_s=nan", None, 400, "timeout_s"),
            ("PUT /addresses", {"host": "a\r\n"}, 400, "host"),
            ("PUT /addresses", {"ports": {"1": 2}}, 400, "the port 1"),
            ("PUT /addresses", {}, 409, "--faults-bind"),
        ]:
            got, answer = node.send(*request.split(), body)
            assert got == status and reason in answer["error"], (request, answer)
        assert (client.client_id(), client.incr("a")) == (connection, 2)
    assert node.ask("GET", "/faults") == {"faults": []}


def test_a_client_can_finish_its_oversized_headers_and_read_the_status(node):
    assert node.send("GET", "/faults", headers={"Cookie": "a" * 20_000_000})[0] == 431


def test_a_body_can_come_in_chunks_as_from_node_js(node):
    node.ask("POST", "/faults/refusing", iter([b'{"error":', b'"BUSY"}']))
    assert outcome(node.port, "GET", "a") == "BUSY"


@pytest.mark.parametrize(
    ("name", "arguments", "effect"),
    [
        ("kill", {}, "broken"),
        ("clients-cut", {}, "broken"),
        *(("refusing", {"error": error}, error) for error in ("OOM", "READONLY", "LOADING")),
    ],
)
def test_the_same_fault_twice_lasts_until_both_are_healed(node, name, arguments, effect):
    call(node.port, "INCR", "a")
    for each in [node.begin(name, **arguments), node.begin(name, **arguments)]:
        assert outcome(node.port, "INCR", "a") == effect
        assert node.heal(each) == node.heal(each) == each | {"active": False}
    assert call(node.port, "INCR", "a") == 2


def test_a_node_that_returns_still_has_its_other_faults(node):
    full, paused, killed = node.begin("refusing", error="OOM"), node.begin("pause"), node.begin("kill")
    assert node.send("POST", "/faults/restart")[0] == 409
    node.heal(killed)
    assert node.servers("state") == ["paused"]
    node.heal(paused)
    node.begin("restart")
    assert outcome(node.port, "INCR", "a") == "OOM"
    node.heal(full)
    assert call(node.port, "INCR", "a") == 1


@pytest.mark.parametrize(
    ("name", "arguments"), [("pause", {}), ("clients-silenced", {}), ("clients-slow", {"delay_ms": 3_600_000})]
)
def test_a_fault_ends_after_its_time(node, name, arguments):
    began_s = time.monotonic()
    begun = node.begin(name, duration_s=0.3, **arguments)
    with socket.create_connection((HOST, node.port), 60) as client:
        client.sendall(b"PING\r\n")
        assert client.recv(7) == b"+PONG\r\n"
    assert time.monotonic() - began_s >= 0.3
    assert not node.ask("GET", f"/faults/{begun['id']}")["active"]


def test_waiting_for_health_fails_during_a_fault_and_lets_others_heal_it(node):
    with ThreadPoolExecutor() as pool, node.during("pause"):
        waiting = pool.submit(node.ask, "GET", "/health?timeout_s=100")
        status, answer = node.send("GET", "/health?timeout_s=0.1")
        assert status == 503 and "(pause) is active" in answer["error"]
        assert not waiting.done()
    assert waiting.result() == {"healthy": True}


def test_a_server_that_has_ended_by_itself_is_not_healthy(node):
    outcome(node.port, "SHUTDOWN", "NOSAVE")
    wait_until(lambda: node.servers("state") == ["dead"], 60, "the node ends")
    assert node.send("GET", "/health?timeout_s=0")[0] == 503
    node.ask("DELETE", "/faults")
    assert call(node.port, "INCR", "a") == 1


def test_the_command_loses_a_reply_and_fails_if_none_was_lost(node):
    first = fault(node.url, "reply-lost", "--command", "INCR", "--node", str(node.port)).output.strip()
    assert [each["id"] for each in json.loads(fault(node.url, "list").output)["faults"]] == [first]
    assert [outcome(node.port, "INCR", "a") for _ in range(2)] == ["broken", 2]
    assert fault(node.url, "wait", "--timeout", "0").exit_code == 1
    assert fault(node.url, "heal", first).exit_code == 0
    assert json.loads(fault(node.url, "reply-lost", "--command", "GET", "--json").output)["active"]
    healed = fault(node.url, "heal")
    assert healed.exit_code == 1 and "no reply was lost" in healed.output
    assert fault(node.url, "reset").exit_code == 0
    assert call(node.port, "GET", "a") is None
    assert json.loads(fault(node.url, "topology").output)["url"] == f"redis://{HOST}:{node.port}"


@pytest.mark.skipif(not disk.is_available(), reason="needs Linux")
def test_a_full_disk(node):
    node.begin("disk-full")
    wait_until(lambda: outcome(node.port, "INCR", "a") == "MISCONF", 60, "the node refuses writes")
    node.ask("DELETE", "/faults")
    assert call(node.port, "INCR", "b") == 1


def test_chaos_runs_alone_and_tells_its_story(node):
    chaos = node.begin("chaos", kinds="lost_reply", rate=1, seed=5, only=[1])
    assert node.send("POST", "/faults/kill")[0] == 409
    assert outcome(node.port, "INCR", "a") == "broken"
    result = node.heal(chaos)["result"]
    assert (result["seed"], result["faults"]) == (5, [1])
    assert "its reply was lost" in result["story"]


@pytest.mark.parametrize("setting", [("maxmemory", 1), ("requirepass", "unknown to the kit")])
def test_a_reset_undoes_everything_and_keeps_the_address(node, setting):
    call(node.port, "INCR", "a")
    node.begin("advance-time", seconds=86_400)
    assert int(call(node.port, "TIME")[0]) > time.time() + 80_000
    call(node.port, "CONFIG", "SET", *setting)
    node.begin("reply-lost", command="INCR", duration_s=3600)
    node.ask("POST", "/reset")
    assert call(node.port, "INCR", "a") == 1
    assert int(call(node.port, "TIME")[0]) < time.time() + 1000


def test_links_stay_broken_until_their_last_fault_ends(cluster):
    primary, replica = cluster.servers("port", "a")
    faults = [
        cluster.begin("replicas-lagging", replicas_of="a"),
        cluster.begin("slow-down", nodes=primary, from_nodes=replica, delay_ms=3_600_000, one_way=True),
    ]
    faults.insert(0, cluster.begin("partition", replicas_of="a"))
    call(primary, "SET", "a", 1)
    for each in faults:
        time.sleep(0.1)
        assert call(replica, "DBSIZE") == 0
        cluster.heal(each)
    wait_until(lambda: call(replica, "DBSIZE") == 1, 60, "the write arrives")


def test_slots_move_and_replicas_take_over(cluster):
    assert [cluster.send("POST", f"/faults/{name}")[0] for name in ("kill", "failover")] == [400, 400]
    (primary, replica), port = cluster.servers("name", "a"), cluster.servers("port", "a")[0]
    call(port, "INCR", "a")
    with cluster.during("slot-half-moved", key="a"):
        assert outcome(port, "INCR", "a") == "ASK"
    assert outcome(port, "INCR", "a") == "MOVED"
    assert cluster.begin("move-slot", key="a", to=primary)["result"] == {"primary": primary}
    assert cluster.begin("failover", key="a")["result"] == {"primary": replica}
    assert call(cluster.servers("port", "a")[0], "INCR", "a") == 2


@pytest.mark.release
def test_a_reset_removes_an_added_shard(cluster):
    ports = cluster.servers("port")
    assert cluster.begin("add-primary")["result"]["primary"] in cluster.servers("name")[len(ports) :]
    assert [each["port"] for each in cluster.ask("POST", "/reset")["servers"]] == ports


@pytest.mark.release
def test_after_a_reset_the_first_url_leads_to_the_primary_again():
    with served("--replicas", "1", *PATIENT) as faults:
        first = faults.ask("GET", "/topology")
        faults.begin("failover")
        assert faults.servers("role")[:2] == ["replica", "primary"]
        assert faults.ask("POST", "/reset") == first


@pytest.mark.release
def test_the_proxy_restarts():
    with served("--proxy", *PATIENT) as faults:
        port = urlsplit(faults.ask("GET", "/topology")["url"]).port
        with socket.create_connection((HOST, port), 60) as client:
            assert call(port, "INCR", "a") == 1
            faults.begin("restart-proxy")
            assert client.recv(1) == b""
        assert call(port, "INCR", "a") == 2


@pytest.mark.release
@pytest.mark.skipif(not clock.is_available(), reason="needs libfaketime")
def test_the_shifts_of_a_clock_add_up():
    with served("--faults-clocks") as faults:
        (port,) = faults.servers("port")

        def hours_ahead():
            return round((int(call(port, "TIME")[0]) - time.time()) / 3600)

        with faults.during("set-clock", seconds=3 * 3600):
            faults.begin("set-clock", seconds=-3600)
            wait_until(lambda: hours_ahead() == 2, 60, "the clock has both shifts")
        wait_until(lambda: hours_ahead() == -1, 60, "the clock has the second shift")


@pytest.mark.release
@pytest.mark.needs("curl")
def test_the_requests_of_the_guide(tmp_path):
    (tmp_path / "guide.sh").write_text("".join(examples("docs/testing.md", "sh", "Cause and heal a fault")))
    output = run_block("trivet run --faults --cluster -- bash -e guide.sh", tmp_path)
    killed, topology, healed, _timed_id = map(json.loads, output.splitlines())
    assert [each["name"] for each in topology["servers"] if each["state"] == "dead"] == killed["nodes"]
    assert healed == {"faults": [killed | {"active": False}]}


@pytest.mark.release
@pytest.mark.needs("ruby-redis", "ruby-minitest")
def test_the_example_in_ruby():
    (command,) = examples("docs/testing.md", "sh", "Faults from any language")
    assert "3 runs, 4 assertions, 0 failures, 0 errors, 0 skips" in run_block(command, ROOT, SEED=1)


@pytest.mark.release
@pytest.mark.parametrize("layout", ["--proxy", "--primaries 1 --sentinels 3"])
def test_sentinels_that_other_machines_can_reach_need_the_password(layout):
    with served("--faults-bind", "0.0.0.0", "--password", "a secret", *layout.split(), *PATIENT) as faults:
        servers = faults.ask("GET", "/topology")["servers"]
        ports = [each["port"] for each in servers if each["role"] == "sentinel"]
        assert [outcome(port, "SENTINEL", "MASTERS") for port in ports] == ["NOAUTH"] * 3
        with redis.Redis(HOST, ports[0], password="a secret") as sentinel:
            assert sentinel.sentinel_masters()
        faults.begin("failover", key="k")
        assert faults.ask("POST", "/reset")["url"]
