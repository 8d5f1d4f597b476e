"""`port=`, and `--trivet-at`: a suite that names an address runs unchanged, and never reaches a server there."""

import re
import socket
import sys

import pytest

from tests.support.manual import examples
from tests.support.processes import call, require_redis_server, unused_ports
from tests.support.pytest_project import PytestProject
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer, LocalServerError, embedded

pytestmark = pytest.mark.long

CONFTEST = """
import atexit, redis
client = redis.Redis(host="localhost", port=PORT)
client.set("from import", "yes", ex=3600)
client.function_load("#!lua name=shop\\nredis.register_function('one', function() return 1 end)")
atexit.register(lambda: print("at exit", client.ping()))
"""
SUITE = """
import asyncio, socket, unittest, pytest, redis, redis.asyncio
from conftest import client

@pytest.fixture(scope="module")
def seeded():
    other = redis.Redis(host="localhost", port=PORT, db=3)
    other.rpush("seeded", 1)
    yield other
    assert other.delete("seeded") == 1

@pytest.mark.parametrize("number", range(3))
def test_data_outlive_a_test(seeded, number):
    assert client.get("from import") == b"yes" and client.ttl("from import") > 3000
    assert client.fcall("one", 0) == 1
    assert seeded.lrange("seeded", 0, -1) == [b"1"]

class Plain(unittest.TestCase):
    def test_asyncio(self):
        async def main():
            async with redis.asyncio.Redis(host="localhost", port=PORT) as other:
                return await other.get("from import")
        assert asyncio.run(main()) == b"yes"

    def test_socket(self):
        with socket.socket() as sock:
            sock.connect(("localhost", PORT))
            sock.sendall(b"PING\\r\\n")
            assert sock.recv(7) == b"+PONG\\r\\n"
"""
OTHER_CLIENTS = """
import asyncio, socket, subprocess, sys, pytest, redis, redis.asyncio, uvloop

@pytest.mark.parametrize(
    "first", ["", "from gevent import monkey; monkey.patch_all()", "import eventlet; eventlet.monkey_patch()"]
)
def test_subprocess(first):
    script = f"{first}\\nimport redis; redis.Redis(port=PORT).set('k', {first!r})"
    subprocess.run([sys.executable, "-c", script], check=True)
    assert redis.Redis(port=PORT).get("k") == first.encode()

def test_own_environment(monkeypatch):
    command = [sys.executable, "-c", "import redis; redis.Redis(port=PORT, socket_timeout=30).incr('n')"]
    monkeypatch.setenv("PYTHONPATH", "src")
    subprocess.run(command, check=True)
    subprocess.run(command, check=True, env={})
    assert redis.Redis(port=PORT).get("n") == b"2"
    with pytest.raises(OSError, match="cannot lead this program"):
        subprocess.run([command[0], "-u", "-I", *command[1:]])

def test_uvloop():
    async def main():
        async with redis.asyncio.Redis(port=PORT) as client:
            await client.set("k", "uvloop")
    uvloop.run(main())
    assert redis.Redis("127.0.0.1", PORT).get("k") == b"uvloop"

def test_tool():
    with pytest.raises(OSError, match="cannot lead this program"):
        subprocess.run("redis-cli -p PORT flushall", shell=True)

def test_dead_server(trivet_server):
    trivet_server.kill()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("localhost", PORT))

def test_after_it():
    assert redis.Redis(port=PORT).get("k") == b"uvloop"
"""


@pytest.fixture
def project(tmp_path, request):
    project = PytestProject(tmp_path)
    if "real" in request.fixturenames:
        (project.folder / "pytest.ini").write_text("[pytest]\naddopts = --trivet-allow-taken\n")
    return project


@pytest.fixture
def real():
    """Stands for the server of the developer. No connection may arrive."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener.getsockname()[1]
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()


def at(text, port):
    return text.replace("PORT", str(port))


@pytest.mark.parametrize(
    ("form", "kind", "count"),
    [("trivet", LocalServer, 1), ("embedded", LocalSentinels, 5), ("simulated", LocalCluster, 6)],
)
def test_servers_take_the_chosen_ports(form, kind, count):
    ports = unused_ports(count)
    with kind(server=form, port=ports[0]) as group:
        assert [server.address.port for server in group.servers] == ports
        assert call(ports[0], "PING") == b"PONG"
        with pytest.raises(LocalServerError, match=f"port {ports[-1]} is in use"):
            LocalServer(server=form, port=ports[-1]).start()
        assert group.clean()


@pytest.mark.parametrize("start", [lambda port: LocalServer(port=port).start(), lambda port: embedded(port=port)])
def test_a_port_of_another_server_is_refused_untouched(real, start):
    with pytest.raises(LocalServerError, match=f"port {real} is in use"):
        start(real)


@pytest.mark.parametrize("port", [0, -1, "6379", True, 65535])
def test_a_wrong_port_is_named(port):
    with pytest.raises(LocalServerError, match="port is a number from 1 to 55530"):
        LocalCluster(port=port)


@pytest.mark.parametrize("options", ["", pytest.param("-n 2 --trivet-server=simulated", marks=pytest.mark.release)])
def test_a_suite_runs_unchanged_beside_a_real_server(project, real, options):
    (project.folder / "conftest.py").write_text(at(CONFTEST, real))
    output = project.run(at(SUITE, real), "--trivet-at", f"localhost:{real}", *options.split())
    assert "5 passed" in output, output
    assert "at exit True" in output


@pytest.mark.release
@pytest.mark.unix("uvloop")
def test_other_clients_do_not_reach_the_real_server_either(project, real):
    output = project.run(at(OTHER_CLIENTS, real), f"--trivet-at=127.0.0.1:{real}")
    assert "8 passed" in output, output


@pytest.mark.release
@pytest.mark.unix("its resolver")
def test_a_name_is_redirected_also_after_a_look_up_and_for_the_help(project, real):
    # The resolver reads 127.1 as 127.0.0.1, without a name server.
    conftest = """
import socket, gevent.socket, redis
assert redis.Redis(socket.gethostbyname("127.1"), PORT, socket_timeout=30).ping()
with gevent.socket.socket() as sock:
    sock.connect(("127.1", PORT))
print("conftest has connected")
"""
    (project.folder / "conftest.py").write_text(at(conftest, real))
    assert "conftest has connected" in project.run("", f"--trivet-at=127.1:{real}", "-s", "--help")


@pytest.mark.release
@pytest.mark.skipif("wine_workarounds" in sys.modules, reason="Wine does not list the connections of a process")
def test_a_plugin_that_has_connected_too_early_is_named(project):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        (project.folder / "early.py").write_text(f"import socket; s = socket.create_connection(('127.0.0.1', {port}))")
        assert "a plugin has connected" in project.run("", "-p", "early", f"--trivet-at=localhost:{port}")


@pytest.mark.release
@pytest.mark.unix("seeds")
def test_a_test_that_takes_the_servers_leaves_the_data_of_the_others(project, real):
    tests = """
import subprocess, sys, pytest, redis
client = redis.Redis(port=PORT)

@pytest.fixture(scope="session", autouse=True)
def configured():
    client.incr("configured")

@pytest.fixture(scope="class")
def seeded():
    client.set("seeded", 1)
    yield
    client.delete("seeded")

def own_work(*keys):
    assert sorted(client.keys()) == [b"configured", *keys]
    client.flushall()
    client.set("own", 1)

@pytest.mark.trivet_seeds(3)
def test_seeds_come_first(trivet_server):
    own_work()

def test_plain():
    assert client.keys() == [b"configured"]
    client.set("plain", 1)

@pytest.mark.usefixtures("seeded")
class TestInside:
    def test_named(self, trivet_server):
        own_work(b"plain", b"seeded")

    @pytest.mark.trivet_seeds(2)
    def test_seeds(self, trivet_server):
        own_work(b"plain", b"seeded")

@pytest.mark.trivet_seeds(1)
def test_child(trivet_server):
    client.get("plain")
    script = "import socket; socket.create_connection(('localhost', PORT))"
    assert b"simulated server" in subprocess.run([sys.executable, "-c", script], capture_output=True).stderr

def test_last():
    assert (sorted(client.keys()), client.get("configured")) == ([b"configured", b"plain"], b"1")
"""
    output = project.run(at(tests, real), f"--trivet-at=localhost:{real}")
    assert "6 passed" in output, output


@pytest.mark.release
@pytest.mark.unix("its resolver")
@pytest.mark.parametrize("host", ["localhost", "127.1"])
def test_a_taken_address_is_refused(project, host):
    require_redis_server()
    with LocalServer(server="embedded") as other:
        call(other.port, "SET", "precious", 1)
        (project.folder / "reset.sh").write_text(f"redis-cli -p {other.port} flushall")
        tests = "import subprocess\ndef test_it(): subprocess.run(['sh', 'reset.sh'], check=True)"
        output = project.run(tests, f"--trivet-at={host}:{other.port}")
        assert call(other.port, "KEYS", "*") == [b"precious"]
        assert f"another server listens at {host}:{other.port}" in output and "passed" not in output


@pytest.mark.release
def test_a_free_address_serves_all_programs(project):
    require_redis_server()
    (port,) = unused_ports(1)
    (project.folder / "pytest.ini").write_text(f"[pytest]\ntrivet_at = localhost:{port}\n")
    tests = """
import subprocess, redis
def test_tool():
    redis.Redis(port=PORT).set("k", "v")
    assert subprocess.check_output(["redis-cli", "-p", "PORT", "get", "k"]) == b"v\\n"
"""
    output = project.run(at(tests, port), "-v")
    assert f"trivet: localhost:{port} leads to trivet_server\n" in output
    assert "1 passed" in output, output


@pytest.mark.release
@pytest.mark.unix("seeds")
def test_seeds_strike_a_client_from_the_import(project, real):
    tests = """
import pytest, redis
client = redis.Redis(port=PORT)
client.ping()

@pytest.mark.trivet_seeds(50)
def test_once(trivet_server):
    with trivet_server.chaos(kinds=["lost_reply"]):
        for _ in range(5):
            client.incr("n")
    assert client.get("n") == b"5"

def test_afterwards():
    assert client.get("n") is None
"""
    output = project.run(at(tests, real), f"--trivet-at=localhost:{real}")
    assert "its reply was lost" in output, output
    assert "1 failed, 1 passed" in output
    assert f"--trivet-at=localhost:{real}" in re.search("Replay: .*", output)[0]


@pytest.mark.release
def test_addresses_lead_to_a_cluster_and_to_sentinels(project, real):
    tests = """
import redis
shop = redis.RedisCluster("localhost", PORT)
shop.mset_nonatomic({"a": 1, "b": 2})

def test_cluster():
    assert redis.RedisCluster("localhost", PORT).mget_nonatomic("a", "b") == [b"1", b"2"]

def test_sentinels(trivet_sentinels):
    assert redis.Sentinel([("127.0.0.2", PORT)]).master_for(trivet_sentinels.service_name).set("a", 1)
"""
    options = f"--trivet-at=cluster=localhost:{real}", f"--trivet-at=sentinels=127.0.0.2:{real}"
    output = project.run(at(tests, real), *options, "--trivet-server=embedded")
    assert "2 passed" in output, output


@pytest.mark.release
@pytest.mark.unix("seeds")
def test_the_urls_of_a_suite_lead_to_servers_with_their_logins(project, real):
    urls = [
        "redis://:p%40ss@localhost:PORT/1",
        "redis://app:a%20b@127.0.0.2:PORT/1",
        "redis+sentinel://:secret@127.0.0.3:PORT,127.0.0.4:PORT/shop/0?sentinel_password=guard",
        "primary=127.0.0.5:PORT",
    ]
    tests = f"""
import pytest, redis
cache, broker = map(redis.Redis.from_url, {urls[:2]})

def test_servers_share_no_keys():
    assert (cache.incr("n"), broker.incr("n"), broker.acl_whoami()) == (1, 1, "app")
    with pytest.raises(redis.AuthenticationError):
        redis.Redis(port=PORT, retry=None).ping()

@pytest.mark.trivet_seeds(2)
def test_both_are_borrowed(trivet_server):
    assert (cache.incr("n"), broker.incr("n")) == (2, 2)

def test_failover(trivet_sentinels):
    trivet_sentinels.failover()

def test_sentinels():
    sentinels = redis.Sentinel([("127.0.0.4", PORT)], sentinel_kwargs=dict(password="guard"), password="secret")
    assert sentinels.master_for("shop").incr("n") == 1
    assert redis.Redis("127.0.0.5", PORT, password="secret").incr("n") == 2
"""
    options = [f"--trivet-at={at(url, real)}" for url in urls]
    output = project.run(at(tests, real), "-v", *options, "--trivet-server=embedded")
    assert "4 passed" in output, output
    assert "secret" not in output


@pytest.mark.release
@pytest.mark.unix("seeds")
@pytest.mark.parametrize("server", ["", "--trivet-server=trivet"])
def test_scripts_settings_and_users_of_a_session_survive_a_test_that_takes_the_servers(project, real, server):
    tests = """
import pytest, redis
client = redis.Redis(port=PORT, decode_responses=True)

@pytest.fixture(scope="session")
def sha():
    client.config_set("maxmemory-policy", "allkeys-lru")
    client.execute_command("ACL SETUSER app on >word ~app:* +@all (+get ~other)")
    return client.script_load("return 7")

@pytest.fixture(scope="session")
def user(sha, trivet_server):
    client.set("app:k", 1)
    user = redis.Redis(port=PORT, username="app", password="word")
    return user, user.client_id()

@pytest.fixture(autouse=True)
def check(sha):
    assert client.evalsha(sha, 0) == 7
    assert client.config_get("maxmemory-policy", "hz") == {"maxmemory-policy": "allkeys-lru", "hz": "10"}
    assert sorted(client.acl_users()) == ["app", "default"]
    assert redis.Redis(port=PORT, username="app", password="word").get("other") is None

def change_all(server):
    client.config_set("maxmemory-policy", "volatile-ttl", "hz", 20)
    client.execute_command("ACL SETUSER own on")
    if server.backend.name != "trivet":
        client.script_flush()

@pytest.mark.parametrize("number", range(2))
def test_named(trivet_server, user, number):
    assert (user[0].client_id(), user[0].get("app:k")) == (user[1], b"1")
    change_all(trivet_server)

def test_deleted_or_killed(trivet_server):
    client.acl_deluser("app")
    if trivet_server.backend.name != "trivet":
        trivet_server.kill()

def test_plain():
    client.script_load("return 1")

@pytest.mark.trivet_seeds(2)
def test_seeds(trivet_server):
    if trivet_server.backend.name != "trivet":
        # A replay of the seed would not have the script of an earlier test.
        assert client.info("memory")["number_of_cached_scripts"] == 1
    change_all(trivet_server)

def test_last():
    assert client.info("memory")["number_of_cached_scripts"] == 2
"""
    output = project.run(at(tests, real), f"--trivet-at=localhost:{real}", *server.split())
    assert "6 passed in" in output, output


def test_the_command_in_the_manual_works(project, real):
    (command,) = examples("docs/testing.md", "sh", "A suite with a fixed address")
    tests = "import redis\ndef test_it():\n    assert redis.Redis(port=PORT).ping()"
    program, *options = command.replace("6379", str(real)).split()
    assert (program, "1 passed" in project.run(at(tests, real), *options)) == ("pytest", True)


@pytest.mark.release
@pytest.mark.unix("seeds")
def test_down_after_ms_reaches_a_single_node(project):
    tests = """
import time, pytest, redis
@pytest.mark.trivet_seeds(5)
def test_short(trivet_server):
    client = redis.Redis.from_url(trivet_server.url, socket_timeout=None)
    with trivet_server.chaos(kinds=["pause"], rate=1):
        for _ in range(5):
            start = time.monotonic()
            client.incr("n")
            assert time.monotonic() - start < 0.5
"""
    output = project.run(tests, "--trivet-down-after-ms", "100")
    assert "1 passed" in output, output
