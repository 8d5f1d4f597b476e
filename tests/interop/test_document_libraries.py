"""Libraries that need JSON and search run unchanged. Their programs are in document_libraries/.

The libraries need other versions of redis-py than the tests do, so each set is installed into a directory of its own.
"""

import json
import os
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.manual import examples
from tests.support.tools import install_apart
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer

pytestmark = pytest.mark.release

PROGRAMS = Path(__file__).with_name("document_libraries")
AGENTS = ("langgraph==1.3.6", "langgraph-checkpoint-redis==0.5.2", "redis-om==1.2.0", "redisvl==0.30.0")
LANGCHAIN = ("langchain-redis==0.2.6",)
LLAMA_INDEX = ("llama-index-vector-stores-redis==0.9.0",)
SAID = ("I like tea", "I play chess", "I hate rain", "More tea")


def environment(packages, **variables):
    return os.environ | {"PYTHONPATH": str(install_apart(*packages)), **variables}


@pytest.mark.parametrize(
    ("program", "packages"),
    [
        ("models.py", AGENTS),
        ("vectors_redisvl.py", AGENTS),
        ("vectors_langchain.py", LANGCHAIN),
        ("vectors_llama_index.py", LLAMA_INDEX),
    ],
    ids=["redis-om", "RedisVL", "langchain-redis", "llama-index"],
)
def test_a_library_finds_its_documents(program, packages):
    with LocalServer() as server:
        variables = environment(packages, REDIS_URL=server.url, REDIS_OM_URL=server.url)
        command = [sys.executable, PROGRAMS / program]
        done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stderr


def test_the_example_of_langgraph_in_the_manual():
    [program] = examples("docs/search.md", "python", "Give a LangGraph agent a memory")
    variables = environment(AGENTS)
    with LocalCluster(replicas=0, down_after_ms=10_000) as cluster:
        command = [sys.executable, "-c", program.replace(":7000", f":{cluster.nodes[0].port}")]
        done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stderr


@contextmanager
def running_agent(url):
    """Yield a function that lets the agent take a turn, and checks that it remembers all turns so far."""
    command = [sys.executable, PROGRAMS / "agent.py", url]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, env=environment(AGENTS), **pipes) as agent:

        def take_turn(number):
            agent.stdin.write(SAID[number] + "\n")
            agent.stdin.flush()
            memory = json.loads(agent.stdout.readline() or "null")
            # A turn saves four checkpoints, and the first has the number -1.
            steps = list(range(4 * number + 2, -2, -1))
            heard = list(SAID[: number + 1])
            assert memory == {"heard": heard, "recalled": SAID[min(number, 1)], "steps": steps, "notes": len(heard)}

        try:
            yield take_turn
        finally:
            agent.kill()


def test_langgraph_keeps_its_memory_through_failovers_behind_the_proxy():
    with LocalSentinels(sync=True, proxy=True) as servers, running_agent(servers.proxy_url) as take_turn:
        take_turn(0)
        take_turn(1)
        with servers.killed(servers.primary):
            take_turn(2)
        # The node that was killed has rebuilt its indexes, and must now answer.
        with servers.killed(servers.primary):
            take_turn(3)
