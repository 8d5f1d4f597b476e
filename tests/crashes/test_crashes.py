"""Some kills of each kind. `python -m tests.crashes` runs many."""

from pathlib import Path

import pytest

from tests.crashes.cluster import check_history, kill_in_cluster
from tests.crashes.kills import kill_alone, kill_primary
from tests.support.amount import scaled
from trivet_deploy.histories.operations import Kind, Operation

pytestmark = pytest.mark.long


@pytest.mark.parametrize("policy", ["always", "everysec"])
def test_acknowledged_writes_survive_kills(tmp_path: Path, policy: str) -> None:
    assert kill_alone(tmp_path, policy, 4, seed=1) > 0


def test_a_primary_that_restarts_with_an_old_snapshot_takes_the_data_of_its_replica(tmp_path: Path) -> None:
    assert kill_primary(tmp_path, 2, 1, "--save", "3600 1") > 0


def test_writes_that_reached_a_replica_survive_kills(tmp_path: Path) -> None:
    kill_primary(tmp_path, 2, 1, "--appendonly", "yes")


@pytest.mark.release
def test_a_cluster_with_the_defaults_loses_nothing_and_is_linearizable() -> None:
    kills = scaled(5)
    assert sum(each.succeeded for each in kill_in_cluster(kills, seed=1)) > kills


@pytest.mark.parametrize(
    ("read", "values", "fault"),
    [("1", ["1", "2"], "not linearizable"), ("2", ["1"], "has lost"), ("2", ["1", "2", "2"], "twice")],
)
def test_a_wrong_history_fails(read: str, values: list[str], fault: str) -> None:
    history = [Operation("", Kind.REGISTER_READ, "register", 0, None, 5, 6, read)]
    for kind, key in ((Kind.REGISTER_WRITE, "register"), (Kind.APPEND, "list")):
        history += [Operation("", kind, key, 0, str(number), number, number + 0.5, number) for number in (1, 2)]
    with pytest.raises(AssertionError, match=fault):
        check_history(history, {"list": values})
