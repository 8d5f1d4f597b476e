"""The failover of a primary that works: after SENTINEL FAILOVER, or because the primary asks for it.

The nodes change roles themselves: the primary pauses writes until the replica has them all. So no acknowledged write is
lost, even if this sentinel fails meanwhile. The request is FAILOVER to the primary, or CLUSTER FAILOVER to the replica.
If the replica does not catch up in time, the primary stays. A primary that stays busy with a long command cannot take
part, like one that does not answer. A restarted primary that still copies newer data from a replica has no writes to
wait for. It only steps down, and the leader promotes the replica.
"""

from typing import Final

from trivet_sentinel.machine import links, orders
from trivet_sentinel.machine.events import Reply
from trivet_sentinel.machine.state import Failover, Group, Handover, Node, Sentinel
from trivet_wire.host.steps import declare_step
from trivet_wire.promotion import STEPPED_DOWN
from trivet_wire.reply_parsing import info_fields

_RETRY_MS: Final = 200
# A primary repeats its request ten times a second.
_REQUEST_VALID_MS: Final = 1000
# A replica of Redis reports its offset only once a second, even if it has all writes.
_LEAST_PAUSE_MS: Final = 1500
# Errors that a retry does not change.
_REFUSALS: Final = ("NOPERM", "ERR unknown command", "ERR FAILOVER not allowed", "ERR Master is down")

_ASKED: Final = declare_step("sentinel failover: the leader has asked the nodes to change roles")


def receive_request(sentinel: Sentinel, run_id: str) -> None:
    """Handle the request of a primary to be replaced. In a cluster, a replica has taken over already."""
    for group in sentinel.groups.values():
        if group.primary.run_id != run_id:
            continue
        if not group.wants_handover(sentinel.now_ms):
            for node in group.nodes():
                node.info_sent_ms = None
        if group.cluster in sentinel.clusters:
            sentinel.clusters[group.cluster].asked_ms = None
            sentinel.wake_at(sentinel.now_ms)
        else:
            if not group.wants_handover(sentinel.now_ms):
                group.handover_since_ms = sentinel.now_ms
            group.handover_until_ms = sentinel.now_ms + _REQUEST_VALID_MS
        sentinel.request_review(group)


def can_take_part(primary: Node) -> bool:
    """Return whether the primary is connected, and has reported its role."""
    return primary.link.is_open and primary.down_since_ms is None and primary.role == "master"


def is_possible(group: Group, replica: Node) -> bool:
    """Return whether the primary works and `replica` is still a replica."""
    return group.primary.down_since_ms is None and group.primary.role == "master" and replica.role == "slave"


def obstacle(sentinel: Sentinel, group: Group, handover: Handover, started_ms: int, timeout_ms: int) -> str:
    """Return why the primary cannot hand over within `timeout_ms` from `started_ms`; empty if it still may."""
    since = group.primary.link.waiting_since_ms
    if group.primary.down_since_ms is not None or (since is not None and sentinel.now_ms - since >= timeout_ms // 2):
        return "it does not answer"
    # Redis tells that it is busy only by refusing requests.
    is_refused = handover.ask_at_ms is not None and handover.error.startswith("BUSY")
    is_busy = group.primary.link.busy_ms != 0 or (group.primary.is_busy if group.cluster else is_refused)
    # In a cluster, a busy primary hands over by itself after half of the time, which loses nothing.
    if is_busy and sentinel.now_ms - started_ms >= timeout_ms * 3 // 4:
        return "it is busy with a long command"
    if (
        group.settings.auth_pass
        and group.primary.role == "master"
        and handover.history_id in group.primary.history_ids[1:]
    ):
        # It has been a replica for a moment.
        return "the replica refuses it, probably because it lacks masterauth"
    return handover.error if handover.error.startswith(_REFUSALS) else ""


def ask_if_due(sentinel: Sentinel, group: Group, failover: Failover, handover: Handover, deadline_ms: int) -> None:
    """Ask the nodes to change roles before `deadline_ms`, unless they have been asked without an error."""
    if handover.ask_at_ms is None or sentinel.now_ms < handover.ask_at_ms:
        return
    replica = failover.replica

    def answered(reply: Reply) -> None:
        if isinstance(reply, Exception):
            if str(reply) not in (handover.error, STEPPED_DOWN):
                sentinel.log(f"The handover of '{group.name}' to {replica.address} is refused: {reply}")
            handover.error = str(reply)
            if handover.error == STEPPED_DOWN:
                failover.promotion_sent_ms = None
            handover.ask_at_ms = sentinel.now_ms + _RETRY_MS

    if group.cluster:
        requests = [*orders.describe(sentinel, group, replica), ("CLUSTER", "FAILOVER")]
        is_sent = orders.send(sentinel, replica.link, requests, orders.while_chosen(group, replica), answered)
    else:
        target = replica.listed_as or sentinel.announced_address(replica.address)
        # The primary must give up before this sentinel does.
        timeout_ms = max(1, (deadline_ms - sentinel.now_ms) * 3 // 4)
        if group.peers and "trivet_version" not in info_fields(group.primary.info_text):
            # In a pause of Redis, the PING of another sentinel waits behind its PUBLISH. The primary would seem down.
            least_ms = 1 if failover.is_coordinated else _LEAST_PAUSE_MS
            timeout_ms = min(timeout_ms, max(least_ms, group.settings.down_after_ms // 2))
        request = ("FAILOVER", "TO", target.host, str(target.port), "TIMEOUT", str(timeout_ms))
        is_sent = links.send(sentinel, group.primary.link, request, answered)
    if is_sent:
        handover.ask_at_ms = None
        sentinel.reach(_ASKED)


def cancel(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """End the handover, if there is one. A primary whose replica fails in the last step would pause writes forever."""
    if failover.handover is not None and failover.handover.ask_at_ms is None and not group.cluster:
        links.send(sentinel, group.primary.link, ("FAILOVER", "ABORT"))
    failover.handover = None
