"""What `trivet drill --on` may do to the user's servers."""

from pathlib import Path

import pytest
from attrs import evolve

from tests.support.commands import run_trivet
from tests.support.fleets import changed, fleet, node, without
from trivet_deploy.cli.drill_on import aimed_keys
from trivet_deploy.drills.application.runner import Application
from trivet_deploy.drills.drill import DrillOptions
from trivet_deploy.drills.scenarios import SCENARIOS
from trivet_deploy.drills.targets.controls import Fingerprint, restart_obstacle
from trivet_deploy.drills.targets.running import RunningKind, RunningTarget
from trivet_deploy.drills.targets.safety import health_problems, lack_of_room, obstacle
from trivet_deploy.drills.targets.survey import System
from trivet_deploy.servers.control import Container
from trivet_deploy.servers.launcher.control import UpServer
from trivet_wire.addresses import Address
from trivet_wire.slots import key_slot

KILLS = {"kill-primary", "kill-primary-and-sentinel", "kill-all-replicas", "rolling-restart"}
ALL = {"planned-failover", "pause-primary", *KILLS}


def servers(group=(), appendonly="yes", info=(("trivet_version", "1"),)):
    sample = fleet(0, **dict(info))
    usual = {"name": "a", "quorum": "2", "flags": "master", "num-slaves": "1", "down-after-milliseconds": "30000"}
    groups = [{**usual, "runid": str(shard), **dict(group)} for shard in range(3)]
    return evolve(
        sample,
        nodes=[evolve(each, settings={"appendonly": appendonly}) for each in sample.nodes],
        sentinels=[evolve(each, groups=groups) for each in sample.sentinels],
    )


def identified(sample):
    return {server.address: UpServer("server", Path()) for _, server in sample.servers}


def offered(sample, controls=None):
    controls = identified(sample) if controls is None else controls
    return {name for name in SCENARIOS if obstacle(name, sample, controls) is None}


def test_healthy_servers_get_only_the_scenarios_that_keep_a_running_copy():
    assert health_problems(servers()) == []
    assert offered(servers()) == ALL
    assert not any(SCENARIOS[name].settings for name in ALL)


def test_one_node_that_is_unknown_or_would_not_return_limits_the_scenarios():
    sample = servers()
    controls, address = identified(sample), sample.nodes[4].address
    assert offered(sample, controls | {address: Container("a", "1", "--rm")}) == ALL - KILLS
    del controls[address]
    assert offered(sample, controls) == {"planned-failover"}


@pytest.mark.parametrize(
    ("sample", "refused"),
    [
        (servers({"quorum": "3"}), {"kill-primary-and-sentinel"}),
        (evolve(servers(), sentinels=[]), {"kill-primary-and-sentinel"}),
        (servers(appendonly="no"), {"rolling-restart"}),
        (servers(info={}), {"rolling-restart"}),
        (servers(info={"slave_priority": "0"}), ALL - {"planned-failover", "kill-all-replicas"}),
    ],
)
def test_a_fault_from_which_the_servers_might_not_recover_is_refused(sample, refused):
    assert ALL - offered(sample) == refused


@pytest.mark.parametrize(
    ("sample", "problem"),
    [
        (without(servers(), 3), "has no replica"),
        (changed(servers(), node(3, 0, 3, is_primary=False, master_link_status="down")), "has no link"),
        (servers({"flags": "master,failover_in_progress"}), "failover_in_progress"),
        (servers({"runid": "of another system"}), "does not know all current primaries"),
        (servers({"num-slaves": "0"}), "does not know all replicas"),
    ],
)
def test_unhealthy_servers(sample, problem):
    assert problem in "\n".join(health_problems(sample))


@pytest.mark.parametrize(("limit", "is_refused"), [(0, False), (125_000_000, True), (200_000_000, False)])
def test_the_drill_must_not_cause_evictions(limit, is_refused):
    assert any(lack_of_room(fleet(0, maxmemory=str(limit)))) == is_refused


def test_scattered_slots_and_slow_sentinels():
    slots = [("0-9", "9000-16383"), ("10-99",), ("100-8999",)]
    owners = [evolve(a, view=evolve(a.view, slots=b)) for a, b in zip(servers().owners, slots, strict=True)]
    target = RunningTarget(System(None, None, changed(servers(), *owners)), "prefix:", print)
    assert target.shards == [(9000, 16383), (10, 99), (100, 8999)]
    assert [target.shard_of(slot) for slot in (5, 10, 100, 9000)] == [0, 1, 2, 0]
    assert target.failover_timeout_s == 30


def test_without_a_key_the_application_is_drilled_on_each_shard():
    kind, kill = RunningKind(System(None, None, servers()), print), SCENARIOS["kill-primary"]
    target, options = kind.make({}, kill.needs), DrillOptions(application=Application(check="true"))
    assert [target.shard_of(key_slot(key)) for key in aimed_keys(kind, kill, options)] == [0, 1, 2]
    assert aimed_keys(kind, kill, evolve(options, key=b"cart")) == [b"cart"]
    assert aimed_keys(kind, kill, DrillOptions()) == [None]
    assert aimed_keys(kind, SCENARIOS["rolling-restart"], options) == [None]


@pytest.mark.parametrize(
    ("settings", "host", "fixed", "reason"),
    [
        ({"Tmpfs": {"/run": ""}, "PortBindings": {"6379/tcp": [{"HostPort": "7001"}]}}, "127.0.0.1", None, None),
        ({}, "172.18.0.2", {"IPv4Address": "172.18.0.2"}, None),
        ({}, "172.18.0.2", None, "IP address"),
        ({"AutoRemove": True}, "node-1", None, "--rm"),
        ({"Tmpfs": {"/data": ""}}, "node-1", None, "tmpfs"),
        ({"PortBindings": {"6379/tcp": [{"HostPort": ""}]}}, "127.0.0.1", None, "another port"),
    ],
)
def test_containers_that_would_not_come_back(settings, host, fixed, reason):
    network = {"IPAddress": "172.18.0.2", "GlobalIPv6Address": "", "IPAMConfig": fixed}
    container = {
        "HostConfig": {"AutoRemove": False, "PortBindings": None, "PublishAllPorts": False, **settings},
        "Mounts": [],
        "NetworkSettings": {"Networks": {"default": network}},
    }
    found = restart_obstacle(container, Fingerprint(Address(host, 6379), 1, Address("172.18.0.2", 6379), 9, "/data/a"))
    assert reason in found if reason else found is None


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--yes", "--yes needs --on"),
        ("--on=", "port"),
        ("--on unused --target processes", "cannot take --target"),
        ("--on unused --replicas 2", "cannot take --replicas"),
        ("--on unused --run true", "add --probe or --check"),
        ("--on unused --probe /health", "--run"),
    ],
)
def test_options_that_do_not_fit(options, message):
    done = run_trivet("drill", "kill-primary", *options.split())
    assert done.returncode == 2
    assert message in done.stderr.lower()
