"""The client's side of sessions, with answers that a real node gives only by chance, and without some rules."""

import anyio
import pytest

from tests.support.client_checks import eventually
from tests.support.scripted_server import UNKNOWN, scripted
from trivet_client import ClusterUnavailable, ConnectionLost
from trivet_client.core import flight, sessions
from trivet_client.core.link import WINDOW
from trivet_client.core.router import retry_later

pytestmark = pytest.mark.long

ID = b"0123456789abcdef0123456789abcdef"
OPENED = b"$32\r\n%b\r\n" % ID
OK, ONE = b"+OK\r\n", b":1\r\n"


def resumed(last, *found):
    strings = [b"$-1\r\n" if each is None else b"$%d\r\n%b\r\n" % (len(each), each) for each in found]
    return b"*2\r\n:%d\r\n*%d\r\n%b" % (last, len(found), b"".join(strings))


def node(**answers):
    """Each command, or subcommand of RECEIPTS, gets its answers in turn. The last one stays, and None is a break."""
    left = {name.encode(): list(each) for name, each in ({"OPEN": [OPENED], "ACK": [b""]} | answers).items()}

    async def answer(request):
        replies = left.get(request[request[0] == b"RECEIPTS"], [UNKNOWN])
        return replies.pop(0) if len(replies) > 1 else replies[0]

    return scripted(answer)


def sent(server):
    requests = [each for each in server.requests if each[0] not in (b"HELLO", b"COMMAND", b"CLUSTER", b"PING")]
    # An ACK always precedes a request. So a final one belongs to a fetch of the topology, which can come at any time.
    while requests and b"ACK" in requests[-1]:
        requests.pop()
    return [b" ".join(each).replace(ID, b"id").decode().removeprefix("RECEIPTS ") for each in requests]


async def run(client, *commands):
    queue = client.pipeline()
    for command in commands:
        queue.command(*command.split())
    results = await queue.execute(raise_on_error=False)
    return [type(each) if isinstance(each, Exception) else each for each in results]


async def test_a_session_begins_with_the_first_write_and_ends_with_the_client(shell):
    async with node(GET=[ONE], INCR=[ONE]) as server:
        async with shell.Client(server.address.host, server.address.port) as client:
            for name in ("GET", "INCR", "GET", "INCR"):
                await client.execute(name, "k")
        await eventually(lambda: "CLOSE" in sent(server))
    assert sent(server) == ["GET k", "OPEN SYNC", "INCR k", "ACK 1", "GET k", "ACK 2", "INCR k", "CLOSE"]


async def test_a_refusal_is_acknowledged_only_after_the_rest_of_its_pipeline_is_sent(shell):
    async with (
        node(SET=[b"-TRYAGAIN later\r\n", OK], INCR=[ONE]) as server,
        shell.Client(server.address.host, server.address.port) as client,
    ):
        assert await run(client, "SET first 1", *["INCR k"] * 2 * WINDOW) == [b"OK", *[1] * 2 * WINDOW]
        names = [request.split()[0] for request in sent(server)]
        assert names[: names.index("ACK")] == ["OPEN", "SET", *["INCR"] * 2 * WINDOW]


async def test_a_long_pipeline_without_a_refusal_is_acknowledged_on_its_way(shell):
    async with node(INCR=[ONE]) as server, shell.Client(server.address.host, server.address.port) as client:
        await run(client, *["INCR k"] * 2 * WINDOW)
        assert any(request.startswith("ACK") for request in sent(server))


@pytest.mark.parametrize("refusal", [b"-NOSYNC no\r\n", UNKNOWN, OK])
async def test_a_server_without_sessions_is_asked_again_only_after_a_break(shell, refusal):
    answers = {"OPEN": [refusal], "INCR": [ONE, None, ONE], "BLPOP": [b"_\r\n"]}
    async with node(**answers) as server, shell.ClusterClient([server.address]) as client:
        results = [await run(client, each) for each in ("INCR k", "BLPOP k 1", "INCR k", "INCR k")]
        assert results == [[1], [None], [ConnectionLost], [1]]
        assert sent(server) == ["OPEN SYNC", "INCR k", "BLPOP k 1", "INCR k", "OPEN SYNC", "INCR k"]


async def test_a_proxy_that_hangs_up_at_unknown_commands_gets_the_writes(shell):
    async with (
        node(OPEN=[None], INCR=[ONE]) as server,
        shell.Client(server.address.host, server.address.port, protocol=2) as client,
    ):
        assert await client.incr("k") == 1


async def test_a_node_of_a_cluster_that_hangs_up_gets_no_write_without_a_session(shell):
    async with (
        node(OPEN=[None, None, None, OPENED], INCR=[ONE]) as server,
        shell.ClusterClient([server.address], protocol=2) as client,
    ):
        assert await client.incr("k") == 1
        assert sent(server) == ["OPEN SYNC"] * 4 + ["INCR k"]


async def test_a_server_that_has_given_a_session_is_not_taken_for_a_proxy(shell):
    async with (
        node(OPEN=[OPENED, None, None, OPENED], INCR=[None, ONE], RESUME=[resumed(0)]) as server,
        shell.Client(server.address.host, server.address.port, protocol=2) as client,
    ):
        assert await client.incr("k") == 1
        assert sent(server).count("OPEN SYNC") == 4


async def test_a_client_of_one_replica_still_publishes(shell):
    async with (
        node(OPEN=[b"-READONLY no\r\n"], PUBLISH=[ONE]) as server,
        shell.Client(server.address.host, server.address.port) as client,
    ):
        assert await client.publish("news", "x") == 1


async def test_a_receipt_is_a_reply_like_any_other(shell):
    answer = resumed(3, b">1\r\n+push\r\n:7\r\n", b"-TRYAGAIN later\r\n", b":8\r\n")
    async with (
        node(INCR=[None, ONE], RESUME=[b"-LOADING wait\r\n", None, answer]) as server,
        shell.ClusterClient([server.address]) as client,
    ):
        assert await run(client, "INCR a", "INCR b", "INCR c", "INCR d") == [7, 1, 8, 1]
        assert [each for each in sent(server) if each.startswith("RESUME")] == ["RESUME id 0 4"] * 3


async def test_a_dropped_read_is_repeated_unless_a_later_write_on_its_key_has_run(shell):
    async with (
        node(GET=[None, ONE], RESUME=[resumed(3, None, b":8\r\n")]) as server,
        shell.ClusterClient([server.address]) as client,
    ):
        assert await run(client, "GET a", "GET b", "INCR b") == [1, ClusterUnavailable, 8]


@pytest.mark.shells("asyncio", "trio", "uvloop")
async def test_the_request_of_a_cancelled_caller_is_not_sent_again(shell):
    async with node(INCR=[None], GET=[ONE], RESUME=[b""]) as server, shell.ClusterClient([server.address]) as client:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(client.incr, "k")
            await eventually(lambda: "RESUME id 0 1" in sent(server))
            tasks.cancel_scope.cancel()
        assert not client._dispatcher.runtime.latest.machine.jobs
        await client.get("k")
        assert sent(server) == ["OPEN SYNC", "INCR k", "RESUME id 0 1", "GET k"]


async def a_write_waits_for_its_session(shell):
    refusals = [b"-%b no\r\n" % code for code in (b"LOADING", b"MASTERDOWN", b"CLUSTERDOWN", b"READONLY")]
    async with node(OPEN=[*refusals, OPENED], INCR=[ONE]) as server, shell.ClusterClient([server.address]) as client:
        assert await client.incr("k") == 1
        return sent(server) == ["OPEN SYNC"] * 5 + ["INCR k"]


async def an_administrative_command_stays_lost(shell):
    async with (
        node(BGSAVE=[None, OK], INCR=[ONE], RESUME=[resumed(0)]) as server,
        shell.ClusterClient([server.address]) as client,
    ):
        return await run(client, "BGSAVE", "INCR k") == [ConnectionLost, 1]


async def a_write_without_a_receipt_is_not_repeated(shell):
    results = []
    for answer in (resumed(1, None), resumed(1), b"-NOSESSION no\r\n", b"-WRONGSHARD no\r\n", UNKNOWN):
        async with node(SET=[None, OK], RESUME=[answer]) as server, shell.ClusterClient([server.address]) as client:
            results += await run(client, "SET k v")
    return results == [ConnectionLost] * 5


def repeat_dropped(call, cause):
    call.decision = retry_later(call, cause)


RULES = {
    "C2": (a_write_waits_for_its_session, sessions, "_refuse_waiting", lambda *_: None),
    "C8": (an_administrative_command_stays_lost, sessions, "_can_act_unrecorded", lambda _: False),
    "C9": (a_write_without_a_receipt_is_not_repeated, flight, "_handle_dropped", repeat_dropped),
}


@pytest.mark.parametrize("rule", RULES)
async def test_a_promise_holds_with_its_rule_and_not_without(shell, monkeypatch, rule):
    holds, owner, name, replacement = RULES[rule]
    assert await holds(shell)
    monkeypatch.setattr(owner, name, replacement)
    assert not await holds(shell)
