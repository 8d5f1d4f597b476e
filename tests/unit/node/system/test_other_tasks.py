"""The reactor waits in trio's place only for as long as no other task has work."""

import math
import socket
import time
from contextlib import closing

import pytest
import trio
import trio.testing

from trivet_node.shell.duty_tasks import wait_for_duty
from trivet_node.shell.other_tasks import Duty
from trivet_node.system.other_tasks import watch_trio
from trivet_wire.host.sockets import READABLE
from trivet_wire.process import linux
from trivet_wire.process.host import SystemHost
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


class Worker:
    """A duty with its task. `done` tells who has done the work each time."""

    def __init__(self, poller=None):
        self.done, self.failure, self.next_s = [], None, 1000.0
        self.duty = Duty(lambda: self.work("reactor"), time.monotonic, poller)

    def work(self, who):
        if self.failure is not None:
            raise self.failure
        self.done.append(who)
        self.duty.schedule(self.next_s)

    async def run(self):
        self.duty.schedule(self.next_s)
        while True:
            try:
                await wait_for_duty(SystemHost(), self.duty)
            except LookupError as error:
                self.done.append(error)
                return
            self.work("task")


async def shared(tasks, nursery, poller=None):
    worker = Worker(poller)
    nursery.start_soon(worker.run)
    await trio.testing.wait_all_tasks_blocked()
    tasks.share(worker.duty)
    await trio.testing.wait_all_tasks_blocked()
    worker.done.clear()
    return worker


async def test_the_reactor_does_a_due_duty_and_waits_on_until_the_next(watched, nursery):
    _, tasks = watched
    worker = await shared(tasks, nursery)
    assert tasks.idle_s() > 30
    assert not tasks.has_due_duty()
    worker.next_s = 20.0
    worker.duty.schedule(0.0)
    assert tasks.has_due_duty()
    assert 0 < tasks.idle_s() <= 20
    tasks.end_watch()
    await trio.testing.wait_all_tasks_blocked()
    assert worker.done == ["reactor"]


async def test_the_task_keeps_the_time_again_after_the_watch(watched, nursery):
    _, tasks = watched
    worker = await shared(tasks, nursery)
    tasks.idle_s()
    worker.duty.schedule(0.0)
    tasks.end_watch()
    assert not tasks.has_due_duty()
    await trio.testing.wait_all_tasks_blocked()
    assert worker.done == ["task"]


async def test_the_task_raises_what_its_work_has_raised_in_the_reactor(watched, nursery):
    _, tasks = watched
    worker = await shared(tasks, nursery)
    worker.failure = LookupError()
    worker.duty.schedule(0.0)
    assert tasks.idle_s() == 0
    tasks.end_watch()
    await trio.testing.wait_all_tasks_blocked()
    assert worker.done == [worker.failure]


async def test_the_io_of_a_duty_goes_to_the_reactor_and_wakes_no_task(watched, nursery):
    poller, tasks = watched
    ours, theirs = socket.socketpair()
    with ours, theirs, closing(open_poller()) as links:
        links.register(ours.fileno(), READABLE)
        worker = await shared(tasks, nursery, links)
        assert tasks.idle_s() > 0
        theirs.send(b"x")
        assert [fd for fd, _ in poller.poll(60)] == [tasks.duty_fd]
        tasks.serve_duty_fd()
        tasks.end_watch()
        await trio.testing.wait_all_tasks_blocked()
        assert worker.done == ["reactor"]
