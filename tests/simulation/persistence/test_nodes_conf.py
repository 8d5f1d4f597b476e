"""nodes.conf on a disk that damages it, or is slow."""

import re

import pytest

from tests.simulation.operating import KEY, demand, logged_at
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.rules import served, watch_rules
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long

SYNC = Deployment(shards=2, appendfsync="always")


def stop_with_a_wrong_ledger(system, node):
    """Return the file from before the damage. The ledger gets 100 slots of the other shard."""
    node.terminate()
    system.expect(lambda: not node.is_up, "the shutdown")
    saved = node.storage.files()["nodes.conf"]
    assert saved.count(b"/0-8191/") == 1
    node.storage.put("nodes.conf", saved.replace(b"/0-8191/", b"/0-8291/"))
    return saved


def test_a_node_with_a_damaged_ledger_does_not_start_and_returns_as_a_new_one(simulate):
    system = simulate(SYNC)
    watch_rules(system)
    (primary, replica), (other, _) = system.shards
    demand(system, primary, "SET", KEY, "kept")
    replica.pause()
    primary.kill()
    stop_with_a_wrong_ledger(system, primary)
    primary.start()
    replica.resume()
    system.expect(lambda: primary.exit_status == 1, "the refusal")
    assert logged_at(primary, "the checksum does not match")
    system.wait_until_whole(without=frozenset([primary]))
    assert (served(replica).bit_count(), served(other).bit_count()) == (8192, 8192)
    primary.storage.wipe()
    primary.start()
    system.operator.complete(Operator(system).form())
    system.wait_until_whole()
    assert system.call(replica, "GET", KEY) == b"kept"


def test_the_only_copy_starts_when_an_operator_has_corrected_its_file(simulate):
    system = simulate(Deployment(shards=2, replicas=0, appendfsync="always"))
    primary = system.nodes[0]
    demand(system, primary, "SET", KEY, "kept")
    saved = stop_with_a_wrong_ledger(system, primary)
    primary.start()
    system.expect(lambda: primary.exit_status == 1, "the refusal")
    primary.storage.put("nodes.conf", re.sub(rb"checksum \w+ ", b"", saved))
    primary.start()
    system.wait_until_whole()
    assert system.call(primary, "GET", KEY) == b"kept"
