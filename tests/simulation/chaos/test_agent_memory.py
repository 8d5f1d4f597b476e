"""An agent's memory in JSON documents with an index: no fault makes a search miss a note, or find a forgotten one."""

import pytest

from tests.support.agent_memory import MEMORIES, USERS, check_answers, converse, our_client
from tests.support.amount import scaled
from trivet_client import ClientError
from trivet_client.search import NumericField, SortBy
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer

pytestmark = pytest.mark.long

SERVERS = {
    "server": lambda seed: LocalServer(server="simulated", seed=seed),
    "sentinels": lambda seed: LocalSentinels(server="simulated", seed=seed, sync=True),
    "cluster": lambda seed: LocalCluster(server="simulated", seed=seed, sync=True),
}


@pytest.mark.release
@pytest.mark.parametrize("seed", range(scaled(1)))
@pytest.mark.parametrize(
    ("kind", "client"), [("server", "trivet_client"), ("sentinels", "trivet_client"), ("cluster", "redis-py")]
)
def test_every_answer_is_right_under_chaos(kind, client, seed):
    with SERVERS[kind](seed) as servers:
        memory, notes = MEMORIES[client](servers), {}
        with memory.client:
            with servers.chaos(rate=0.2) as chaos:
                memory.create()
                converse(memory, notes, 12)
            assert chaos.faults
            for user in USERS:
                check_answers(memory, notes, user)


@pytest.mark.release
@pytest.mark.parametrize("kind", SERVERS)
def test_a_cursor_gives_all_rows_or_an_error(kind):
    everything = [{"n": b"%d" % number} for number in range(12)]
    outcomes = set()
    with SERVERS[kind](1) as servers, our_client(servers) as client:
        client.ft_create("numbers", NumericField("n", sortable=True))
        for number in range(12):
            client.hset(str(number), "n", number)
        eager = client.with_options(retry_lost="always")
        with servers.chaos(rate=0.15, kinds=["lost_reply", "lost_request", "delay", "kill"]) as chaos:
            for _ in range(50):
                cursor = eager.ft_aggregate_iter("numbers", "*", SortBy("@n", 99), count=3)
                outcomes.add(read_or_fail(cursor, everything))
                if len(outcomes) == 2:
                    break
    assert outcomes == {True, False}, chaos.story


def read_or_fail(cursor, everything):
    """Return whether the cursor has reached its end."""
    rows = []
    try:
        rows.extend(cursor)
    except ClientError:
        assert rows == everything[: len(rows)]
        with pytest.raises(ClientError, match="an earlier read of this cursor has failed"):
            next(cursor)
        return False
    assert rows == everything
    return True


def test_a_session_recovers_the_replies_to_writes():
    with SERVERS["sentinels"](1) as servers, our_client(servers) as client:
        client.json_set("note", "$", {"uses": 0})
        with servers.reply_lost("JSON.NUMINCRBY"):
            assert client.json_numincrby("note", "$.uses", 1) == [1]
        with servers.reply_lost("FT.CREATE"):
            assert client.ft_create("notes", NumericField("$.uses", "uses"), on="JSON")
        assert [each.value for each in client.ft_search("notes").documents] == [{"uses": 1}]
