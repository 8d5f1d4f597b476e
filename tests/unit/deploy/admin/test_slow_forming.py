"""On a slow machine, the forming of a cluster waits for as long as the servers advance. Time is virtual here."""

import attrs
import pytest
import trio

from trivet_deploy.admin.cluster.formation import Member, NotReady, Roster, wait_until_answering, wait_until_ready
from trivet_deploy.admin.queries.runtime import TRIO
from trivet_deploy.model.readiness import sentinel_problem
from trivet_wire.addresses import Address

TIMEOUT_S = 3
LAYOUT = Roster(tuple(Member(f"node-{port}", Address("127.0.0.1", port)) for port in range(1, 5)), ())


@attrs.frozen
class FakeLink:
    port: int
    answer: object

    async def exchange(self, requests):
        return [await self.answer(self.port, *request) for request in requests]

    def is_quiet(self):
        return True

    def close_now(self):
        pass


def answered_by(answer, login_s=0):
    class FakeRuntime(type(TRIO)):
        async def connect(self, address, options):
            with trio.fail_after(options.connect_timeout_s):
                await trio.sleep(login_s)
            return FakeLink(address.port, answer)

    return attrs.evolve(LAYOUT, runtime=FakeRuntime())


def knowing(count_at):
    async def answer(_port, *request):
        if request == ("CLUSTER", "NODES"):
            return b"a :1@2 myself,master - 0 0 1 connected 0-16383"
        if request[0] == "CLUSTER":
            return b"cluster_state:ok\r\ncluster_known_nodes:%d\r\n" % count_at(trio.current_time())
        return b"cluster_enabled:1\r\nrole:master\r\nconnected_slaves:0\r\nsync_members:\r\n"

    return answered_by(answer)


async def test_the_wait_lasts_while_servers_finish_one_after_the_other(autojump_clock):
    async def answer(port, *_):
        if trio.current_time() < 2 * port:
            raise ConnectionRefusedError("refused")
        return b"PONG"

    await wait_until_answering(answered_by(answer), TIMEOUT_S)


async def test_the_wait_lasts_while_nodes_learn_of_more_nodes(autojump_clock):
    await wait_until_ready(knowing(lambda now_s: 1 + now_s // 2), TIMEOUT_S)


async def test_a_count_that_only_goes_up_and_down_is_no_progress(autojump_clock):
    with pytest.raises(NotReady, match="after 3 s without progress"):
        await wait_until_ready(knowing(lambda now_s: 1 + now_s % 2), TIMEOUT_S)
    assert trio.current_time() == pytest.approx(1 + TIMEOUT_S, abs=0.1)


async def test_a_server_that_always_answers_late_gets_more_time(autojump_clock):
    async def answer(*_):
        await trio.sleep(3)
        return b"PONG"

    await wait_until_answering(answered_by(answer, login_s=3), 30)


def test_a_sentinel_tells_how_many_shards_are_ready():
    def shard(name, replicas):
        return [b"name", name, b"flags", b"master", b"num-slaves", replicas, b"num-other-sentinels", b"2"]

    assert sentinel_problem([shard(b"a", b"1"), shard(b"b", b"0")], 2, 1, 3).endswith("shard b; 1 of 2 are ready")
