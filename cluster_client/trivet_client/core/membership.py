"""Tells the client's own cluster from another one.

A cluster has no name, and an address proves nothing: the node in the user's URL can leave, and join another cluster.
So the client remembers the IDs of the members. One known ID proves little either, because a removed node keeps its ID.

The client takes an answer at once if it has most of the known IDs. Otherwise it asks all other servers too, and then:

    the best answer                                          the client takes it
    lacks a known node that is busy or refuses the login     never
    lacks a known node that hangs                            after SILENCE_S
    has a known ID or address, and the other nodes are gone  at once: nodes were replaced, or the whole cluster
    has neither, and no known node answers                   after SILENCE_S: the URL may name a successor

Before its first answer the client knows no IDs. Then it prefers the cluster that has most of the user's addresses.
"""

import math
from collections.abc import Mapping
from typing import Final

from attrs import frozen

from trivet_client.core.handshake import PASSING_ERRORS
from trivet_client.core.login import NoCredentials
from trivet_client.errors import ConnectionRejected
from trivet_wire.addresses import Address

# This is half of the default `retry_timeout_s`, so that a call survives the change to a successor.
SILENCE_S: Final = 5.0


@frozen
class Membership:
    """The nodes of one cluster's shards. `addresses` are those of the nodes that have not failed."""

    addresses: frozenset[Address] = frozenset()
    ids: frozenset[str] = frozenset()
    primary_ids: frozenset[str] = frozenset()

    def is_confirmed_by(self, other: "Membership", asked: Address) -> bool:
        """Return whether the server at `asked`, which has named `other`, is so clearly ours that the search can end."""
        if self.ids:
            return 2 * len(self.ids & other.ids) > len(self.ids)
        # If the user has other names for the nodes than the cluster has, the addresses cannot be compared.
        return asked not in other.addresses or 2 * len(self.addresses & other.addresses) > len(self.addresses)

    def likeness(self, other: "Membership") -> tuple[int, int, int]:
        """Of several answers, the best one has the greatest result."""
        return len(self.ids & other.ids), len(self.primary_ids & other.ids), len(self.addresses & other.addresses)

    def is_foreign(self, other: "Membership") -> bool:
        return bool(self.ids) and self.ids.isdisjoint(other.ids)

    def patience_s(self, best: "Membership", failures: Mapping[Address, Exception]) -> float:
        """Return for how long searches must end like this one, before the client takes their best answer."""
        if not self.ids:
            return 0.0
        is_foreign = self.is_foreign(best)
        lacking = self.addresses if is_foreign else self.addresses - best.addresses
        ours = [error for address, error in failures.items() if address in lacking]
        if any(map(_shows_life, ours)):
            return math.inf
        may_be_cut_off = any(isinstance(error, TimeoutError) for error in ours)
        return SILENCE_S if may_be_cut_off or (is_foreign and self.addresses.isdisjoint(best.addresses)) else 0.0


def _shows_life(failure: Exception) -> bool:
    return isinstance(failure, ConnectionRejected | NoCredentials) or str(failure).startswith(PASSING_ERRORS)
