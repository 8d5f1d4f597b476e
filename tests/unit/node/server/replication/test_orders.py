"""A replica obeys a sentinel's promotion only if the order describes it as it is now."""

import pytest

from tests.support.replication import ReplicationNode, synchronized
from trivet_wire.promotion import PromotionOrder, encode_order


def promote(order):
    """Return a replica of `p`, and its replies to a sentinel's order and promotion."""
    primary, replica = ReplicationNode("p"), ReplicationNode("r")
    synchronized(replica, primary)
    replica.send_request("CLIENT", "SETNAME", "sentinel-0123abcd-cmd")
    return replica, replica.send_request("REPLCONF", "ORDER", order), replica.send_request("REPLICAOF", "NO", "ONE")


@pytest.mark.parametrize(
    ("order", "refusal"),
    [
        (PromotionOrder("", "p:6379", "r" * 40), b""),
        (PromotionOrder("other"), b"belongs to another shard"),
        (PromotionOrder("", "q:6379"), b"has another primary"),
        (PromotionOrder("", run_id="earlier"), b"has restarted"),
    ],
)
def test_an_order_for_another_shard_primary_or_process_is_refused(order, refusal):
    replica, *replies = promote(encode_order(order))
    assert replies[0] == b"+OK\r\n" and replies[1].startswith(b"-ERR This replica " + refusal if refusal else b"+OK")
    assert replica.server.role.is_primary is not bool(refusal)


@pytest.mark.parametrize("text", ["[]", '{"shard":""}', '{"shard":1,"primary":"","run_id":""}', "{", "[" * 100_000])
def test_an_invalid_order_gets_an_error(text):
    assert promote(text)[1].startswith(b"-ERR Invalid order of a sentinel")
