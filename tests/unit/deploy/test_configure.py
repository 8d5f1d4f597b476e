"""`trivet configure`. The servers' own loaders read its files, and tests/docker/test_production.py runs them."""

from contextlib import closing
from pathlib import Path

import pytest
import trustme
from click.testing import CliRunner

from tests.support.certificates import install
from trivet_deploy.cli.configure import configure
from trivet_node.config.loading import load_config
from trivet_proxy.config import settings as proxy
from trivet_wire.host.file_lock import FileLock
from trivet_wire.process.files import DISK

PASSWORD = "two \"words'\nport 1"


def run(directory, arguments, password=PASSWORD):
    variables = {"TRIVET_PASSWORD": password, "TRIVET_CLUSTER_SECRET": None}
    return CliRunner().invoke(configure, ["--dir", str(directory), *arguments.split()], env=variables)


def node_in(directory):
    return load_config([str(directory / "node.conf")], lambda path: [Path(path).read_text()])


def test_a_cluster_gets_private_files_with_the_password_and_further_settings(tmp_path):
    assert run(tmp_path, "--host b a b c --set maxmemory=1gb --set cluster-node-timeout=9000").exit_code == 0
    node = node_in(tmp_path / "node-7002")
    assert (node.port, node.maxmemory, node.cluster_node_timeout) == (7002, 2**30, 9000)
    assert node.requirepass == node.masterauth == PASSWORD
    assert not node.cluster_secret
    assert [path.stat().st_mode & 0o077 for path in tmp_path.rglob("*")] == [0] * 6


@pytest.mark.parametrize(
    ("settings", "limit_gb"),
    [("", 10), ("--set maxmemory=2gb", 20), ("--set aof-history-max-size=3gb --set maxmemory=2gb", 3)],
)
def test_the_limit_of_the_history_follows_the_memory(tmp_path, settings, limit_gb):
    assert run(tmp_path, f"--host a a b c {settings}").exit_code == 0
    assert node_in(tmp_path / "node-7001").aof_history_max_size == limit_gb * 2**30


def test_a_proxy_knows_all_sentinels(tmp_path):
    assert run(tmp_path, "--proxy --host a a 10.0.0.2 fd00::3").exit_code == 0
    config = proxy.load(DISK, [str(tmp_path / "proxy/proxy.conf")])
    assert [each.host for each in config.sentinels] == ["a", "10.0.0.2", "fd00::3"]
    assert config.sentinel_pass == PASSWORD


def test_a_second_call_keeps_the_votes_and_refuses_the_other_form(tmp_path):
    run(tmp_path, "--host a a b c")
    (tmp_path / "sentinel/sentinel.conf").write_text("votes")
    assert run(tmp_path, "--host a a b c").output.count("kept") == 3
    assert "was configured without --proxy" in run(tmp_path, "--proxy --host a a b c").output
    assert (tmp_path / "sentinel/sentinel.conf").read_text() == "votes"
    assert not (tmp_path / "proxy").exists()


@pytest.mark.parametrize(
    ("arguments", "password", "error"),
    [
        ("--host d a b c", "x", "one of a, b, c"),
        ("--host a a b A", "x", "three different hosts"),
        ("--host a a b c:7001", "x", "without a port"),
        ("--host a a b c --tls-step accept", "x", "needs --tls-dir"),
        ("--host a a b c --tls-dir missing", "x", "No such file"),
        ("--host a a b c", "", "TRIVET_PASSWORD"),
        ("--host a a b c --set maxmemory", "x", "NAME=VALUE"),
        ("--host a a b c --set maxmemory=much", "x", "--set maxmemory"),
        ("--host a a b c --set maxmemroy=1", "x", "--set maxmemroy"),
    ],
)
def test_bad_input_writes_nothing(tmp_path, arguments, password, error):
    result = run(tmp_path, arguments, password)
    assert (result.exit_code, list(tmp_path.iterdir())) == (2, [])
    assert error in result.output


@pytest.fixture
def with_tls(tmp_path):
    install(tmp_path / "tls", trustme.CA(), "a")
    return f"--host a a b c --tls-dir {tmp_path}/tls"


def test_a_new_host_allows_only_tls_and_needs_its_own_certificate(tmp_path, with_tls):
    assert "Hostname mismatch" in run(tmp_path, f"{with_tls} --host b").output
    assert run(tmp_path, f"{with_tls} --proxy").output.count("wrote") == 3
    for config, port in (
        (node_in(tmp_path / "node-7001"), 7001),
        (proxy.load(DISK, [f"{tmp_path}/proxy/proxy.conf"]), 6379),
    ):
        assert (config.port, config.tls_port, config.tls_replication) == (0, port, True)
    assert run(tmp_path, f"{with_tls} --proxy").output.count("kept") == 3


def test_the_steps_lead_to_tls_and_back_and_keep_other_settings(tmp_path, with_tls):
    run(tmp_path, "--host a a b c --set tls-auth-clients=no")
    expected = {
        "off": (7002, 0, False, False),
        "accept": (7002, 7002, True, False),
        "use": (7002, 7002, True, True),
        "require": (0, 7002, False, True),
    }
    for step in (*expected, *reversed(expected)):
        assert run(tmp_path, f"{with_tls} --tls-step {step}").exit_code == 0
        node = node_in(tmp_path / "node-7002")
        assert (node.port, node.tls_port, node.tls_allow_plain, node.tls_cluster) == expected[step]
        assert (node.requirepass, node.tls_auth_clients) == (PASSWORD, "no")
    assert [path.stat().st_mode & 0o077 for path in tmp_path.rglob("*.conf")] == [0] * 3


def test_no_step_is_skipped_or_taken_while_servers_run(tmp_path, with_tls):
    run(tmp_path, "--host a a b c")
    for skipping in ("", "--tls-step use", "--tls-step require"):
        assert "first take all hosts to --tls-step accept" in run(tmp_path, f"{with_tls} {skipping}").output
    with closing(FileLock(DISK, tmp_path / "sentinel/sentinel.conf")):
        assert "stop the servers" in run(tmp_path, f"{with_tls} --tls-step accept").output
    assert node_in(tmp_path / "node-7001").tls_port == 0
