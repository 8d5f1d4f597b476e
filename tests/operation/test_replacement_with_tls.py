"""`trivet cluster` through the plain ports of a cluster whose sentinels announce only their ports for TLS."""

from contextlib import closing
from pathlib import Path

import pytest

from tests.operation.site import Site
from tests.support.processes import free_port

pytestmark = pytest.mark.release


def test_replace_node_finds_the_sentinels(tmp_path: Path) -> None:
    with closing(Site(tmp_path)) as site:
        site.create("--primaries", 1, "--sentinels", 1, "--tls")
        site.wait_until_settled()
        files = site.folder / "tls"
        new = site.start_empty_node(
            *("--tls-port", str(free_port()), "--cluster-port", str(free_port()), "--tls-auth-clients", "no"),
            *("--tls-cluster", "yes", "--tls-replication", "yes", "--tls-ca-cert-file", str(files / "ca.crt")),
            *("--tls-cert-file", str(files / "server.crt"), "--tls-key-file", str(files / "server.key")),
        )
        output = site.trivet("cluster", "replace-node", site.replicas()[0].address, new, site.address, "--yes")
        assert "may not watch" not in output
        site.wait_until_settled()
        assert [node.address for node in site.replicas()] == [new]
