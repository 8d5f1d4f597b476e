"""The simulated host does what the real one does: the first tests run on both. The others cause its faults."""

import errno
import math
from pathlib import Path
from random import Random

import pytest
import trio

from tests.support.processes import free_port
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.clients import ClientMachine
from trivet_deploy.servers.simulated_host.machine import BrokenRule, World
from trivet_node.shell import snapshot_process
from trivet_node.values.progress import PROGRESS
from trivet_wire.host.sockets import READABLE, WRITABLE, ListenError
from trivet_wire.host.streams import Stream
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.process.host import SystemHost

pytestmark = pytest.mark.long

ADDRESS = "127.0.0.1"
FILE = Path("file")


@pytest.fixture
def world():
    world = World(0)
    yield world
    world.close()


@pytest.fixture
def near(world):
    return ClientMachine(world, "near", ADDRESS)


@pytest.fixture
def far(world):
    return ClientMachine(world, "far", "127.0.0.2")


@pytest.fixture(params=["real", "simulated"])
def run(request, near, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    if request.param == "real":
        return lambda test: trio.run(test, SystemHost())
    return lambda test: near.complete(test(near.process))


def on_both_hosts(test):
    def on_one_host(run):
        run(test)

    return on_one_host


async def connected(host, server_host=None, address=ADDRESS):
    port = free_port()
    (listener,) = (server_host or host).listen([address], port, 8)
    with listener:
        own = await host.connect(address, port, None)
        await host.wait_readable(listener)
        other = listener.accept()[0]
        other.setblocking(False)
        return own, other


@on_both_hosts
async def test_the_outermost_cancelled_scope_catches(host):
    with host.cancel_scope() as outer, host.cancel_scope() as inner:
        inner.cancel()
        outer.cancel()
        await host.sleep(math.inf)
    assert (outer.cancelled_caught, inner.cancelled_caught) == (True, False)


@on_both_hosts
async def test_a_scope_can_be_cancelled_before_it_is_entered_and_get_a_deadline_later(host):
    early = host.cancel_scope()
    early.cancel()
    with early:
        await host.event().wait()
    with host.cancel_scope() as late:
        late.relative_deadline = 0.001
        await host.sleep(math.inf)
    assert early.cancelled_caught
    assert late.cancelled_caught
    with pytest.raises(TooSlowError), host.fail_after(0.001):
        await host.sleep(math.inf)


@on_both_hosts
async def test_a_failed_task_cancels_its_nursery(host):
    ended = []

    async def wait():
        try:
            await host.sleep(math.inf)
        finally:
            ended.append("waiter")

    async def fail():
        await host.sleep(0)
        raise OSError

    async def start_both():
        async with host.open_nursery() as nursery:
            nursery.start_soon(wait)
            nursery.start_soon(fail)

    with pytest.RaisesGroup(OSError):
        await start_both()
    assert ended == ["waiter"]


@on_both_hosts
async def test_a_deadline_reaches_the_tasks_of_a_nursery_but_not_work_on_the_disk(host):
    done = []
    with host.cancel_scope(0.05) as scope:
        async with host.open_nursery() as nursery:
            nursery.start_soon(host.sleep, math.inf)
            done.append(await host.wait_for_disk(lambda: "work"))
    assert scope.cancelled_caught
    assert done == ["work"]


@on_both_hosts
async def test_a_port_refuses_until_it_has_one_listener(host):
    port = free_port()
    with pytest.raises(ConnectionRefusedError):
        await host.connect(ADDRESS, port, None)
    with host.listen([ADDRESS], port, 8)[0], pytest.raises(ListenError, match="Address already in use"):
        host.listen([ADDRESS], port, 8)


@on_both_hosts
async def test_much_data_arrives_whole_and_then_the_end(host):
    own, other = await connected(host)
    data, received = Random(0).randbytes(3_000_000), bytearray()

    async def send():
        async with Stream(host, own) as stream:
            await stream.send_all(data)

    async with host.open_nursery() as nursery, Stream(host, other) as stream:
        nursery.start_soon(send)
        while piece := await stream.receive_some(100_000):
            received += piece
    assert received == data


@on_both_hosts
async def test_a_close_with_unread_data_resets_the_connection(host):
    own, other = await connected(host)
    with own, other:
        own.send(b"unread")
        await host.wait_readable(other)
        other.close()
        await host.wait_readable(own)
        with pytest.raises(ConnectionResetError):
            own.recv(1)


@on_both_hosts
async def test_a_poller_reports_a_socket_while_it_is_ready(host):
    own, other = await connected(host)
    poller = host.open_poller()
    with own, other:
        poller.register(other.fileno(), READABLE)
        assert poller.poll(0) == []
        own.send(b"ab")
        await host.wait_readable(poller)
        for byte in (b"a", b"b"):
            assert poller.poll(0) == [(other.fileno(), READABLE)]
            assert other.recv(1) == byte
        poller.modify(other.fileno(), READABLE | WRITABLE)
        assert poller.poll(0) == [(other.fileno(), WRITABLE)]
        with pytest.raises(TimeoutError):
            host.block_until_ready(other, READABLE, 0.001, lambda: None)
    poller.close()


@on_both_hosts
async def test_an_open_file_outlives_its_name(host):
    disk, folder = host.disk, Path("folder")
    disk.make_directory(folder)
    with disk.open(folder / FILE, "ab") as old:
        disk.write_all(old, [b"abc", b"def"])
        old.truncate(2)
        old.write(b"!")
        assert disk.read(folder / FILE) == b"ab!"
        disk.replace_file(folder / FILE, [b"newer"])
        assert (disk.size(old), disk.size(folder / FILE), disk.is_same(old, folder / FILE)) == (3, 5, False)
    assert disk.names(folder) == ["file"]
    disk.delete(folder / FILE)
    with pytest.raises(FileNotFoundError):
        disk.read(folder / FILE)


def test_bytes_arrive_after_a_cut_although_their_sender_has_given_up(world, near, far):
    own, other = near.complete(connected(near.process, far.process, far.address))
    end = world.cut([near], [far], both_ways=False)
    own.send(b"late")
    near.kill()
    world.run(60_000)
    with pytest.raises(BlockingIOError):
        other.recv(10)
    end()
    world.run(3000)
    assert [other.recv(10), other.recv(10)] == [b"late", b""]


def test_a_machine_without_power_is_silent_and_then_resets_old_connections(world, near, far):
    own, _ = near.complete(connected(near.process, far.process, far.address))
    far.lose_power()
    own.send(b"hello?")
    world.run(60_000)
    with pytest.raises(BlockingIOError):
        own.recv(10)
    far.start()
    world.run(3000)
    with pytest.raises(ConnectionResetError):
        own.recv(10)


def test_a_reset_gives_both_ends_an_error(world, near, far):
    ends = near.complete(connected(near.process, far.process, far.address))
    ends[0].reset()
    world.run(10)
    for end in ends:
        with pytest.raises(ConnectionResetError):
            end.recv(10)


def test_no_bytes_follow_those_that_a_reset_has_lost(world, near, far):
    own, other = near.complete(connected(near.process, far.process, far.address))
    repair = world.cut([near], [far], both_ways=False)
    own.send(b"lost")
    own.reset()
    own.send(b"later")
    repair()
    world.run(10)
    with pytest.raises(ConnectionResetError):
        other.recv(10)


def test_a_power_failure_leaves_what_was_synced_and_any_beginning_of_the_rest(near):
    left = set()
    for _ in range(100):
        near.start()
        disk = near.process.disk
        disk.replace_file(FILE, [b"a"])
        disk.open(FILE, "ab").write(b"bc")
        disk.rename(FILE, Path("renamed"))
        near.lose_power()
        left |= near.storage.files().items()
        near.storage.wipe()
    assert left == {(name, data) for name in ("file", "renamed") for data in (b"a", b"ab", b"abc")}


def test_a_full_disk_takes_a_part_of_a_write(near):
    disk = near.process.disk
    file = disk.open(FILE, "ab")
    file.write(b"x")
    near.storage.write_error = errno.ENOSPC
    with pytest.raises(OSError, match="No space left"):
        disk.write_all(file, [bytes(1000)])
    assert 1 < disk.size(file) < 1001


@pytest.mark.parametrize(
    ("fault", "expected"), [("pause", ["before", "other", "after"]), ("kill", ["before", "other"])]
)
def test_a_fault_strikes_inside_a_step_while_other_machines_go_on(world, near, far, fault, expected):
    seen = []

    async def work():
        seen.append("before")
        near.process.reach("test: a step")
        seen.append("after")

    async def go_on():
        await far.sleep(500)
        seen.append("other")

    world.step_watchers.append(lambda machine, _: getattr(machine, fault)())
    near.begin(work())
    far.begin(go_on())
    world.after(1000, near.resume)
    world.run(2000)
    assert seen == expected


def test_blocked_processes_continue_in_the_order_of_their_times(world, near, far):
    woken = []

    async def block(machine, seconds):
        machine.process.block(seconds)
        woken.append((machine.name, round(world.now_ms)))

    near.begin(block(near, 1))
    far.begin(block(far, 2))
    world.run(1500)
    assert woken == [("near", 1000)]
    world.run(1500)
    assert woken == [("near", 1000), ("far", 2000)]


def test_each_machine_has_its_own_clocks(world, near, far):
    near.clock.offset_ms = 5000
    near.clock.set_rate(2)
    near.complete(near.sleep(1000))
    assert round(world.now_ms) == 500
    assert round((near.process.unix_us() - far.process.unix_us()) / 1000) == 5500
    assert near.process.monotonic_ms() - far.process.monotonic_ms() == 500


def test_a_frozen_machine_sees_no_time_pass_and_its_timers_wait(world, near):
    began_ms, sleep = near.process.monotonic_ms(), near.begin(near.sleep(1000))
    world.run(400)
    near.freeze()
    world.run(5000)
    near.thaw()
    world.run(590)
    assert not sleep.is_done
    world.run(20)
    assert sleep.is_done
    assert near.process.monotonic_ms() - began_ms == 1010


def test_a_jump_of_the_clocks_brings_only_their_own_timers_nearer(world, near, far):
    sleeps = [near.begin(near.sleep(1000)), near.begin(near.sleep(3000)), far.begin(far.sleep(1000))]
    world.run(1)
    near.clock.jump(2000)
    world.run(1)
    assert [each.is_done for each in sleeps] == [True, False, False]
    assert near.process.monotonic_ms() - far.process.monotonic_ms() == 2000
    world.run(1000)
    assert sleeps[1].is_done


def test_a_logged_exception_ends_the_run(near):
    async def swallow():
        try:
            raise ValueError("planted")
        except ValueError:
            near.process.log_exception("A burst failed")
        await near.sleep(1)

    with pytest.raises(BrokenRule, match=r"near: A burst failed: ValueError\('planted'\)"):
        near.complete(swallow())


def test_the_process_that_writes_a_snapshot_runs_no_code_of_a_node(simulate, monkeypatch):
    """In the simulation both share the one object that takes reports of progress."""
    listeners = []

    def complete_chunks(*arguments):
        listeners.append(PROGRESS.listener)
        return original(*arguments)

    original = snapshot_process.complete_chunks
    monkeypatch.setattr(snapshot_process, "complete_chunks", complete_chunks)
    system = simulate(Deployment(mode="async", sentinels=0, appendfsync=""))
    assert system.call(system.nodes[0], "BGSAVE") == b"Background saving started"
    system.world.run(1000)
    assert set(listeners) == {None}
