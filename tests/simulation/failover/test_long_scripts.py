"""A node answers its peers while it runs a long script, or does other long work."""

from random import Random

import pytest

from tests.simulation.operating import KEY, between, logged_at, pipeline, promoted_at, send
from trivet_deploy.internal.selftest.seeds.heavy_work import check_heavy_work
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment

pytestmark = pytest.mark.long

# Shorter than `busy-reply-threshold`, after which sentinels kill a script.
FOUR_SECONDS = """
local start = redis.call('TIME')[1]
while redis.call('TIME')[1] - start < 5 do end
return redis.call('SET', KEYS[1], 'done')
"""
FOREVER = "redis.call('INCR', 'b') while true do end"
UNTIL_DOWN = """
redis.call('INCR', KEYS[1])
repeat until redis.call('CLUSTER', 'INFO'):find('cluster_state:fail')
return redis.call('INCR', KEYS[1])
"""
SHAPES = [
    Deployment(shards=2, mode="async"),
    Deployment(shards=2),
    Deployment(mode="async"),
    Deployment(),
    Deployment(shards=3, sentinels=0, mode="async"),
]
WITHOUT_STOPWATCH = Deployment(shards=1, settings={"latency-tracking": "no", "slowlog-log-slower-than": -1})


def suspicions(system):
    return [str(line) for line in system.world.timeline if "+sdown" in line.text or "as failing" in line.text]


@pytest.mark.parametrize("shape", SHAPES, ids=str)
def test_a_busy_primary_is_not_suspected(simulate, shape):
    system = simulate(shape)
    primary, replica, *_ = system.nodes
    primary.script_ms = 2
    began_ms = system.world.now_ms
    assert system.call(primary, "EVAL", FOUR_SECONDS, 1, KEY, limit_ms=10_000) == b"OK"
    assert system.world.now_ms - began_ms > 4 * DOWN_AFTER_MS
    system.world.run(DOWN_AFTER_MS)
    assert suspicions(system) == []
    assert promoted_at(replica) == []
    assert system.call(replica, "DBSIZE") == 1


@pytest.mark.release
@pytest.mark.parametrize(
    ("shape", "work"),
    [
        (Deployment(shards=2, mode="async"), "a script"),
        (Deployment(shards=2), "a transaction"),
        (Deployment(mode="async"), "a pipeline"),
        (Deployment(), "many clients"),
        (Deployment(shards=3, sentinels=0, mode="async"), "a transaction"),
        (WITHOUT_STOPWATCH, "a pipeline"),
        (WITHOUT_STOPWATCH, "many clients"),
    ],
    ids=str,
)
def test_heavy_work_makes_no_node_suspect(simulate, shape, work):
    system = simulate(shape)
    began_ms = system.world.now_ms
    check_heavy_work(system, work, Random(f"{shape} {work}"))
    assert system.world.now_ms - began_ms > 2 * DOWN_AFTER_MS


@pytest.mark.release
@pytest.mark.parametrize("mode", ["async", "sync"])
def test_sentinels_log_in_to_a_busy_node(simulate, mode):
    system = simulate(Deployment(mode=mode))
    primary = system.nodes[0]
    rights = ["-@all", "+ping", "+info", "+client", "+publish", "+subscribe", "+replconf", "allchannels"]
    for node in system.nodes:
        assert system.call(node, "ACL", "SETUSER", "watcher", "on", ">secret", *rights) == b"OK"
    for each in system.sentinels:
        assert system.call(each, "SENTINEL", "SET", "group", "auth-user", "watcher", "auth-pass", "secret") == b"OK"
    primary.script_ms = 2
    replies = send(system, primary, ("CONFIG", "SET", "requirepass", "other"), ("EVAL", FOUR_SECONDS, 1, KEY))
    system.world.run(500)
    for each in system.sentinels:
        each.kill()
        each.start()
    system.expect(lambda: len(replies) == 2, "the end of the script")
    assert replies[1][0] == b"OK"
    assert suspicions(system) == []


@pytest.mark.release
@pytest.mark.parametrize("mode", ["async", "sync"])
def test_links_that_sentinels_open_during_a_slow_script_are_answered_during_later_work(simulate, mode):
    system = simulate(Deployment(mode=mode, settings={"busy-reply-threshold": 100}))
    primary = system.nodes[0]
    primary.slow_down(20)
    replies = send(system, primary, ("EVAL", "for i = 1, 40 do redis.call('INCR', KEYS[1]) end", 1, KEY))
    system.expect(lambda: logged_at(primary, "Slow script detected"), "the threshold")
    for each in system.sentinels:
        for connection in each.interface.connections():
            connection.reset()
    assert str(system.call(primary, "CLIENT", "SETNAME", "application")).startswith("BUSY")
    system.expect(lambda: replies, "the end of the script")
    primary.slow_down(0)
    check_heavy_work(system, "a transaction", Random(0))


@pytest.mark.release
@pytest.mark.parametrize("shape", SHAPES, ids=str)
def test_a_replica_takes_over_after_the_long_work_of_its_dead_primary(simulate, shape):
    system = simulate(shape)
    primary, replica, *_ = system.nodes
    replica.slow_down(100)
    system.ask(primary, "EVAL", "for i = 1, 50 do redis.call('INCR', KEYS[1]) end", 1, KEY)
    system.world.run(100)
    primary.kill()
    system.expect(lambda: replica.is_primary, "a failover", 5000 + 3 * DOWN_AFTER_MS)
    system.wait_until_whole(without=frozenset([primary]))
    assert system.call(replica, "GET", KEY) == b"50"
    assert [line for line in suspicions(system) if f"+sdown slave {replica.address}" in line] == []


def test_sentinels_soon_repeat_an_info_that_a_busy_node_has_refused(simulate):
    system = simulate(Deployment(mode="async", settings={"repl-timeout": 60}))
    primary = system.nodes[0]
    primary.script_ms = 5
    seen = system.sentinels[0].state.groups["group"].primary
    system.world.run(12_000)
    system.expect(lambda: system.sentinels[0].state.now_ms - seen.info_received_ms > 8000, "an old INFO")
    assert system.call(primary, "EVAL", FOUR_SECONDS, 1, KEY, limit_ms=10_000) == b"OK"
    assert seen.is_busy
    system.expect(lambda: not seen.is_busy, "the next INFO", 1500)


def test_each_script_of_a_transaction_has_its_own_time(simulate):
    system = simulate(Deployment(mode="async"))
    system.nodes[0].script_ms = 5
    script = ("EVAL", FOUR_SECONDS, 1, KEY)
    assert pipeline(system, system.nodes[0], ("MULTI",), script, script, ("EXEC",))[-1] == [b"OK", b"OK"]
    assert suspicions(system) == []


def test_a_node_that_loads_slow_commands_is_not_suspected(simulate):
    system = simulate(Deployment(replicas=0, mode="async"))
    (node,) = system.nodes
    pipeline(system, node, *[("SETRANGE", KEY, 0, "x")] * 50)
    node.kill()
    node.slow_down(100)
    node.start()
    system.world.run(3 * DOWN_AFTER_MS)
    replies = pipeline(system, node, ("CLIENT", "SETNAME", "sentinel-01234567-cmd"), ("PING",))
    assert str(replies[1]).startswith("LOADING")
    system.wait_until_whole()
    assert suspicions(system) == []


@pytest.mark.parametrize(("command", "grace_ms"), [(("DEBUG", "SLEEP", 20), 0), (("EVAL", FOREVER, 0), 5000)])
def test_a_node_that_hangs_is_replaced(simulate, command, grace_ms):
    system = simulate(Deployment(shards=1, mode="async"))
    primary, replica = system.nodes
    primary.script_ms = 5
    due_ms = system.world.now_ms + grace_ms + DOWN_AFTER_MS
    system.ask(primary, *command, limit_ms=30_000)
    system.expect(lambda: replica.is_primary, "a failover")
    assert logged_at(system.sentinels[0], "+sdown master") == [between(due_ms - 100, due_ms + DOWN_AFTER_MS / 2)]


def test_a_script_ends_whole_if_another_shard_fails(simulate):
    settings = {"busy-reply-threshold": 10, "cluster-require-full-coverage": "yes"}
    system = simulate(Deployment(shards=3, replicas=0, sentinels=0, mode="async", settings=settings))
    owner, other, _ = system.nodes
    owner.script_ms = 0.5
    replies = send(system, owner, ("EVAL", UNTIL_DOWN, 1, KEY))
    system.world.run(100)
    assert str(system.call(owner, "PING")).startswith("BUSY")
    other.kill()
    system.expect(lambda: replies, "the end of the script")
    assert replies[0][0] == 2
    assert str(system.call(owner, "GET", KEY)).startswith("CLUSTERDOWN")
