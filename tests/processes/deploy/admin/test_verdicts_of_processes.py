"""What `check`, `status` and the metrics say about real disks, certificates and copies."""

import datetime
import json
import subprocess

import pytest
import trio
import trustme

from tests.support.certificates import Certificates
from tests.support.commands import run_trivet
from tests.support.processes import HOST, TRIVET, call, free_port, start_redis_server, wait_until
from tests.support.states import verdict_and_kill
from tests.support.verdicts import ACCEPTED, Verdict
from trivet_deploy import LocalCluster, LocalSentinels
from trivet_deploy.admin.monitoring.families import families
from trivet_deploy.admin.monitoring.monitor import open_monitor
from trivet_deploy.cli.monitor_options import choose_target
from trivet_deploy.faults import disk
from trivet_deploy.servers.launcher.plan import AUTHORITY, CERTIFICATE, CERTIFICATE_FOLDER, KEY
from trivet_deploy.servers.supervisor.processes import identify

pytestmark = pytest.mark.long
needs_full_disks = pytest.mark.skipif(not disk.is_available(), reason="only Linux can limit the files of a process")


def issue(authority_file, certificate_file, key_file, **life):
    authority = trustme.CA()
    issued = authority.issue_cert(HOST, not_after=datetime.datetime.now(datetime.UTC) + datetime.timedelta(**life))
    authority.cert_pem.write_to_path(authority_file)
    issued.cert_chain_pems[0].write_to_path(certificate_file)
    issued.private_key_pem.write_to_path(key_file)


async def metrics(folder):
    target = choose_target(server=None, port=None, folder=folder, tls=False)
    async with open_monitor(target.entries, target.options, target.proxies) as monitor:
        return {family.name: family.samples for family in families(await monitor.sample())}


@needs_full_disks
def test_all_tools_tell_split_copies_full_disks_and_expiring_certificates(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    folder = tmp_path / "servers"

    def rows():
        return json.loads(run_trivet("status", "--json", "--dir", folder).stdout)["servers"]

    def roles_with(text):
        return sorted(row["role"] for row in rows() if text in row["state"])

    options = [
        "--no-cluster",
        "--proxy",
        "--tls",
        "--no-sync",
        "--port",
        "0",
        "--proxy-port",
        "0",
        "--down-after-ms",
        "30000",
        "--detach",
    ]
    full = []
    try:
        subprocess.run([*TRIVET, "up", "--no-sync", "--dir", folder, *options], check=True, timeout=120)
        assert run_trivet("status", "--dir", folder).returncode == 0
        primary, replica, *sentinels, _ = rows()
        issue(*(folder / CERTIFICATE_FOLDER / name for name in (AUTHORITY, CERTIFICATE, KEY)), minutes=30)
        call(replica["port"], "CONFIG", "SET", "replica-read-only", "no")
        call(replica["port"], "SET", "stray", 1)
        call(replica["port"], "CONFIG", "SET", "replica-read-only", "yes")
        wait_until(lambda: len(roles_with("certificate expires in")) == 6, 40, "all servers tell their certificate")
        assert roles_with("has 1 key, but its primary has 0") == ["replica"]
        full = [identify(row["pid"]) for row in (primary, *sentinels[:2])]
        for process in full:
            disk.fill(process)
        assert roles_with("cannot write") == ["primary", "sentinel", "sentinel"]
        assert run_trivet("status", "--dir", folder).returncode == 1

        rules = {"copies-differ", "disk", "sentinel-disk", "no-quorum", "certificate-urgent"}
        findings = json.loads(run_trivet("cluster", "check", "--dir", folder, "--json", *ACCEPTED).stdout)["findings"]
        assert {finding["rule"] for finding in findings if finding["severity"] == "critical"} == rules
        found = trio.run(metrics, folder)
        assert {each.labels["rule"] for each in found["trivet_problems"] if each.value} >= rules
        assert [each.value for each in found["trivet_sentinel_write_ok"]] == [0, 0, 1]
        assert sum(0 < each.value <= 1800 for each in found["trivet_certificate_expiry_seconds"]) == 6
    finally:
        for process in full:
            disk.free(process)
        run_trivet("down", "--dir", folder)


@pytest.mark.needs("redis-server")
def test_the_certificate_of_redis_comes_from_a_handshake(tmp_path):
    files, port = Certificates(tmp_path / "tls"), free_port()
    paths = (files.authority, files.certificate, files.key)
    arguments = ("--tls", "--cacert", files.authority, "--cert", files.certificate, "--key", files.key)
    issue(*paths, days=3.5)
    with start_redis_server(tmp_path, *files.options(port)):
        assert "its certificate expires in 3 days" in Verdict(port, *arguments).text
    issue(*paths, days=-1)
    with start_redis_server(tmp_path, *files.options(port)):
        assert "certificate has expired" in Verdict(port, *arguments).document["error"]


@pytest.mark.release
@needs_full_disks
@pytest.mark.parametrize(
    ("kind", "state", "rule"),
    [(LocalSentinels, "replica restarted", None), (LocalCluster, "voter with full disk", "disk")],
)
def test_after_no_problems_the_primary_may_die(kind, state, rule):
    rules = verdict_and_kill(kind(down_after_ms=2500), state, "primary", is_idle=False)
    assert rule in rules if rule else not rules, rules
