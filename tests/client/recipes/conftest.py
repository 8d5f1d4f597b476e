"""The fixture `store`: an open client of servers without keys, for each kind of server and deployment.

A test that is written for the blocking recipes runs a second time on the async ones, under asyncio.run().
"""

import functools
from contextlib import ExitStack, asynccontextmanager

import pytest

from tests.client.recipes import contender
from tests.support.clusters import steady_cluster
from tests.support.on_asyncio import running_loop, twins
from tests.support.processes import HOST, require_redis_server, start_redis_sentinel, start_server, wait_until
from tests.support.servers import replicate
from tests.support.shells import Entered
from tests.support.tools import newer_server
from trivet_deploy import LocalSentinels, LocalServer

# Each store runs on one shell.
STORES = [
    pytest.param("asyncio", "trivet-cluster"),
    pytest.param("sync", "trivet-node"),
    pytest.param("trio", "trivet-sentinels", marks=pytest.mark.long),
    pytest.param("sync", "redis-cluster", marks=pytest.mark.long),
    pytest.param("asyncio", "redis8-node", marks=pytest.mark.release),
    pytest.param("sync", "valkey-sentinels", marks=pytest.mark.release),
    pytest.param("trio", "valkey-cluster", marks=pytest.mark.release),
]


def pytest_generate_tests(metafunc):
    if "store" in metafunc.fixturenames:
        metafunc.parametrize(("shell", "store"), STORES, indirect=True)
    if "shell" not in metafunc.fixturenames and not metafunc.definition.get_closest_marker("one_form"):
        metafunc.parametrize("form", ["blocking", pytest.param("asyncio", marks=pytest.mark.release)], indirect=True)


@pytest.fixture(autouse=True)
def form(request, monkeypatch):
    """Replace the blocking classes in the module of the test, and in its contenders, if its form is asyncio."""
    if getattr(request, "param", "") != "asyncio":
        yield
        return
    with running_loop() as loop:
        monkeypatch.setenv(contender.ON_ASYNCIO, "1")
        for module in (request.module, contender):
            for name, twin in twins(vars(module), loop).items():
                monkeypatch.setattr(module, name, twin)
        yield


def program_of(kind):
    require_redis_server()
    return "redis-server" if kind == "redis" else str(newer_server(kind.replace("8", "-8")))


def start_group(stack, program, directory):
    options = "--repl-diskless-sync-delay", "0"
    primary, replica = (stack.enter_context(start_server([program], directory, *options)) for _ in range(2))
    replicate(replica, primary.port)
    sentinel = stack.enter_context(start_redis_sentinel(directory, f"sentinel monitor mine {HOST} {primary.port} 1"))
    wait_until(lambda: sentinel.call("SENTINEL", "REPLICAS", "mine"), 20, "the sentinel knows the replica")
    return f"redis+sentinel://{HOST}:{sentinel.port}/mine"


@pytest.fixture(scope="package")
def store_url(tmp_path_factory, shared_cluster):
    """A function that returns the URL of a store. Each starts once."""

    def start(name):
        directory = tmp_path_factory.mktemp("store")
        match name.split("-"):
            case ["trivet", "sentinels"]:
                group = stack.enter_context(LocalSentinels(down_after_ms=10_000))
                return f"redis+sentinel://{HOST}:{group.sentinels[0][1]}/{group.service_name}"
            case [kind, "sentinels"]:
                return start_group(stack, program_of(kind), directory)
            case ["trivet", "node"]:
                return stack.enter_context(LocalServer()).url
            case [kind, "node"]:
                port = stack.enter_context(start_server([program_of(kind)], directory)).port
            case ["valkey", "cluster"]:
                port = stack.enter_context(steady_cluster("redis", program_of("valkey"))).ports[0]
            case [kind, "cluster"]:
                port = shared_cluster(kind).ports[0]
        return f"redis://{HOST}:{port}"

    with ExitStack() as stack:
        yield functools.cache(start)


@pytest.fixture
def store(request, shell, store_url):
    url = store_url(request.param)

    @asynccontextmanager
    async def opened():
        async with (shell.ClusterClient if request.param.endswith("cluster") else shell.Client).from_url(url) as client:
            await client.flushall()
            yield client

    return Entered(opened)
