"""Turns the events of sentinels, and the steps of CLUSTER TIMELINE, into sentences. Other events give an empty text."""

from collections.abc import Mapping
from typing import Final

from trivet_wire.addresses import Address


class SentinelSentences:
    """Sentences for the events that sentinels publish.

    `names` are those of the servers, by address. Other servers are called by their addresses. `sentinels` is the number
    of sentinels.
    """

    def __init__(self, names: Mapping[Address, str], sentinels: int) -> None:
        self._names = names
        self._sentinels = sentinels
        # The last vote of each sentinel: the ID of the chosen one, and the epoch.
        self._votes: dict[str, str] = {}

    def note_vote(self, sentinel: str, event: str, text: str) -> None:
        """Count votes as soon as they are known, because the leader can be announced before."""
        if event == "+vote-for-leader":
            self._votes[sentinel] = text

    def sentence(self, sentinel: str, event: str, text: str) -> str:
        words = text.split(" ")
        if event == "+switch-master":
            return f"{self._name(words[3:5])} is the new primary, in place of {self._name(words[1:3])}"
        if event == "+elected-leader":
            # A leader has voted for itself.
            votes = list(self._votes.values()).count(self._votes.get(sentinel, ""))
            return f"{sentinel} leads, {votes} of {self._sentinels} votes"
        if event == "+tilt":
            return f"{sentinel} was paused, and only observes for a while"
        if event == "+record":
            return self._members(words[words.index("members", 4) + 1], self._name(words[2:4]))
        template = _INSTANCE_EVENTS.get((event, words[0]), "")
        return template.format(node=self._name(words[2:4]), sentinel=sentinel)

    def _members(self, addresses: str, primary: str) -> str:
        if addresses == "none":
            return f"{primary} replicates asynchronously"
        names = [self._name(address.rsplit(":", 1)) or address for address in addresses.split(",")]
        return f"{' and '.join(names)} are in sync" if len(names) > 1 else f"{names[0]} continues with one copy"

    def _name(self, address: list[str]) -> str:
        """Return the name of the server at a host and a port."""
        known = Address(address[0], int(address[1])) if len(address) == 2 and address[1].isdigit() else None
        return "" if known is None else self._names.get(known, str(known))


# Sentences by the event and the kind of its instance.
_INSTANCE_EVENTS: Final = {
    ("+sdown", "master"): "{node} does not answer",
    ("-sdown", "master"): "{node} answers again",
    ("+sdown", "slave"): "{node} does not answer",
    ("-sdown", "slave"): "{node} answers again",
    ("+sdown", "sentinel"): "{node} does not answer",
    ("-sdown", "sentinel"): "{node} answers again",
    ("+odown", "master"): "{node} is down: enough sentinels agree",
    ("+try-failover", "master"): "{sentinel} asks for votes",
    ("+selected-slave", "slave"): "{node} is chosen, the replica with the newest data",
    ("+convert-to-slave", "slave"): "{node} becomes a replica",
    ("-failover-abort-not-elected", "master"): "{sentinel} got too few votes",
    ("-failover-abort-no-good-slave", "master"): "{node} has no replica that can replace it",
    ("-failover-abort-slave-timeout", "master"): "the chosen replica of {node} did not take over",
    ("-failover-abort-master-is-back", "master"): "{node} answers again, and stays the primary",
}


def order_of_step(event: str) -> int:
    """Return a number by which steps of the same moment are sorted."""
    return list(_STEPS).index(event) if event in _STEPS else 0


def timeline_sentence(event: str, primary: str, node: str, detail: str) -> str:
    """Return the sentence for a step of CLUSTER TIMELINE. `primary` has failed or hands over."""
    return _STEPS.get(event, "").format(primary=primary, node=node, votes=detail.rpartition(", ")[2])


# In the order in which they happen, perhaps within one millisecond.
_STEPS: Final = {
    "suspected": "{primary} does not answer",
    "failed": "{primary} is down: most primaries agree",
    "replaced": "{primary} has restarted as a new node, outside the cluster",
    "answers-again": "{primary} answers again",
    "failover-requested": "{node} is told to take over",
    "votes-requested": "{node} asks for votes",
    "elected": "{node} is elected, {votes}",
    "not-elected": "{node} got too few votes",
    "failover-timed-out": "{node} gives up",
    "promoted": "{node} is the new primary, in place of {primary}",
    "demoted": "{primary} becomes a replica",
}
