"""Under `--trivet-at`, the real valkey-glide never reaches the Redis that runs at the address."""

import pytest

from tests.support.packages import install_into
from tests.support.processes import call, require_redis_server
from tests.support.pytest_project import PytestProject
from trivet_deploy import LocalServer

pytestmark = pytest.mark.release

ASYNC = """
import asyncio, subprocess, sys, glide, pytest, redis

def flush(host="localhost", kind=glide.GlideClient, config=glide.GlideClientConfiguration, **options):
    async def main():
        options["advanced_config"] = getattr(glide, "Advanced" + config.__name__)(connection_timeout=30_000)
        client = await kind.create(config([glide.NodeAddress(host, PORT)], request_timeout=30_000, **options))
        await client.flushdb()
        await client.set("by", "glide")
        await client.close()
    asyncio.run(main())

@pytest.fixture
def arrives():
    redis.Redis(port=PORT).delete("by")
    yield
    assert redis.Redis(port=PORT).get("by") == b"glide"

def test_async(arrives):
    flush()

def test_subprocess(arrives):
    subprocess.run([sys.executable, "-c", "import test_shop; test_shop.flush('127.0.0.1')"], check=True)

def test_cluster():
    flush("127.0.0.2", glide.GlideClusterClient, glide.GlideClusterClientConfiguration)
    assert redis.RedisCluster("127.0.0.2", PORT).get("by") == b"glide"

@pytest.mark.trivet_server(server="simulated")
def test_simulated():
    with pytest.raises(ConnectionRefusedError, match="native code cannot reach"):
        flush()
"""
NEWER = """
def test_resolver(arrives):
    flush("127.0.0.3", address_resolver=lambda host, port: ("localhost", PORT))

def test_sync(arrives):
    from glide_sync import AdvancedGlideClientConfiguration, GlideClient, GlideClientConfiguration, NodeAddress
    patient = {"request_timeout": 30_000, "advanced_config": AdvancedGlideClientConfiguration(30_000)}
    client = GlideClient.create(GlideClientConfiguration([NodeAddress("localhost", PORT)], **patient))
    client.flushdb()
    client.set("by", "glide")
    client.close()

@pytest.fixture(scope="session")
def lasting():
    import glide_sync as sync
    alone = sync.GlideClientConfiguration([sync.NodeAddress("localhost", PORT)], request_timeout=30_000)
    alone.advanced_config = sync.AdvancedGlideClientConfiguration(30_000)
    cluster = sync.GlideClusterClientConfiguration([sync.NodeAddress("127.0.0.2", PORT)], request_timeout=30_000)
    cluster.advanced_config = sync.AdvancedGlideClusterClientConfiguration(30_000)
    return sync.GlideClient.create(alone), sync.GlideClusterClient.create(cluster)

def test_clients_of_the_session(lasting):
    for client in lasting:
        client.set("kept", "yes")

@pytest.mark.trivet_seeds(1)
def test_a_seed_ends_their_servers():
    assert redis.Redis(port=PORT).get("kept") == b"yes"

def test_they_find_the_next_servers(lasting):
    import contextlib, glide_sync, time
    deadline = time.monotonic() + 30
    for client in lasting:
        while True:
            with contextlib.suppress(glide_sync.RequestError):
                assert client.get("kept") == b"yes"
                break
            assert time.monotonic() < deadline
"""
CURRENT = ["valkey-glide>=2.6", "valkey-glide-sync>=2.6"]


@pytest.fixture
def real():
    require_redis_server()
    with LocalServer(server="redis-server") as server:
        call(server.port, "SET", "precious", 1)
        yield server.port
        assert call(server.port, "KEYS", "*") == [b"precious"]


@pytest.mark.parametrize(
    ("packages", "tests", "options"),
    [
        pytest.param(CURRENT, ASYNC + NEWER, [], id="current"),
        pytest.param(["valkey-glide==2.0.1"], ASYNC, ["-n1", "-pglide"], id="2.0, imported early"),
    ],
)
def test_glide_is_redirected(tmp_path, monkeypatch, real, *, packages, tests, options):
    monkeypatch.setenv("PYTHONPATH", str(install_into(tmp_path / "site", *packages)))
    addresses = f"--trivet-at=localhost:{real}", f"--trivet-at=cluster=127.0.0.2:{real}", "--trivet-allow-taken"
    output = PytestProject(tmp_path).run(tests.replace("PORT", str(real)), "-v", *addresses, *options)
    assert f"= {tests.count('def test_')} passed" in output, output
    assert "ERROR at" not in output, output


def test_an_unknown_version_of_glide_is_refused(tmp_path, real):
    project = PytestProject(tmp_path)
    (project.folder / "glide_shared").mkdir()
    (project.folder / "glide_shared/__init__.py").touch()
    (project.folder / "glide_shared/config.py").write_text("class BaseClientConfiguration: pass")
    tests = "from glide_shared.config import *\ndef test_it(): BaseClientConfiguration()"
    output = project.run(tests, f"--trivet-at=localhost:{real}", "--trivet-allow-taken")
    assert "cannot redirect this version of valkey-glide" in output
