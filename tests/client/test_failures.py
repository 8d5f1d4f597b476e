"""The client with nodes that fail in chosen ways."""

import anyio
import pytest

from tests.support.processes import HOST, free_port
from tests.support.scripted_server import HELLO, UNKNOWN, Handler, scripted, shards
from trivet_client import AuthenticationError, ClusterUnavailable, ConnectionLost, ServerError

pytestmark = [pytest.mark.long, pytest.mark.shells("asyncio", "sync", "trio", "uvloop")]

OK = b"+OK\r\n"


def answers(*replies: bytes | None, to: bytes) -> Handler:
    """Reply to the command `to` with each of `replies` in turn, then always with the last. Others are unknown."""
    left = list(replies)

    async def answer(request: list[bytes]) -> bytes | None:
        if request[0] != to:
            return UNKNOWN
        return left.pop(0) if len(left) > 1 else left[0]

    return answer


async def test_a_lost_reply_to_a_safe_write_is_retried_on_request(shell):
    async with scripted(answers(None, None, OK, to=b"SET")) as server, shell.ClusterClient([server.address]) as client:
        assert await client.with_options(retry_lost="safe").set("k", "v") is True
        assert server.names() == [b"SET"] * 3


async def test_a_lost_reply_to_another_write_is_for_the_caller_to_judge(shell):
    async with (
        scripted(answers(None, b":1\r\n", to=b"INCR")) as server,
        shell.ClusterClient([server.address]) as client,
    ):
        with pytest.raises(ConnectionLost, match=r"INCR was sent, its outcome is unknown: .*closed by the peer"):
            await client.incr("k")
        assert server.names() == [b"INCR"]


async def test_a_lost_reply_is_retried_if_the_caller_wants_it(shell):
    async with (
        scripted(answers(None, b":1\r\n", to=b"INCR")) as server,
        shell.ClusterClient([server.address], retry_lost="always") as client,
    ):
        assert await client.incr("k") == 1


async def test_commands_of_a_pipeline_behind_a_lost_reply_are_judged_one_by_one(shell):
    async with (
        scripted(answers(b":1\r\n", None, to=b"INCR")) as server,
        shell.ClusterClient([server.address]) as client,
    ):
        async with client.pipeline() as pipeline:
            first = pipeline.incr("k")
            pipeline.incr("k")
            with pytest.raises(ConnectionLost):
                await pipeline.execute()
        assert await first == 1


async def test_errors_that_pass_are_waited_out(shell):
    passing = [b"-LOADING x\r\n", b"-CLUSTERDOWN x\r\n", b"-TRYAGAIN x\r\n", b"-READONLY x\r\n", b":1\r\n"]
    async with scripted(answers(*passing, to=b"INCR")) as server, shell.ClusterClient([server.address]) as client:
        assert await client.incr("k") == 1


async def test_after_the_deadline_the_last_cause_is_named(shell, steady_clock):
    async def node(request):
        return b"-CLUSTERDOWN The cluster is down\r\n" if request[0] in (b"GET", b"SET") else UNKNOWN

    async with scripted(node) as server, shell.ClusterClient([server.address]) as client:
        started = steady_clock()
        with pytest.raises(ClusterUnavailable, match=r"GET could not be done.*The cluster is down"):
            await client.with_options(retry_timeout_s=0.3).get("k")
        assert steady_clock() - started < 2
        # A deadline could pass while a SET is on its way, which makes its outcome unknown.
        with pytest.raises(ClusterUnavailable, match=r"SET could not be done.*The cluster is down"):
            await client.with_options(retry_timeout_s=0).set("k", "v")


async def test_an_error_of_the_server_is_raised_at_once(shell):
    async with scripted(answers(b"-ERR no\r\n", to=b"SET")) as server, shell.ClusterClient([server.address]) as client:
        with pytest.raises(ServerError, match=r"^ERR no$"):
            await client.set("k", "v")
        assert server.names() == [b"SET"]


async def test_moved_is_followed_and_remembered(shell):
    async with scripted(answers(OK, to=b"SET")) as new:
        moved = f"-MOVED 12182 {new.address}\r\n".encode()
        async with scripted(answers(moved, to=b"SET")) as old, shell.ClusterClient([old.address]) as client:
            await client.set("foo", "v")
            assert client.topology.owners[12182] is not None
            assert (old.names(), new.names()) == ([b"SET"], [b"SET"])


async def test_ask_is_followed_behind_asking_and_not_remembered(shell):
    async def new_node(request: list[bytes]) -> bytes | None:
        return OK if request[0] in (b"SET", b"ASKING") else UNKNOWN

    async with scripted(new_node) as new:
        ask = f"-ASK 12182 {new.address}\r\n".encode()
        async with scripted(answers(ask, to=b"SET")) as old, shell.ClusterClient([old.address]) as client:
            async with client.pipeline() as pipeline:
                pipeline.set("foo", "v")
                pipeline.set("foo", "w")
                assert await pipeline.execute() == [True, True]
            assert new.names() == [b"ASKING", b"SET"] * 2
            assert list(client.topology.primaries) == [old.address]


async def test_cluster_slots_is_used_if_shards_is_unknown(shell):
    async def redis_6(request: list[bytes]) -> bytes | None:
        if request[:2] == [b"CLUSTER", b"SHARDS"]:
            return b"-ERR Unknown subcommand or wrong number of arguments for 'SHARDS'\r\n"
        if request[:2] == [b"CLUSTER", b"SLOTS"]:
            return b"*1\r\n*3\r\n:0\r\n:16383\r\n*3\r\n$0\r\n\r\n:%d\r\n$2\r\nid\r\n" % server.address.port
        return OK if request[0] == b"SET" else UNKNOWN

    async with scripted(redis_6) as server, shell.ClusterClient([server.address]) as client:
        assert await client.set("k", "v") is True


async def test_servers_without_hello_are_spoken_to_in_resp2(shell):
    async def redis_5(request: list[bytes]) -> bytes | None:
        if request[0] == b"HELLO":
            return b"-ERR unknown command `HELLO`, with args beginning with: `3`, \r\n"
        return OK if request[0] in (b"AUTH", b"CLIENT", b"SET") else UNKNOWN

    async with (
        scripted(redis_5) as server,
        shell.Client(server.address.host, server.address.port, password="secret", client_name="me") as client,
    ):
        await client.set("k", "v")
        assert [b"AUTH", b"secret"] in server.requests
        assert [b"CLIENT", b"SETNAME", b"me"] in server.requests
        assert server.requests[-1] == [b"SET", b"k", b"v"]


async def test_a_proxy_that_disconnects_at_unknown_commands(shell):
    async def proxy(request):
        return OK if request[0] in (b"PING", b"SET") else None

    async with scripted(proxy) as server, shell.Client(*server.address, protocol=2) as client:
        assert await client.set("k", "v") is True


async def test_a_wrong_password_is_not_retried(shell):
    async with scripted(answers(b"-WRONGPASS invalid\r\n", to=b"HELLO")) as server:
        with anyio.fail_after(8), pytest.raises(AuthenticationError):
            async with shell.ClusterClient([server.address], password="wrong"):
                pass
        with anyio.fail_after(8), pytest.raises(AuthenticationError):
            async with shell.Client(server.address.host, server.address.port, password="wrong"):
                pass


async def test_too_many_clients_is_waited_out(shell):
    replies = [b"-ERR max number of clients reached\r\n"] * 3 + [HELLO]
    async with scripted(answers(*replies, to=b"HELLO")) as server, shell.ClusterClient([server.address]) as client:
        assert len(client.topology.primaries) == 1


def silent_to(name: bytes) -> tuple[Handler, anyio.Event]:
    """Reply to everything except `name`, which waits for the event."""
    event = anyio.Event()

    async def answer(request: list[bytes]) -> bytes | None:
        if request[0] != name:
            return UNKNOWN
        await event.wait()
        return b"$1\r\nv\r\n"

    return answer, event


async def test_a_silent_node_is_waited_for_no_longer_than_the_response_timeout(shell, steady_clock):
    answer, _ = silent_to(b"INCR")
    async with scripted(answer) as server, shell.ClusterClient([server.address], response_timeout_s=0.2) as client:
        started = steady_clock()
        with pytest.raises(ConnectionLost, match="outcome is unknown"):
            await client.incr("k")
        assert steady_clock() - started < 4


async def test_blocking_commands_wait_longer_than_the_response_timeout(shell, steady_clock):
    answer, event = silent_to(b"BLPOP")
    command = b"*1\r\n*6\r\n$5\r\nblpop\r\n:-3\r\n*1\r\n+blocking\r\n:1\r\n:-2\r\n:1\r\n"

    async def node(request: list[bytes]) -> bytes | None:
        return command if request[0] == b"COMMAND" else await answer(request)

    async with (
        scripted(node) as server,
        shell.ClusterClient([server.address], response_timeout_s=0.1) as client,
        anyio.create_task_group() as tasks,
    ):

        async def release() -> None:
            await anyio.sleep(0.5)
            event.set()

        tasks.start_soon(release)
        assert await client.execute("BLPOP", "k", 0) == b"v"


async def test_a_cancelled_call_does_not_leave_its_reply_to_the_next_one(shell):
    answer, event = silent_to(b"GET")

    async def node(request: list[bytes]) -> bytes | None:
        return b"$5\r\nother\r\n" if request == [b"GET", b"other"] else await answer(request)

    async with scripted(node) as server, shell.ClusterClient([server.address]) as client:
        with anyio.move_on_after(0.1) as scope:
            await client.get("k")
        assert scope.cancelled_caught
        event.set()
        assert await client.get("other") == b"other"


async def test_a_hanging_node_is_left_as_soon_as_the_others_call_it_failed(shell):
    """This happens long before the response timeout. The safe command goes to the new owner of the slot."""
    answer, _ = silent_to(b"GET")
    has_failed = False

    async def witness(request: list[bytes]) -> bytes | None:
        if request[0] == b"CLUSTER":
            return shards(heir.address) if has_failed else shards(hanging.address)
        return UNKNOWN

    async def hang(request: list[bytes]) -> bytes | None:
        if request[0] == b"CLUSTER":
            await anyio.sleep_forever()
        return await answer(request)

    async def fail_over() -> None:
        nonlocal has_failed
        await anyio.sleep(0.3)
        has_failed = True

    async with (
        scripted(hang) as hanging,
        scripted(answers(b"$1\r\nw\r\n", to=b"GET")) as heir,
        scripted(witness) as other,
        shell.ClusterClient([other.address], response_timeout_s=30, retry_lost="always") as client,
        anyio.create_task_group() as tasks,
    ):
        tasks.start_soon(fail_over)
        with anyio.fail_after(20):
            assert await client.get("k") == b"w"


async def test_dead_nodes_among_the_startup_nodes_cost_a_moment_only(shell, steady_clock):
    async with scripted(answers(OK, to=b"SET")) as server:
        nodes = [(HOST, free_port()) for _ in range(5)] + [server.address]
        started = steady_clock()
        async with shell.ClusterClient(nodes) as client:
            await client.set("k", "v")
        assert steady_clock() - started < 1


async def test_a_cluster_that_is_not_there_is_said_to_be_unavailable(shell, steady_clock):
    port = free_port()
    with anyio.fail_after(8), pytest.raises(ClusterUnavailable, match=f"{HOST}:{port}"):
        async with shell.ClusterClient([(HOST, port)], retry_timeout_s=0.3):
            pass


async def test_a_callers_own_exception_comes_out_as_it_is(shell):
    async with scripted(answers(OK, to=b"SET")) as server:
        with pytest.raises(LookupError, match="mine"):
            async with shell.ClusterClient([server.address]):
                raise LookupError("mine")


async def test_a_callers_cancellation_works_through_the_client(shell):
    async with scripted(answers(OK, to=b"SET")) as server:
        with anyio.move_on_after(0.2) as scope:
            async with shell.ClusterClient([server.address]):
                await anyio.sleep_forever()
        assert scope.cancelled_caught


@pytest.mark.shells("trio")
async def test_a_client_outside_of_its_with_statement_is_a_mistake(shell):
    async with scripted(answers(OK, to=b"SET")) as server:
        client = shell.ClusterClient([server.address])
        for _ in range(2):
            with pytest.raises(RuntimeError, match="async with"):
                await client.set("k", "v")
            async with client:
                assert await client.set("k", "v") is True


async def test_connections_are_used_again_and_limited(shell):
    async with (
        scripted(answers(b"$1\r\nv\r\n", to=b"GET")) as server,
        shell.ClusterClient([server.address], max_connections_per_node=3) as client,
    ):
        before = server.connections
        async with anyio.create_task_group() as tasks:
            for number in range(50):
                tasks.start_soon(client.get, f"k{number}")
        assert server.connections - before <= 3


async def test_a_long_pipeline_waits_for_the_probe_until_the_node_serves(shell, steady_clock):
    async def node(request):
        if request[0] in (b"INCRBY", b"EXISTS") and server.names().count(b"EXISTS") < 5:
            return b"-CLUSTERDOWN x\r\n"
        return b":%b\r\n" % request[2] if request[0] == b"INCRBY" else UNKNOWN

    async with scripted(node) as server, shell.ClusterClient([server.address]) as client:
        pipeline = client.with_options(retry_timeout_s=100).pipeline()
        for number in range(600):
            pipeline.incrby("k", number)
        assert await pipeline.execute() == list(range(600))
        amounts = [int(request[2]) for request in server.requests if request[0] == b"INCRBY"]
        assert amounts == [*range(600), *range(600)]


async def test_all_commands_of_a_long_pipeline_fail_at_its_deadline(shell):
    async with (
        scripted(answers(b"-CLUSTERDOWN x\r\n", to=b"GET")) as server,
        shell.ClusterClient([server.address]) as client,
    ):
        pipeline = client.with_options(retry_timeout_s=0.5).pipeline()
        for number in range(600):
            pipeline.get(f"k{number}")
        assert [type(each) for each in await pipeline.execute(raise_on_error=False)] == [ClusterUnavailable] * 600
