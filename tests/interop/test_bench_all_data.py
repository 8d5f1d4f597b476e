"""`trivet bench --all-data` runs the real tools, and refuses a result that lacks keys."""

import sys

import pytest
from rich.console import Console

from trivet_deploy.internal.bench import all_data
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.servers import node_command, redis_server_command

pytestmark = [pytest.mark.release, pytest.mark.needs("redis-server")]


def measure(keys):
    commands = {"node": node_command(sys.executable), "redis-server": redis_server_command()}
    return all_data.bench_all_data(commands, keys, 1, Console(quiet=True))


def test_each_work_is_compared_with_a_save_or_a_load_of_the_peer():
    # The time of a load is that of a start with the keys minus that of an empty one, so it must exceed their noise.
    rows = measure(150_000)["all_data"]
    assert [row["reference"] for row in rows] == ["BGSAVE", "load", "BGSAVE", "load", "BGSAVE"]
    assert all(row["node_cpu_s"] > 0 and row["peer_cpu_s"] > 0 for row in rows)


def test_a_save_that_writes_no_keys_gives_no_figures(monkeypatch):
    monkeypatch.setattr(all_data, "_save", lambda server: None)
    with pytest.raises(BenchError, match="load has ended with 0 of 20,000 keys"):
        measure(20_000)
