"""Routine work on a synchronous deployment of `trivet up` does not look like the end of a node to its sentinels."""

import pytest

from tests.support.certificates import Certificates
from tests.support.forked_commands import run_forked
from tests.support.processes import call, wait_until
from trivet_deploy.servers.launcher import state as state_file
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long


@pytest.mark.parametrize("shape", [("--primaries", "1"), ("--no-cluster",)], ids=["cluster", "sentinels"])
def test_only_a_kill_causes_a_failover_and_neither_a_new_certificate_nor_down(tmp_path, shape):
    def trivet(*arguments):
        result = run_forked(*arguments, "--dir", str(tmp_path), timeout_s=120)
        assert result.returncode == 0, result.stdout + result.stderr

    def info(server, section):
        return info_fields(call(server.port, "INFO", section))

    def suspicions():
        return sum(path.read_text().count("+sdown master") for path in tmp_path.rglob("sentinel-*/log"))

    # With such a long time for silent nodes, only a closed port can cause a failover.
    options = ("--port", "0", "--sentinel-port", "0", "--down-after-ms", "60000", "--set", "tls-auto-reload-interval=1")
    trivet("up", "--detach", "--tls", *shape, *options)
    try:
        nodes = state_file.load(tmp_path).plan.own_nodes
        [primary] = (node for node in nodes if info(node, "replication")["role"] == "master")
        old = info(primary, "tls")["tls_server_cert_serial"]
        Certificates(tmp_path / "tls")
        wait_until(lambda: all(info(node, "tls")["tls_server_cert_serial"] != old for node in nodes), 30, "the renewal")
        assert call(primary.port, "INCR", "count") == 1

        trivet("down")
        trivet("up", "--detach")
        assert call(primary.port, "INCR", "count") == 2
        assert suspicions() == 0

        trivet("kill", primary.name)
        wait_until(suspicions, 30, "a sentinel has noticed the end of the primary")
    finally:
        trivet("down")
