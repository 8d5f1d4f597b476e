"""What the servers report when sentinels cannot vote, or a member is slow."""

from random import Random

import pytest

from tests.simulation.operating import KEY, Counter, demand, pipeline
from trivet_deploy.internal.selftest.seeds.heavy_work import check_heavy_work
from trivet_deploy.internal.selftest.system import GROUP, Deployment

pytestmark = pytest.mark.long

# As in Redis' documentation of Sentinel.
USUAL_RULES = (
    "-@all allchannels +multi +slaveof +ping +exec +subscribe +config|rewrite +role +publish +info +client|setname "
    "+client|kill +script|kill"
)


@pytest.mark.parametrize("reconnects", [False, True])
def test_ckquorum_names_the_right_that_a_sentinel_lacks(simulate, reconnects):
    settings = {"user": "watcher on >word +@all allchannels", "acl-shared": "no"}
    lines = (f"sentinel auth-user {GROUP} watcher", f"sentinel auth-pass {GROUP} word")
    system = simulate(Deployment(settings=settings, sentinel_lines=lines))
    replica, sentinel = system.nodes[1], system.sentinels[0]
    demand(system, replica, "ACL", "SETUSER", "watcher", *USUAL_RULES.split())
    if reconnects:
        sentinel.kill()
        sentinel.start()
    system.world.run(1000 if reconnects else 6000)
    reply = str(system.call(sentinel, "SENTINEL", "CKQUORUM", GROUP))
    assert reply.startswith("NOQUORUM")
    assert reply.endswith(f"lacks +replconf on {replica.address}:{replica.port}")
    demand(system, replica, "ACL", "SETUSER", "watcher", "+replconf")
    system.world.run(1000)
    assert system.call(sentinel, "SENTINEL", "CKQUORUM", GROUP).startswith(b"OK")


@pytest.mark.release
def test_the_primary_names_the_member_that_gets_a_tenth_of_the_time(simulate):
    system = simulate(Deployment(replicas=2))
    primary, _, slow = system.nodes

    def run(duration_ms, paused_ms):
        slow.pause()
        system.world.run(paused_ms)
        slow.resume()
        system.world.run(duration_ms - paused_ms)
        return system.info(primary, "replication")["sync_slow_members"]

    system.world.network.delay(system.operator.address, 4)
    Counter(system, primary)
    assert run(1000, 800) == ""
    assert [run(100, 90) for _ in range(40)][-1] == f"{slow.address}:{slow.port}"
    assert run(5200, 0) == ""


@pytest.mark.release
def test_the_time_that_a_check_imposes_on_a_long_load_is_no_failure(simulate):
    system = simulate(Deployment())
    pipeline(system, system.nodes[0], *[("INCR", KEY)] * 4500)
    check_heavy_work(system, "a script", Random(0))
