"""A cut link of the relay keeps what the sender's kernel would keep."""

import asyncio
import math
import socket

import pytest

from tests.support.processes import HOST
from trivet_deploy.faults.ends import End
from trivet_wire.host.sockets import set_reset_on_close

pytestmark = pytest.mark.long


async def delivered_after_cut(is_reset):
    loop = asyncio.get_running_loop()
    ended = asyncio.Event()
    near, far = End(lambda: None, ended.set), End(lambda: None, lambda: None)
    near.other, far.other = far, near
    near.finish = lambda: ended.set() or b""
    near.delay_s = math.inf
    with socket.create_server((HOST, 0)) as listener:
        with socket.create_connection(listener.getsockname()) as sender:
            await loop.connect_accepted_socket(lambda: near, listener.accept()[0])
            await loop.create_connection(lambda: far, *listener.getsockname())
            sender.sendall(b"order")
            set_reset_on_close(sender, is_reset)
        with listener.accept()[0] as receiver:
            await ended.wait()
            near.delay_s = 0
            near.deliver()
            receiver.setblocking(False)
            data = await loop.sock_recv(receiver, 100)
    near.reset()
    far.reset()
    await asyncio.sleep(0)
    return data


@pytest.mark.parametrize(("is_reset", "expected"), [(False, b"order"), (True, b"")])
def test_data_arrive_after_a_cut_unless_the_sender_has_reset_the_connection(is_reset, expected):
    assert asyncio.run(delivered_after_cut(is_reset)) == expected


def test_a_long_pipeline_can_be_read_in_small_pieces():
    async def first_piece():
        pieces = asyncio.Queue()
        near = End(lambda: near.read_in_small_pieces(), lambda: None)  # noqa: PLW0108 (`near` does not exist yet)
        near.other, near.convert = End(lambda: None, lambda: None), pieces.put_nowait
        sender, receiver = socket.socketpair()
        with sender:
            sender.setblocking(False)
            sender.send(b"PING\r\n" * 10_000)
            await asyncio.get_running_loop().connect_accepted_socket(lambda: near, receiver)
            piece = await pieces.get()
            near.reset()
            await asyncio.sleep(0)
        return piece

    assert 0 < len(asyncio.run(first_piece())) <= 8192
