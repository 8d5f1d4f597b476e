"""Some kills of each kind. `python -m tests.crashes` runs many."""

from pathlib import Path

import pytest

from tests.crashes.kills import kill_alone, kill_primary

pytestmark = pytest.mark.long


@pytest.mark.parametrize("policy", ["always", "everysec"])
def test_acknowledged_writes_survive_kills(tmp_path: Path, policy: str) -> None:
    assert kill_alone(tmp_path, policy, 4, seed=1) > 0


def test_a_primary_that_restarts_with_an_old_snapshot_takes_the_data_of_its_replica(tmp_path: Path) -> None:
    assert kill_primary(tmp_path, 2, 1, "--save", "3600 1") > 0


def test_writes_that_reached_a_replica_survive_kills(tmp_path: Path) -> None:
    kill_primary(tmp_path, 2, 1, "--appendonly", "yes")
