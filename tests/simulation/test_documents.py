"""JSON documents keep their contents through slot moves, rewrites, failovers and restarts."""

import random

import pytest

from tests.support.node import TestNode
from tests.support.value_samples import document, document_change
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.internal.selftest.tools import Tools
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

KEYS = [b"{b}%d" % number for number in range(5)]


@pytest.mark.parametrize(("is_atomic", "preamble"), [(True, "no"), (False, "yes")])
def test_acknowledged_documents_survive(simulate, is_atomic, preamble):
    system = simulate(Deployment(shards=2, settings={"aof-use-rdb-preamble": preamble}))
    (source, _), (target, replica) = system.shards
    rng, model = random.Random(preamble), TestNode()

    def run(node, requests):
        for request in requests:
            system.call(node, *request)
            model.call(*request)

    def compare_and_change(node):
        assert [system.call(node, "JSON.GET", key) for key in KEYS] == [model.call("JSON.GET", key) for key in KEYS]
        run(node, [document_change(rng, key) for key in KEYS * 3])

    run(source, [request for key in KEYS for request in document(rng, key)])
    system.operator.complete(Tools(system.operator).move_slots([key_slot(b"b")], target, source, is_atomic=is_atomic))
    compare_and_change(target)
    system.call(replica, "BGREWRITEAOF")
    compare_and_change(target)
    target.kill()
    system.wait_until_whole(without=frozenset([target]))
    compare_and_change(replica)
    assert system.info(replica)["aof_rewrites"] != "0"
    replica.kill()
    replica.start()
    target.start()
    system.wait_until_whole()
    compare_and_change(replica)
