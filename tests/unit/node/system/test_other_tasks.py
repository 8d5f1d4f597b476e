"""The reactor waits in trio's place only for as long as no other task has work."""

import math
import socket
from contextlib import closing

import pytest
import trio
import trio.testing

from trivet_node.system.other_tasks import watch_trio
from trivet_wire.process import linux
from trivet_wire.process.poller import open_poller

pytestmark = pytest.mark.skipif(linux.IS_PORTABLE, reason="it needs epoll")


@pytest.fixture
async def watched():
    with closing(open_poller()) as poller:
        tasks = watch_trio(poller)
        tasks.end_watch()
        await trio.lowlevel.checkpoint()
        yield poller, tasks


async def test_a_task_that_was_scheduled_before_the_watch_counts(nursery):
    with closing(open_poller()) as poller:
        nursery.start_soon(trio.sleep_forever)
        assert watch_trio(poller).idle_s() == 0


async def test_the_idle_time_ends_at_a_deadline_also_if_that_moves(watched):
    _, tasks = watched
    with trio.CancelScope(relative_deadline=math.inf) as scope:
        assert 30 < tasks.idle_s() < math.inf
        scope.relative_deadline = 30
        assert 0 < tasks.idle_s() <= 30
        await trio.lowlevel.checkpoint()


async def test_there_is_no_idle_time_while_a_task_is_scheduled(watched, nursery):
    _, tasks = watched
    event = trio.Event()
    nursery.start_soon(event.wait)
    assert tasks.idle_s() == 0
    await trio.testing.wait_all_tasks_blocked()
    assert tasks.idle_s() > 0
    event.set()
    assert tasks.idle_s() == 0


async def test_a_later_task_of_the_same_batch_counts(watched):
    _, tasks = watched
    event, is_idle = trio.Event(), []

    async def look():
        await event.wait()
        is_idle.append(tasks.idle_s() > 0)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(look)
        nursery.start_soon(look)
        await trio.testing.wait_all_tasks_blocked()
        event.set()
    assert is_idle == [False, True]


async def test_the_poller_reports_the_io_of_another_task(watched, nursery):
    poller, tasks = watched
    ours, theirs = socket.socketpair()
    with ours, theirs:
        nursery.start_soon(trio.lowlevel.wait_readable, ours)
        # trio's epoll knows the poller, as in a node.
        with trio.move_on_after(0.001):
            await trio.lowlevel.wait_readable(poller)
        await trio.testing.wait_all_tasks_blocked()
        assert tasks.idle_s() > 0
        assert poller.poll(0) == []
        theirs.send(b"x")
        assert [fd for fd, _ in poller.poll(60)] == [tasks.fd]
        tasks.end_watch()
        with trio.move_on_after(0.001):
            await trio.lowlevel.wait_readable(poller)
