"""The options for servers that `trivet up`, `run` and `drill` share, and the servers that they stand for."""

import attrs
import pytest
from click.testing import CliRunner

from trivet_deploy.cli.drill import drill
from trivet_deploy.cli.run import run
from trivet_deploy.cli.server_options import ServerChoice
from trivet_deploy.cli.up import _new_shape, up
from trivet_deploy.drills.targets.kinds import TARGETS, TargetKind
from trivet_deploy.model.settings import Configuration, Purpose
from trivet_deploy.testing.group_spec import GroupSpec
from trivet_wire.addresses import Address


def layout_of(line):
    name, *words = line.split()
    values = {"run": run, "drill": drill}[name].make_context(name, [*words, "all"]).params
    return ServerChoice.take(values).applied_to(TARGETS[values["target"]].layout if name == "drill" else GroupSpec())


def test_all_three_commands_read_the_same_line_alike():
    line = "--no-cluster --primaries 1 --replicas 2 --sentinels 5 --proxy --sync --port 7 --password p --set hz=5"
    expected = ServerChoice(False, 1, 2, 5, True, True, 7, "p", ("hz=5",), 300)
    for command, rest in ((up, []), (run, ["true"]), (drill, ["all"])):
        values = command.make_context("", [*line.split(), "--down-after-ms", "300", *rest]).params
        assert ServerChoice.take(attrs.asdict(ServerChoice()) | values) == expected
    layout = expected.applied_to(GroupSpec())
    assert attrs.astuple(layout, recurse=False)[1:] == ("trivet", True, True, "p", 7, {"hz": "5"}, False, None, False)
    assert layout.shape.down_after_ms == 300


@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("up", "auto:2000"),
        ("up --no-cluster --proxy", "auto:1000"),
        ("up --down-after-ms 2000", "2000"),
        ("run --cluster --sync", "1000"),
        ("drill --sync", "1000"),
    ],
)
def test_only_up_derives_limits_and_only_without_a_chosen_time(line, value):
    name, *words = line.split()
    shape = _new_shape(up.make_context(name, words).params) if name == "up" else layout_of(line).shape
    lines = Configuration(shape, Purpose.LOCAL).sentinel_lines("m", Address("a", 1))
    assert ("sentinel", "down-after-milliseconds", "m", value) in lines


@pytest.mark.parametrize(
    ("line", "servers"),
    [
        ("run", "Trivet with 1 primary"),
        ("run --replicas 0", "Trivet with 1 primary"),
        ("run --sentinels 0", "Trivet with 1 primary"),
        ("run --replicas 2", "Trivet with 1 primary, 2 replicas, 3 sentinels"),
        ("run --no-cluster", "Trivet with 1 primary, 1 replica, 3 sentinels"),
        ("run --proxy --replicas 0", "Trivet with 1 primary, 3 sentinels, 1 proxy"),
        ("run --primaries 1", "Trivet as a cluster with 1 primary, 1 replica"),
        ("run --cluster --sync", "Trivet as a cluster with 3 primaries, 3 replicas, 3 sentinels"),
        ("run --server valkey --set only-valkey-has=it", "valkey-server with 1 primary"),
        ("drill", "Trivet as a cluster with 3 primaries, 3 replicas, 3 sentinels"),
        ("drill --replicas 2 --sentinels 0", "Trivet as a cluster with 3 primaries, 6 replicas"),
        ("drill --proxy", "Trivet with 1 primary, 1 replica, 3 sentinels, 1 proxy"),
        ("drill --no-cluster --replicas 0", "Trivet with 1 primary"),
        ("drill --server redis", "redis-server as a cluster with 3 primaries, 3 replicas"),
        ("drill --target redis --server valkey", "valkey-server with 1 primary, 1 replica, 3 sentinels"),
    ],
)
def test_the_servers_of_a_command_line(line, servers):
    assert str(layout_of(line)) == servers


@pytest.mark.parametrize("target", ["processes", "no-cluster", "redis", "redis-cluster"])
def test_a_target_without_further_options_keeps_its_servers(target):
    assert TargetKind(layout_of(f"drill --target {target}")) == TARGETS[target]


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("all --endpoint --cluster", "--endpoint stands before one primary"),
        ("all --endpoint --proxy", "either the proxy"),
        ("all --endpoint --sentinels 0", "at least one sentinel"),
        ("all --target docker --tls", "cannot take --tls"),
        ("all --cluster --proxy", "cannot serve a cluster"),
        ("all --no-cluster --primaries 2", "exactly one primary"),
        ("all --proxy --sentinels 0", "needs at least one sentinel"),
        ("all --sync --replicas 0", "needs a replica"),
        ("all --sync --set appendonly=no", "needs 'appendonly yes'"),
        ("all --wait --replicas 0", "it has no replicas"),
        ("all --port 65000", "port is a number from 1 to"),
        ("all --down-after-ms 0", "at least 1"),
        ("all --server simulated", "expected trivet, redis"),
        ("all --server /no/such/server", "is not installed"),
        ("all --target docker --replicas 0", "cannot take --replicas"),
        ("frameworks --no-cluster", "does not take --cluster/--no-cluster"),
        ("restart-primary --no-sync --set AppendOnly=yes", "needs appendonly no"),
    ],
)
def test_a_drill_says_why_it_cannot_run(line, reason, monkeypatch):
    monkeypatch.delattr(TargetKind, "make")
    result = CliRunner().invoke(drill, line)
    assert result.exit_code in (1, 2)
    assert reason in " ".join(result.output.split())


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("port", "use --port"),
        ("cluster-enabled", "use --no-cluster or --cluster"),
        ("tls-port", "use --tls"),
        ("bind", "only `trivet up` has --bind"),
    ],
)
def test_a_refused_setting_recommends_only_options_that_the_command_has(name, advice):
    result = CliRunner().invoke(run, ["--set", f"{name}=1", "true"])
    assert (result.exit_code, result.output) == (1, f"Error: --set cannot change {name}: {advice}\n")
