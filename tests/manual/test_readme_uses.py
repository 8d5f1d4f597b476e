"""The README's Compose cluster and client. test_drills.py has its drills, and test_install.py the other examples."""

import pytest

from tests.support.manual import examples, with_ports
from trivet_deploy import LocalCluster

pytestmark = pytest.mark.long


def test_the_client_prints_what_its_comment_says(capsys):
    (program,) = examples("README.md", "python", "Use Trivet's client")
    with LocalCluster(server="embedded", down_after_ms=30_000) as cluster:
        exec(with_ports(program, {7001: cluster.nodes[0].port}), {})
    assert capsys.readouterr().out == program.rpartition("# ")[2]
