"""Random programs give the same results, errors, traces and data on our classes with a cluster as on plain redis-py."""

import os
import subprocess
import sys
from contextlib import closing

import pytest

from tests.support.amount import scaled
from tests.support.redis_py_comparison import Servers, differences_of_seeds, shortest_difference
from tests.support.redis_py_programs import DATABASES, Program
from tests.support.tools import ROOT, install_apart

pytestmark = [
    pytest.mark.long,
    pytest.mark.trivet_cluster(replicas=0, down_after_ms=60_000, settings={"cluster-databases": DATABASES}),
]


@pytest.fixture
def urls(trivet_server, trivet_cluster):
    """The URL of the server, and then those of the cluster's primaries."""
    return [trivet_server.url, *[f"redis://{node.host}:{node.port}" for node in trivet_cluster.nodes]]


@pytest.fixture
def servers(urls):
    with closing(Servers(urls[:1])) as server, closing(Servers(urls[1:])) as cluster:
        yield server, cluster


def test_the_installed_redis_py(servers):
    if report := next(differences_of_seeds(range(scaled(20)), *servers), None):
        pytest.fail(report, pytrace=False)


@pytest.mark.release
@pytest.mark.whole_path
@pytest.mark.parametrize("version", ["6.2.0", "8.1.0"])
def test_an_older_redis_py(urls, version):
    seeds = range(scaled(16))
    path = os.pathsep.join([str(install_apart(f"redis=={version}")), os.environ.get("PYTHONPATH", "")])
    command = [sys.executable, "-m", "tests.support.redis_py_comparison", str(seeds.start), str(len(seeds)), *urls]
    variables = os.environ | {"PYTHONPATH": path}
    done = subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True, check=False)
    if done.stdout != f"compared {len(seeds)} programs on redis-py {version}\n":
        pytest.fail(done.stdout + done.stderr, pytrace=False)


@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "asyncio"])
def test_a_difference_is_reported_with_its_shortest_program(servers, is_async):
    # A cluster refuses to rename across slots, so the result and the data differ.
    block = [["await first.set('c', 1)"], ["await first.set('a', 1)"], ["pass", ["await first.rename('a', 'b')"]]]
    report = shortest_difference(Program(is_async, {"protocol": 3}, block), *servers).replace("await ", "")
    assert "first.rename('a', 'b')\n#   redis-py: ResponseError('no such key')\n#   ours:  " in report
    assert ("first.set" in report, "protocol" in report) == (False, False)
