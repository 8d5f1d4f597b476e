"""Fixtures for search in a simulated cluster."""

import pytest

from tests.simulation.failover_rules import voting_cluster
from tests.simulation.search.library import Library


@pytest.fixture
def library(simulate):
    """Three shards with a replica each, which have the index `books` and its documents."""
    return Library(simulate(voting_cluster(3, 1, **{"cluster-require-full-coverage": "no"}))).filled()
