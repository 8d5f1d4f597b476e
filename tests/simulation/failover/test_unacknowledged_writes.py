"""Data that a node sets aside cause no warning if their additional writes were certainly never acknowledged."""

import pytest

from tests.simulation.operating import KEY, configure, demand, logged_at, run_until_info
from tests.simulation.persistence.stored_files import run_tool
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.model.info import (
    set_aside_notices,
    set_aside_warnings,
)
from trivet_wire.addresses import Address

pytestmark = [pytest.mark.long, pytest.mark.parametrize("shards", [0, 1], ids=["sentinels", "cluster"])]

VALUE = b"only here"


def start(simulate, shards, **shape):
    system = simulate(Deployment(shards=shards, **shape))
    demand(system, system.nodes[0], "SET", KEY, "everywhere")
    return system, *system.nodes


def write_without_reply(system, primary, *with_it):
    system.world.cut([primary, *with_it], [each for each in system.servers if each not in (primary, *with_it)])
    system.ask(primary, "SET", KEY, VALUE)
    system.world.run(100)


def wait_for_takeover(system, successor):
    system.expect(lambda: system.call(successor, "SET", KEY, "later") == b"OK", "the failover")


def verdict_after_return(system, node):
    system.heal()
    system.wait_until_whole()
    address, info = Address(node.address, node.port), system.info(node)
    assert VALUE in node.storage.files()[info["replaced_files"]]
    warnings, notices = set_aside_warnings(address, info), set_aside_notices(address, info)
    return ["warning" for _ in warnings] + ["notice" for _ in notices]


@pytest.mark.release
@pytest.mark.parametrize("fault", ["cut", "kill", "lose_power"])
def test_a_primary_that_has_failed_under_writes_needs_no_operator(simulate, shards, fault):
    system, primary, replica = start(simulate, shards)
    write_without_reply(system, primary)
    system.world.run(1500)
    if fault != "cut":
        getattr(primary, fault)()
    wait_for_takeover(system, replica)
    assert verdict_after_return(system, primary) == ["notice"]


@pytest.mark.release
@pytest.mark.parametrize("away_ms", [0, 1000])
def test_a_member_that_is_ahead_of_the_successor_needs_no_operator(simulate, shards, away_ms):
    system, primary, ahead, successor = start(simulate, shards, replicas=2)
    write_without_reply(system, primary, ahead)
    wait_for_takeover(system, successor)
    system.world.run(away_ms)
    assert [verdict_after_return(system, node) for node in (primary, ahead)] == [["notice"], ["notice"]]


@pytest.mark.release
def test_a_member_that_is_ahead_and_is_redirected_late_needs_no_operator(simulate, request, shards):
    def reset_links():
        for connection in ahead.interface.connections():
            connection.reset()

    if not shards:
        reason = "the member copies the former primary before a sentinel redirects it, and only the successor knows D3"
        request.applymarker(pytest.mark.xfail(strict=True, reason=reason))
    system, primary, ahead, successor = start(simulate, shards, replicas=2)
    demand(system, ahead, "CONFIG", "SET", "acl-shared", "no")
    write_without_reply(system, primary, ahead)
    wait_for_takeover(system, successor)
    demand(system, ahead, "ACL", "SETUSER", "default", "-slaveof", "-replicaof")
    system.heal()
    # It learns of the successor during a handshake with the former primary, and that handshake breaks.
    primary.pause()
    repair = system.world.cut([ahead], system.sentinels)
    reset_links()
    system.world.run(300)
    repair()
    system.expect(lambda: logged_at(ahead, f"primary {successor.address}"), "the news of the successor")
    reset_links()
    primary.resume()
    system.world.run(3000)
    demand(system, ahead, "ACL", "SETUSER", "default", "+@all")
    assert [verdict_after_return(system, node) for node in (primary, ahead)] == [["notice"], ["notice"]]


@pytest.mark.release
@pytest.mark.parametrize("has_led_before", [False, True])
def test_an_accepted_loss_is_a_warning(simulate, shards, has_led_before):
    system, primary, replica = start(simulate, shards)
    for node in (replica, primary) if has_led_before else ():
        demand(system, node, *(("CLUSTER", "FAILOVER") if shards else ("REPLICAOF", "NO", "ONE")))
        wait_for_takeover(system, node)
        system.wait_until_whole()
    system.world.cut([primary], [replica])
    run_until_info(system, primary, sync_members="1")
    demand(system, primary, "SET", KEY, VALUE)
    primary.kill()
    demand(system, replica, "FAILOVER", "ACCEPT-LOSS")
    wait_for_takeover(system, replica)
    assert verdict_after_return(system, primary) == ["warning"]


def test_asynchronous_writes_are_a_warning_although_the_mode_is_on_again(simulate, shards):
    system, primary, replica = start(simulate, shards)
    configure(system, [primary, replica], "replication-mode", "async")
    system.expect(lambda: logged_at(replica, "Synchronous replication has ended"), "the end of the mode")
    system.world.cut([primary], [replica])
    demand(system, primary, "SET", KEY, VALUE)
    primary.kill()
    if shards:
        demand(system, replica, "CLUSTER", "FAILOVER", "TAKEOVER")
    wait_for_takeover(system, replica)
    system.expect(lambda: system.call(replica, "CONFIG", "SET", "replication-mode", "sync") == b"OK", "the sentinels")
    run_until_info(system, replica, sync_state="active")
    assert verdict_after_return(system, primary) == ["warning"]


@pytest.mark.release
@pytest.mark.parametrize(("change", "level"), [("edit", "warning"), ("copy", "notice")])
def test_files_that_an_operator_has_replaced_are_a_warning_if_they_differ(simulate, shards, change, level):
    system, primary, replica = start(simulate, shards)
    write_without_reply(system, primary)
    primary.kill()
    wait_for_takeover(system, replica)
    files = {path: data for path, data in primary.storage.files().items() if path.startswith("appendonlydir/")}
    if change == "copy":
        primary.storage.remove("appendonlydir")
    for path, data in files.items():
        primary.storage.put(path, data.replace(b"everywhere", b"EVERYWHERE") if change == "edit" else data)
    if change == "edit":
        run_tool(primary, "--accept-edit")
    assert verdict_after_return(system, primary) == [level]
