"""A planned failover with the sentinels of Redis or Valkey that loses no acknowledged write.

After SENTINEL FAILOVER, they leave the old primary writable for ten seconds or more, and then discard those writes.
So hand_over() pauses the writes first, and itself demotes the old primary before the pause ends. Trivet's sentinels
need no such help.

The pause also blocks the sentinels' PUBLISH, and their PING behind it. If it lasted for down-after-milliseconds, they
would begin a second failover. So after half of that time, hand_over() gives up on a replica that lags. After the
promotion, it closes the connections instead, and the sentinels get a PONG on their new ones.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from trivet_deploy.errors import LocalServerError
from trivet_deploy.model.info import pairs, stream_offset
from trivet_deploy.model.sample import NodeSample
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply, Reply
from trivet_wire.reply_parsing import info_fields
from trivet_wire.units import MS_PER_S

# Sends one command to a server. Raises ErrorReply, or OSError if there is no reply within a few seconds.
Call = Callable[..., Reply]

# One of these gets an error if a node would refuse a command that hand_over() needs. After MULTI, they change nothing.
REHEARSAL: Final = (("MULTI",), ("CLIENT", "PAUSE", "0"), ("CLIENT", "UNPAUSE"), ("REPLICAOF", "", ""), ("DISCARD",))
# The pause ends by itself, in case this process is killed.
_PAUSE_MS: Final = 30_000
_SHORT_PAUSE_MAX_S: Final = 3.0
# Nobody can take the order back, so the promotion gets most of the pause.
_PROMOTION_TIMEOUT_S: Final = 20.0
# During a failover, a sentinel looks for the promotion once a second.
_ANNOUNCEMENT_S: Final = 1.5
_STEP_TIMEOUT_S: Final = 10.0
_POLL_INTERVAL_S: Final = 0.02


def hand_over(old: Call, replicas: Mapping[Address, Call], sentinels: Sequence[Call], name: str) -> None:
    """Let one of `replicas`, by their announced addresses, replace `old`. Nothing may interrupt the call.

    After ErrorReply or OSError the roles are unchanged, and the caller can try again. LocalServerError says that the
    servers need attention.
    """
    before = pairs(sentinels[0]("SENTINEL", "MASTER", name))
    patience_s = min(int(before["down-after-milliseconds"]) / MS_PER_S / 2, _SHORT_PAUSE_MAX_S)
    old_address = [before["ip"].encode(), before["port"].encode()]

    def is_announced() -> bool:
        return all(each("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name) != old_address for each in sentinels)

    paused_s = time.monotonic()
    try:
        old("CLIENT", "PAUSE", _PAUSE_MS, "WRITE")
        primary = _sample(Address(before["ip"], int(before["port"])), old)
        if not _wait(lambda: all(_has_all_writes(_sample(*each), primary) for each in replicas.items()), patience_s):
            raise TimeoutError("a replica does not have all writes of the primary")
        new = _promote(sentinels[0], name, replicas)
        # Clients should leave for the new primary before the demotion, whose errors would end a worker of Celery.
        for timeout_s in (paused_s + patience_s - time.monotonic(), _ANNOUNCEMENT_S):
            have_left = _wait(is_announced, timeout_s)
            _disconnect_clients(old)
            if have_left:
                break
        if not _wait(lambda: old("REPLICAOF", new.host, new.port)):
            raise LocalServerError(f"the old primary does not follow {new}, and loses its writes until it does")
        if time.monotonic() - paused_s > _PAUSE_MS / MS_PER_S:
            raise LocalServerError("the pause has ended before the old primary was demoted, so writes can be lost")
    finally:
        if not _wait(lambda: old("CLIENT", "UNPAUSE")):
            raise LocalServerError(f"CLIENT UNPAUSE has failed, so writes can wait for {_PAUSE_MS // MS_PER_S} s")
    # A sentinel does both when it demotes a node, but now finds nothing to demote.
    with suppress(OSError, ErrorReply):
        old("CONFIG", "REWRITE")
    if not have_left:
        _wait(is_announced)
        _disconnect_clients(old)


def _sample(address: Address, node: Call) -> NodeSample:
    return NodeSample(address, info_fields(node("INFO", "replication")))


def _has_all_writes(replica: NodeSample, primary: NodeSample) -> bool:
    return primary.is_primary and replica.is_linked and stream_offset(replica.info) >= stream_offset(primary.info)


def _promote(sentinel: Call, name: str, replicas: Mapping[Address, Call]) -> Address:
    # Without a reply, the failover may have begun all the same.
    with suppress(OSError):
        sentinel("SENTINEL", "FAILOVER", name)
    deadline_s = time.monotonic() + _PROMOTION_TIMEOUT_S
    while time.monotonic() < deadline_s:
        has_ended = False
        with suppress(OSError, ErrorReply):
            has_ended = "failover_in_progress" not in pairs(sentinel("SENTINEL", "MASTER", name))["flags"]
        for address, replica in replicas.items():
            try:
                if _sample(address, replica).is_primary:
                    return address
            except (OSError, ErrorReply):
                # A promotion closes the connections of clients.
                has_ended = False
        if has_ended:
            raise TimeoutError("the sentinel has given up the failover")
        time.sleep(_POLL_INTERVAL_S)
    raise LocalServerError("the sentinel has promoted no replica in time. If it still does, writes can be lost")


def _disconnect_clients(node: Call) -> None:
    for kind in ("normal", "pubsub"):
        with suppress(OSError, ErrorReply):
            node("CLIENT", "KILL", "TYPE", kind)


def _wait(holds: Callable[[], object], timeout_s: float = _STEP_TIMEOUT_S) -> bool:
    deadline_s = time.monotonic() + timeout_s
    while True:
        with suppress(OSError, ErrorReply):
            if holds():
                return True
        if time.monotonic() > deadline_s:
            return False
        time.sleep(_POLL_INTERVAL_S)
