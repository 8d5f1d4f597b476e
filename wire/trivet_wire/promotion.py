"""The one rule that says who may replace a failed primary, for sentinels and for the cluster's vote.

The promoted node's data replace those of the whole shard, also those of the primary when it returns. So the rule looks
at the node's copy, and at whether the primary can bring more back from its files:

    copy      the node                                                primary with files   primary without files
    CURRENT   has followed the primary until it failed                at once              at once
    BEHIND    has followed the previous primary until a moment ago    after a delay        after a delay
    STALE     may lack the writes of any length of time               never                after a delay
    NONE      has not finished its first copy of this shard           never                after a delay

"Never" means that the shard waits for its primary, or for an operator who accepts the loss (Wait).

A sentinel judges by INFO, which is old when its promotion arrives. So it first sends a PromotionOrder, and the node
refuses the promotion if the order does not describe it any more.
"""

import json
from enum import IntEnum
from typing import Final, NamedTuple

import attrs

from trivet_wire.json_messages import convert, load

OUTDATED_DELAY_MS: Final = 5000
# The answer to a sentinel's FAILOVER of a restarted primary that has served nothing, and will not serve any more.
STEPPED_DOWN: Final = "ERR This master has stepped down, because the target has newer data. Promote the target."


class Copy(IntEnum):
    """What a node has of its shard's data. A lower value is better. INFO has the name in lower case."""

    CURRENT = 0
    BEHIND = 1
    STALE = 2
    NONE = 3


_LACKS: Final = {
    Copy.BEHIND: "has not followed the latest primary yet",
    Copy.STALE: "may lack writes: nothing shows that it has followed the primary up to its failure",
    Copy.NONE: "has no complete copy of the data",
}


def promotion_delay_ms(
    copy: Copy, primary_has_files: bool, outdated_delay_ms: int = OUTDATED_DELAY_MS, stale_delay_ms: int | None = None
) -> int | None:
    """Return how long after the primary's failure a node may be promoted without an operator; None for never.

    With `stale_delay_ms`, an operator has accepted the loss of a stale copy in advance.
    """
    if copy is Copy.CURRENT:
        return 0
    delays_ms = [outdated_delay_ms] if copy is Copy.BEHIND or not primary_has_files else []
    if copy is not Copy.NONE and stale_delay_ms is not None:
        delays_ms.append(stale_delay_ms)
    return min(delays_ms, default=None)


def describe_copy(copy: Copy) -> str:
    """Return the rest of a sentence that begins with a node whose copy is not current."""
    return _LACKS[copy]


class Wait(NamedTuple):
    """A shard waits for the node at `address`. `command` ends the wait and accepts the loss; it may be empty."""

    address: str
    reason: str
    command: str

    def __str__(self) -> str:
        remedy = f". To accept the loss, send {self.command}" if self.command else ""
        return f"Waiting for {self.address}: {self.reason}{remedy}"


@attrs.frozen
class PromotionOrder:
    """What a sentinel believes of the node that it promotes next. The node does not check an empty field.

    `shard` is the shard's ID in a cluster, and otherwise the replication ID. `primary` is `host:port`, as in the node's
    INFO.
    """

    shard: str
    primary: str = ""
    run_id: str = ""


def encode_order(order: PromotionOrder) -> str:
    """Return the argument of REPLCONF ORDER."""
    return json.dumps(attrs.asdict(order), separators=(",", ":"))


def parse_order(text: bytes) -> PromotionOrder:
    """Ignores unknown fields. Raises ValueError."""
    return convert(load(text), PromotionOrder)
