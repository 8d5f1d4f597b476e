"""The README's Compose cluster and client. test_drills.py has its drills, and test_install.py the other examples."""

import pytest

from tests.support.manual import examples, with_ports
from trivet_deploy import LocalCluster

pytestmark = pytest.mark.long


def test_the_compose_cluster_starts_as_in_the_guide():
    """tests/docker/test_compose.py runs the commands of the guide. The README's first line chooses the image."""
    (shown,) = examples("README.md", "sh", "Run a cluster with Compose")
    tested = examples("docs/containers.md", "sh", "The image", "Start a cluster with Compose")
    assert [line.partition("#")[0].strip() for line in shown.splitlines()[1:]] == "".join(tested).splitlines()


def test_the_client_prints_what_its_comment_says(capsys):
    (program,) = examples("README.md", "python", "Use Trivet's client")
    with LocalCluster(server="embedded", down_after_ms=30_000) as cluster:
        exec(with_ports(program, {7001: cluster.nodes[0].port}), {})
    assert capsys.readouterr().out == program.rpartition("# ")[2]
