"""After a break, either the proxy restores the connection completely, or the client gets an error.

A random conversation runs on a direct connection, and then through a tunnel, with a break in each of its steps. A step
is a pipeline of the client, requests of another client, or time. An outage lasts until the client or the clock moves.
"""

import hashlib
import random

import pytest

from tests.support.amount import scaled
from tests.support.node import parse_replies
from tests.support.replication import ReplicationNode
from tests.support.tunnels import NO_RECEIPTS, Scene, encoded

SCRIPT = "return redis.call('INCR', 'n')"
SHA = hashlib.sha1(SCRIPT.encode()).hexdigest()
OWN = [
    *("INCR n", "GET n", "SET k 1", "DEL k", "PING", "PUBLISH a own", f'EVAL "{SCRIPT}" 0', f"EVALSHA {SHA} 0"),
    *("SELECT 1", "SELECT 0", "HELLO 3", "HELLO 2", "AUTH ann pw", "ACL WHOAMI", "CLIENT SETNAME x", "CLIENT GETNAME"),
    *("RESET", "NOSUCH", "CLIENT REPLY SKIP;INCR n", "MULTI;INCR n;DISCARD", "MULTI;SELECT 1;INCR n;EXEC"),
    *("MULTI;PUBLISH a own;INCR n;EXEC", f'SCRIPT LOAD "{SCRIPT}"'),
    *["WATCH k", "WATCH n k", "UNWATCH", "MULTI;INCR n;EXEC", "MULTI;GET k;EXEC", "MULTI;INCR n;EXEC"] * 2,
    *["SUBSCRIBE a", "SUBSCRIBE a b", "PSUBSCRIBE a*", "SSUBSCRIBE s", "UNSUBSCRIBE a"],
    *["UNSUBSCRIBE a b;PUNSUBSCRIBE a*;SUNSUBSCRIBE s"] * 3,
]
BLOCKING = ["BLPOP l 1", "BRPOPLPUSH z l2 2", "BLMPOP 1 1 l LEFT", "XREAD COUNT 1 BLOCK 2000 STREAMS x $", "BLPOP l 0"]
OTHER = [
    *("PUBLISH a {0}", "PUBLISH b {0};PUBLISH ab {0}", "SPUBLISH s {0}", "MULTI;PUBLISH a {0};PUBLISH a {0};EXEC"),
    *("SET k {0}", "SET k {0} PX 300", "DEL k other", "SET other {0}", "RPUSH l {0}", "XADD x {0}-1 f v"),
]
STEP_MS = 400
# A blocked request whose time has passed during an outage looks at its keys once more.
LAST_LOOK_MS = 5
KINDS = (b"message", b"pmessage", b"smessage")


def prepare(node):
    node.run("ACL SETUSER ann on >pw ~* &* +@all")


def run_other(node, lines):
    connection = node.connect()
    connection.send(encoded(lines))
    node.disconnect(connection)


def split(frames):
    """Return the replies and the messages. A break may let a message overtake a reply."""
    frames = [frame | {b"id": 0} if isinstance(frame, dict) else frame for frame in frames]
    frames = [
        [*frame[:7], 0, *frame[8:]] if isinstance(frame, list) and b"proto" in frame else frame for frame in frames
    ]
    is_message = [isinstance(frame, list) and len(frame) > 2 and frame[0] in KINDS for frame in frames]
    return [[frame for frame, flag in zip(frames, is_message, strict=True) if flag == kind] for kind in (False, True)]


def converse(seed):
    """Return the steps, what a direct connection has received after each, and the counter in the end."""
    rng, node = random.Random(seed), ReplicationNode("a")
    prepare(node)
    connection, steps, seen, frames = node.connect(), [], [], []
    for number in range(1, 17):
        kind = rng.choice(["own", "own", "other", "other", "time"])
        if kind == "own" and node.server.blocking.wait_of(connection.client.id) is not None:
            kind = "other"
        if kind == "own":
            lines = ";".join(
                [rng.choice(OWN) for _ in range(rng.randint(1, 3))]
                + rng.choice([[]] * 14 + [[each] for each in BLOCKING])
            )
            frames += parse_replies(connection.send(encoded(lines)))
        elif kind == "other":
            lines = rng.choice(OTHER).format(number)
            run_other(node, lines)
        else:
            lines = ""
            node.tick(STEP_MS)
            node.tick(LAST_LOOK_MS)
        frames += connection.read()
        steps.append((kind, lines))
        seen.append(split(frames))
    return steps, seen, node.run("GET n")


def replay(steps, scene, fault_at, fault, budget):
    """Yield the client, what it has received, and the number of the step, after each step that leaves no outage."""
    scene.add_replica()
    prepare(scene.node)
    prepare(scene.replication.replica)
    scene.on_budget = getattr(scene, fault)
    client, frames = scene.connect(), []
    for number, (kind, lines) in enumerate(steps):
        if number == fault_at:
            scene.budget = budget
            if budget == 0:
                scene.budget = -1
                scene.on_budget()
        if kind == "own":
            if scene.proxy.primary is None:
                scene.recover()
            client.write(lines)
        elif kind == "other":
            run_other(scene.node, lines)
        else:
            scene.wait(STEP_MS)
        scene.settle()
        if scene.proxy.primary is None and (kind != "other" or number == len(steps) - 1):
            scene.recover()
        if kind == "time":
            scene.wait(LAST_LOOK_MS)
            if scene.proxy.primary is None:
                scene.recover()
        frames += client.read()
        if scene.proxy.primary is not None:
            yield client, split(frames), number


def faults(seed, steps):
    rng = random.Random(seed)
    for at in range(len(steps)):
        yield at, rng.choice(["interrupt", "fail_over"]), 0
        yield at, rng.choice(["interrupt", "fail_over"]), rng.randrange(1, 300)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(scaled(2)))
def test_within_the_limits_a_break_changes_nothing(seed):
    steps, seen, count = converse(seed)
    for fault in faults(seed, steps):
        scene = Scene()
        for client, received, number in replay(steps, scene, *fault):
            assert received == seen[number], (fault, steps[: number + 1], scene.proxy.warnings)
            assert not client.tunnel.is_closed, (fault, steps[: number + 1], scene.proxy.warnings)
        assert scene.node.run("GET n") == count, (fault, steps)


@pytest.mark.long
@pytest.mark.parametrize("limit", ["backlog", "no receipts"])
@pytest.mark.parametrize("seed", range(scaled(1)))
def test_beyond_the_limits_the_first_difference_is_an_error(seed, limit):
    steps, seen, _ = converse(seed)
    if limit == "backlog":
        steps = [(kind, f"{lines};SET large {'x' * 17_000}" if kind == "other" else lines) for kind, lines in steps]
    for fault in faults(seed, steps):
        scene = Scene(repl_backlog_size=16384) if limit == "backlog" else Scene(errors=NO_RECEIPTS)
        for client, received, number in replay(steps, scene, *fault):
            if received == seen[number]:
                continue
            for got, expected in zip(received, seen[number], strict=True):
                wrong = next((mine for at, mine in enumerate(got) if [mine] != expected[at : at + 1]), "")
                assert isinstance(wrong, str), (fault, steps[: number + 1])
            assert client.tunnel.is_closed or any("cannot tell" in str(reply) for reply in received[0]), fault
            break
