"""A compiled node on an emulated ARM processor and a node on x86 give the same replies, and copy each other."""

import platform
import random
import shutil
import subprocess
import sys
from contextlib import ExitStack, closing

import pytest

from tests.differential.families import FAMILIES, mixture
from tests.differential.harness import script_cases
from tests.differential.harness.peers import SocketPeer
from tests.differential.harness.sequences import check
from tests.support import arm, lua_inputs
from tests.support.processes import start_server, wait_until
from tests.support.servers import caught_up, info, replicate

pytestmark = [
    pytest.mark.nightly,
    pytest.mark.alone,
    pytest.mark.whole_path,
    pytest.mark.skipif((sys.platform, platform.machine()) != ("linux", "x86_64"), reason="needs Linux on x86"),
    pytest.mark.needs(arm.COMPILER, arm.EMULATOR, "micromamba"),
    pytest.mark.timeout(3600),
]

STEPS = 400
# Lua's own interpreter leaves these to the processor: the sign of a NaN, and a negative number in hexadecimal.
LEFT_TO_THE_PROCESSOR = ("sha1hex(0/0)", "%x %5.1f %s', (-")


@pytest.fixture(scope="module")
def arm_python(tmp_path_factory):
    return arm.install(tmp_path_factory.mktemp("arm"))


@pytest.fixture(scope="module")
def peers(arm_python, tmp_path_factory):
    with ExitStack() as stack:
        found = {}
        for name, python in {"arm": arm_python, "x86": [sys.executable]}.items():
            options = ("--enable-debug-command", "yes", "--appendonly", "yes")
            node = start_server([*python, "-m", "trivet_node"], tmp_path_factory.mktemp(name), *options)
            found[name] = stack.enter_context(closing(SocketPeer(stack.enter_context(node))))
        yield found


def run_all(peer, requests):
    peer.connect(1)
    return [peer.call(*request) for request in requests]


def assert_same_replies(peers, requests):
    replies = zip(requests, *(run_all(peer, requests) for peer in peers.values()), strict=True)
    assert [(request, one, other) for request, one, other in replies if one != other] == []


def arithmetic(seed):
    """Yield requests that need only basic arithmetic, which all machines must round alike."""
    rng = random.Random(seed)
    yield "JSON.SET", "document", "$", "[1.5,2.5]"
    for member in range(300):
        yield "GEOADD", "places", repr(rng.uniform(-180, 180)), repr(rng.uniform(-85, 85)), member
        yield "GEOPOS", "places", member
        yield "ZINCRBY", "scores", repr(rng.uniform(-1e15, 1e15)), member
        yield "INCRBYFLOAT", "sum", repr(rng.random())
        yield "JSON.NUMMULTBY", "document", "$[*]", repr(rng.uniform(0.5, 1.6))
        yield "PFADD", "visitors", *(rng.randbytes(9) for _ in range(10))
        yield "PFCOUNT", "visitors"
    for name in ("ZUNIONSTORE", "ZINTERSTORE"):
        yield name, name, 2, "places", "scores", "WEIGHTS", "0.1", "0.7"
        yield "ZRANGE", name, 0, -1, "WITHSCORES"


def machine_dependent_writes(seed):
    """Yield writes whose results come from the C library or from Lua's interpreter."""
    rng = random.Random(seed)
    for member in range(40):
        yield "GEORADIUSBYMEMBER", "places", member, 15000, "km", "STOREDIST", f"distances:{member}"
        yield "JSON.NUMPOWBY", "document", rng.choice(["$[0]", "$[*]"]), repr(rng.uniform(0.9, 1.1))
    yield "EVAL", "redis.call('RPUSH', 'lua', tostring(0/0), string.format('%d %x', 1e30, -1), 5.3 % 0.1)", 0


def test_the_node_is_compiled_for_arm(peers, arm_python):
    fields = info(peers["arm"].process, "server")
    assert fields["os"].endswith("aarch64")
    program = "from trivet_node.scripting import replies; print(replies)"
    assert subprocess.check_output([*arm_python, "-c", program], text=True).count("aarch64-linux-gnu.so") == 1


@pytest.mark.parametrize("seed", range(2 * len(FAMILIES)))
def test_generated_commands_get_the_same_replies(peers, seed):
    report, _ = check(*peers.values(), seed, STEPS, mixture(seed), expired=False)
    assert not report, report


def test_arithmetic_gives_the_same_digits(peers):
    assert_same_replies(peers, [("FLUSHALL",), *arithmetic(1)])


@pytest.mark.parametrize(
    "name", ["ERRORS", "VALUES", "SANDBOX", "JSON", "MESSAGE_PACK", "STRUCT", "BIT", "LARGE_NUMBERS"]
)
def test_scripts_get_the_same_replies(peers, name):
    lines = getattr(script_cases, name).strip("\n").split("\n")
    scripts = [("EVAL", line, 0) for line in lines if not any(part in line for part in LEFT_TO_THE_PROCESSOR)]
    assert_same_replies(peers, [*map(str.split, script_cases.SETUP), *scripts])


def test_the_libraries_of_scripts_give_the_same_results(peers):
    rng = random.Random(1)
    for body, make_input in lua_inputs.CALLS.items():
        script = lua_inputs.DESCRIBE.replace("BODY", body)
        assert_same_replies(peers, [("EVAL", script, 0, make_input(rng)) for _ in range(200)])


@pytest.mark.parametrize(("writer", "reader"), [("arm", "x86"), ("x86", "arm")])
def test_replicas_and_files_give_equal_copies(peers, writer, reader):
    primary, copy = peers[writer].process, peers[reader].process
    # With the files of an earlier test, the replica would need no snapshot.
    copy.kill()
    shutil.rmtree(copy.directory)
    copy.start()
    # The first writes reach the replica in a snapshot, and the others in the stream.
    run_all(peers[writer], arithmetic(2))
    replicate(copy, primary.port)
    replies = run_all(peers[writer], [*arithmetic(3), *machine_dependent_writes(4)])
    assert [reply for reply in replies if reply.kind == b"-"] == []
    wait_until(lambda: caught_up(primary, copy), 120, "the replica has all writes")
    digest = primary.call("DEBUG", "DIGEST")
    assert copy.call("DEBUG", "DIGEST") == digest
    assert info(primary, "stats")["sync_full"] == "1"

    assert primary.call("SAVE") == b"OK"
    for appendonly, left_out in (("no", "appendonlydir"), ("yes", "dump.rdb")):
        copy.kill()
        shutil.rmtree(copy.directory)
        shutil.copytree(primary.directory, copy.directory, ignore=shutil.ignore_patterns(left_out, "server.log"))
        copy.command[-1] = appendonly
        copy.start(timeout_s=300)
        assert copy.call("DEBUG", "DIGEST") == digest
