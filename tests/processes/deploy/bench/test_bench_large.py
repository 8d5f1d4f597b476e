"""The benchmark of large clusters, with the real servers of a small one."""

import sys

import pytest

from trivet_deploy import LocalCluster
from trivet_deploy.bench.large.figures import Figures
from trivet_deploy.bench.large.real import measure_failover, measure_real
from trivet_deploy.bench.servers import Server

pytestmark = pytest.mark.release


def server_of(node):
    return Server(node.name, node.port, int(Server(node.name, node.port, 0).info("server")["process_id"]))


def test_a_real_cluster_is_measured():
    figures = measure_real(6, sys.executable, 0.5, interpreted=True)
    assert min(figures.ready_s, figures.node.cpu_percent, figures.sentinel.cpu_percent, figures.failover_s) > 0


def test_a_shard_that_has_failed_over_is_measured_with_a_remark():
    with LocalCluster() as cluster:
        former = cluster.primary_of("3560")
        present = cluster.failover("3560")
        figures = Figures(6, "real")
        measure_failover(figures, server_of(former), server_of(present))
        assert cluster.primary_of("3560").port == former.port
    assert figures.failover_s > 0
    assert "without a fault" in figures.remark
