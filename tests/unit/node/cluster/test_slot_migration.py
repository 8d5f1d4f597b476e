"""Atomic slot migrations: the nodes of one process exchange their requests step by step, and fail between them."""

import pytest

from tests.support.slot_migration import Bus, BusNode, Replica, Transfer
from trivet_node.cluster import messages
from trivet_node.cluster.config_file import encode_config
from trivet_node.cluster.effects import Send
from trivet_node.cluster.sending import encode_heartbeat
from trivet_node.cluster.slot_export import GRANTED
from trivet_node.cluster.slots import range_of_slots
from trivet_node.server import cluster
from trivet_node.server.replication.replica import link_lost
from trivet_wire.slots import key_slot

MOVED = range_of_slots(0, 99)
SOURCE_SLOTS = range_of_slots(0, 5000)
KEYS = [key for key in (b"key:%d" % number for number in range(50_000)) if key_slot(key) < 100][:200]
KEPT_KEY = next(key for key in (b"key:%d" % number for number in range(50_000)) if 100 <= key_slot(key) <= 5000)


@pytest.fixture
def bus() -> Bus:
    """Three primaries. The first one has keys."""
    bus = Bus(SOURCE_SLOTS, range_of_slots(5001, 10000), range_of_slots(10001, 16383))
    source = bus.nodes[0]
    for key in KEYS:
        source.call(b"SET", key, b"value of " + key)
    source.call(b"SET", KEPT_KEY, b"kept")
    return bus


def start(bus: Bus, steps: int = 0) -> Transfer:
    """Start a migration, and exchange the first requests with their replies."""
    source, target = bus.nodes[:2]
    assert source.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE 0 99 NODE {target.id}") == b"OK"
    transfer = Transfer(source, target)
    for _ in range(steps):
        transfer.step()
    return transfer


def send_next_request(transfer: Transfer, arrives: bool) -> None:
    """Let the source send a request whose reply does not come. `arrives`: the target has received it."""
    request = transfer.next_request()
    if arrives:
        transfer.connection.send(request)


def send_heartbeat(bus: Bus, sender: BusNode, receiver: BusNode) -> None:
    data = encode_heartbeat(sender.state, messages.PING, [])
    sender.host.effects.append(Send(receiver.number, data))
    bus.deliver()


def state_of(node: BusNode) -> str:
    latest = node.run("CLUSTER GETSLOTMIGRATIONS")[0]
    return str(dict(zip(latest[::2], latest[1::2], strict=True))[b"state"].decode())


def owner_of(node: BusNode) -> str:
    owner = node.state.table.owners[0]
    assert owner is not None
    return owner.id


def check_one_owner(bus: Bus) -> BusNode:
    """Check that all working nodes know the same owner of the slots, and that it alone has all their keys."""
    up = [node for node in bus.nodes if node.is_up]
    (owner_id,) = {owner_of(node) for node in up}
    owner = next(node for node in bus.nodes if node.id == owner_id)
    assert [node.keys_in(MOVED) for node in up] == [len(KEYS) if node is owner else 0 for node in up]
    if owner.is_up:
        assert [owner.call(b"GET", key) for key in KEYS] == [b"value of " + key for key in KEYS]
    return owner


def test_keys_and_ownership_move(bus: Bus) -> None:
    source, target, third = bus.nodes
    transfer = start(bus)
    while target.keys_in(MOVED) == 0:
        assert target.run("DBSIZE") == 0
        assert transfer.step()
    transfer.finish()
    bus.deliver()
    assert check_one_owner(bus) is target
    assert (state_of(source), state_of(target)) == ("success", "success")
    assert source.call(b"GET", KEYS[0]) == f"MOVED {key_slot(KEYS[0])} 10.0.0.2:6379"
    assert source.call(b"GET", KEPT_KEY) == b"kept"
    assert third.state.nodes[target.id].config_epoch > third.state.nodes[source.id].config_epoch


def steps_of_a_migration() -> int:
    transfer = start(Bus(SOURCE_SLOTS, range_of_slots(5001, 16383)))
    steps = 0
    while transfer.step():
        steps += 1
    return steps


STEPS = steps_of_a_migration()


@pytest.mark.long
@pytest.mark.parametrize("arrives", [False, True])
@pytest.mark.parametrize("steps", range(STEPS))
def test_a_lost_connection_leaves_one_owner_with_all_keys(bus: Bus, steps: int, arrives: bool) -> None:
    source, target, _ = bus.nodes
    transfer = start(bus, steps)
    send_next_request(transfer, arrives)
    transfer.break_connection()
    writer = source.connect()
    assert writer.send_request(b"SET", KEPT_KEY, b"kept").startswith(b"+OK")
    bus.run(1000)
    has_moved = arrives and steps == STEPS - 1
    assert check_one_owner(bus) is (target if has_moved else source)
    assert state_of(source) == ("success" if has_moved else "failed")
    assert not source.server.pauses.held_slots


@pytest.mark.long
@pytest.mark.parametrize("arrives", [False, True])
@pytest.mark.parametrize("steps", range(STEPS))
def test_a_target_that_ends_before_its_claim_leaves_the_keys_to_the_source(bus: Bus, steps: int, arrives: bool) -> None:
    """If the target ends right after its claim, before any node hears of it, the source keeps the slots, too."""
    source, target, _ = bus.nodes
    transfer = start(bus, steps)
    send_next_request(transfer, arrives)
    bus.crash(target)
    transfer.break_connection()
    bus.run(1000)
    assert check_one_owner(bus) is source
    # The target returns with the claim that it has saved. The source has a newer one.
    target.is_up = True
    bus.announce()
    bus.run(2000)
    assert check_one_owner(bus) is source


@pytest.mark.parametrize("steps", range(STEPS))
def test_a_source_that_ends_leaves_no_keys_on_the_target(bus: Bus, steps: int) -> None:
    source, target, _ = bus.nodes
    transfer = start(bus, steps)
    transfer.next_request()
    bus.crash(source)
    transfer.break_connection()
    bus.run(500)
    assert state_of(target) == "failed" if steps else target.run("CLUSTER GETSLOTMIGRATIONS") == []
    assert target.keys_in(MOVED) == 0
    assert check_one_owner(bus) is source


def test_a_source_that_restarts_with_old_data_drops_the_moved_keys(bus: Bus) -> None:
    source = bus.nodes[0]
    start(bus).finish()
    saved = encode_config(source.state)
    assert "lostSlots 0-99" in saved
    restarted = BusNode(9)
    cluster.join(restarted.server, saved)
    for key in (*KEYS, KEPT_KEY):
        restarted.database.put(key, b"old")
    cluster.finish_loading(restarted.server)
    assert restarted.run("DBSIZE") == 1
    assert restarted.database.find(KEPT_KEY) == b"old"


def test_the_source_keeps_its_epoch_until_the_target_has_claimed_the_slots(bus: Bus) -> None:
    other, target, source = bus.nodes
    assert source.run(f"CLUSTER MIGRATESLOTS SLOTSRANGE 16383 16383 NODE {target.id}") == b"OK"
    transfer = Transfer(source, target)
    while transfer.export.epoch == 0:
        assert transfer.step()
    request = transfer.next_request()
    assert transfer.export.state == GRANTED
    # Of two primaries with the same epoch, the one with the smaller ID takes a new one.
    assert source.id < other.id
    epoch = other.state.myself.config_epoch = source.state.myself.config_epoch
    send_heartbeat(bus, other, source)
    assert source.state.myself.config_epoch == epoch
    transfer.handle_reply(transfer.connection.send(request))
    send_heartbeat(bus, other, source)
    assert source.state.myself.config_epoch > epoch
    owners = [node.state.table.owners[16383] for node in bus.nodes]
    assert [owner.id for owner in owners if owner is not None] == [target.id] * 3


@pytest.mark.parametrize("has_link", [False, True])
def test_a_replica_drops_the_moved_keys_when_it_is_promoted(bus: Bus, has_link: bool) -> None:
    """The source has failed before it told its replica to drop them."""
    source, target, _ = bus.nodes
    replica = Replica(bus, source)
    for key in (*KEYS, KEPT_KEY):
        replica.database.put(key, b"old")
    if not has_link:
        link_lost(replica.server)
    start(bus).finish()
    replica.receive(target, target.number, encode_heartbeat(target.state, messages.PING, []))
    assert "lostSlots 0-99" in encode_config(replica.state)
    replica.take_over()
    assert replica.keys_in(MOVED) == 0
    assert replica.database.find(KEPT_KEY) == b"old"


@pytest.mark.release
@pytest.mark.parametrize("steps", range(STEPS))
@pytest.mark.parametrize("step_ms", [-3_600_000, 3_600_000])
def test_a_migration_succeeds_although_the_clock_is_set(bus: Bus, steps: int, step_ms: int) -> None:
    source, target, _ = bus.nodes
    transfer = start(bus, steps)
    for node in (source, target):
        node.step_clock(step_ms)
        node.tick()
    for _ in range(100):
        transfer.finish()
        bus.run(100)
    assert check_one_owner(bus) is target
    assert not source.server.slot_exports
