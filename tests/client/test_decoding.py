"""With `decode_responses`, a link decodes some replies and a second pass the others. Callers see no difference."""

import anyio
import pytest
from hypothesis import given
from hypothesis import strategies as st

from trivet_client import ErrorReply, NearCache
from trivet_client.replies import as_text

BINARY = b"\xff"

LEAVES = st.sampled_from([b"", "grün".encode(), 1, 1.5, None, ErrorReply("ERR")])
REPLIES = st.recursive(
    LEAVES,
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.lists(st.tuples(inner, inner).map(list), max_size=4)
        | st.dictionaries(LEAVES, inner, max_size=3)
        | st.sets(LEAVES, max_size=3)
    ),
)


def plainly_decoded(reply):
    if isinstance(reply, dict):
        return {plainly_decoded(key): plainly_decoded(value) for key, value in reply.items()}
    if isinstance(reply, list | set):
        return type(reply)(map(plainly_decoded, reply))
    return reply.decode() if isinstance(reply, bytes) else reply


@given(REPLIES)
def test_the_second_pass_decodes_all_bytes_and_keeps_the_shape(reply):
    assert as_text(reply) == plainly_decoded(reply)


@pytest.mark.parametrize("options", [{}, {"protocol": 2}, {"near_cache": NearCache()}], ids=["3", "2", "cache"])
async def test_an_undecodable_value_shifts_no_reply(shell, server, options):
    """The list takes several reads of the socket. Callers that want bytes share the connection."""
    items = [BINARY, *[b"x" * 1000] * 200]
    async with shell.Client(*server.address, decode_responses=True, **options) as client:
        await client.rpush("list", *items)
        await client.set("text", "grün")

        async def read_text():
            for _ in range(5):
                with pytest.raises(UnicodeDecodeError):
                    await client.lrange("list", 0, -1)
                assert await client.mget("nothing", "text") == [None, "grün"]
                assert await client.execute("GET", "text") == "grün"

        async def read_bytes():
            for _ in range(5):
                assert await client.as_bytes().get("text") == "grün".encode()
                assert await client.as_bytes().lrange("list", 0, -1) == items

        async with anyio.create_task_group() as group:
            group.start_soon(read_text)
            group.start_soon(read_bytes)


@pytest.mark.parametrize("transaction", [False, True])
@pytest.mark.parametrize("has_dump", [False, True])
async def test_an_undecodable_value_fails_only_its_command_of_a_pipeline(shell, server, transaction, has_dump):
    async with shell.Client(*server.address, decode_responses=True) as client:
        await client.hset("hash", mapping={BINARY: 1, "b": 2})
        pipeline = client.pipeline(transaction=transaction)
        pipeline.hgetall("hash")
        pipeline.incr("count")
        pipeline.hget("hash", "b")
        dump = pipeline.dump("hash") if has_dump else None
        error, count, text, *_ = await pipeline.execute(raise_on_error=False)
        assert (type(error), count, text) == (UnicodeDecodeError, 1, "2")
        assert dump is None or dump.result() == await client.dump("hash")
