"""The benchmark of large clusters, with the real servers of a small one."""

import sys

import pytest
from rich.console import Console

from tests.support.tools import newer_server
from trivet_deploy import LocalCluster
from trivet_deploy.internal.bench.large.command import LargeOptions, bench_large
from trivet_deploy.internal.bench.large.figures import Figures
from trivet_deploy.internal.bench.large.real import measure_failover
from trivet_deploy.internal.bench.servers import Server

pytestmark = pytest.mark.release


def server_of(node):
    return Server(node.name, node.port, int(Server(node.name, node.port, 0).info("server")["process_id"]))


def test_a_real_cluster_is_measured_with_valkey_beside_it():
    console = Console(record=True)
    result = bench_large(LargeOptions("6", "", 1, sys.executable, True, True, [str(newer_server("valkey"))]), console)
    [row] = result["large"]
    [peer] = row["peers"]
    loads = (row["node"], row["sentinel"], peer["watched"], peer["alone"])
    assert min(row["ready_s"], row["failover_s"], *(load["cpu_percent"] for load in loads)) > 0
    assert "Valkey 9" in console.export_text()
    if peer["alone"]["bytes_per_s"] is not None:
        assert peer["watched"]["bytes_per_s"] > peer["alone"]["bytes_per_s"]


def test_a_shard_that_has_failed_over_is_measured_with_a_remark():
    with LocalCluster() as cluster:
        former = cluster.primary_of("3560")
        present = cluster.failover("3560")
        figures = Figures(6, "real")
        measure_failover(figures, server_of(former), server_of(present))
        assert cluster.primary_of("3560").port == former.port
    assert figures.failover_s > 0
    assert "without a fault" in figures.remark
