"""`trivet up` warns of more nodes than the processors that it may use can carry."""

import os

import pytest
from click.testing import CliRunner

from trivet_deploy.cli import up
from trivet_wire.process import linux


@pytest.mark.parametrize(
    ("processors", "primaries", "warning"),
    [(2, 45, ""), (2, 50, "(2) carry about 90"), (4, 50, ""), (0.5, 3, ""), (0.5, 12, "(0.5) carry about 22")],
)
def test_up_warns_and_starts_anyway(monkeypatch, tmp_path, processors, primaries, warning):
    started = []
    monkeypatch.setattr(up, "usable_processors", lambda: processors)
    monkeypatch.setattr(up, "choose_ports", lambda shape, *_: ([*range(7000, 7000 + shape.node_count)], []))
    monkeypatch.setattr(up, "check_ports", lambda plan: None)
    monkeypatch.setattr(up, "_start_or_undo", lambda *arguments: started.append(arguments))
    options = ["--primaries", str(primaries), "--sentinels", "0", "--port", "7000", "--dir", str(tmp_path)]
    result = CliRunner().invoke(up.up, options, catch_exceptions=False)
    assert (result.exit_code, len(started)) == (0, 1), result.output
    assert warning in result.output
    assert (f"warning: {2 * primaries} nodes" in result.output) == bool(warning)


@pytest.mark.parametrize(
    ("membership", "files", "quotas"),
    [
        ("0::/", {"cpu.max": "150000 100000"}, [1.5]),
        ("0::/", {"cpu.max": "max 100000"}, []),
        ("0::/a/b", {"a/b/cpu.max": "max 100000", "a/cpu.max": "50000 100000", "c/cpu.max": "1 2"}, [0.5]),
        (
            "3:cpuset:/\n2:cpu,cpuacct:/docker/1",
            {"cpu,cpuacct/cpu.cfs_quota_us": "200000", "cpu,cpuacct/cpu.cfs_period_us": "100000"},
            [2],
        ),
        ("2:cpu:/", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, []),
        ("nonsense", {"cpu.max": ""}, []),
        (None, {}, []),
    ],
)
def test_quotas_of_control_groups(tmp_path, membership, files, quotas):
    for name, text in (files | ({"membership": membership} if membership else {})).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text + "\n")
    assert linux.cpu_quotas(tmp_path / "membership", tmp_path) == quotas


@pytest.mark.parametrize(("quotas", "processors"), [([], 3), ([8.0], 3), ([4.0, 1.5], 1.5)])
def test_the_lowest_of_affinity_and_quotas_counts(monkeypatch, quotas, processors):
    monkeypatch.setattr(linux, "IS_PORTABLE", False)
    monkeypatch.setattr(linux, "cpu_quotas", lambda *_: quotas)
    monkeypatch.setattr(os, "sched_getaffinity", lambda pid: {0, 2, 5}, raising=False)
    assert linux.usable_processors() == processors
