"""The requests whose meaning a break has changed. The proxy answers them with an error, so that the client can tell."""

from typing import Final

from trivet_proxy.machine.replies import text_of
from trivet_proxy.machine.requests import Batch
from trivet_proxy.machine.state import TunnelState

_LOST_WRITES: Final = (
    b"ERR The primary has changed or restarted, so earlier writes of this connection may be lost. "
    b"Synchronous replication would keep them."
)
_OUTDATED_ID: Final = b"ERR The proxy has replaced the connection with this ID. Its client must send CLIENT ID again."
# For the subcommands of CLIENT: the word before an ID.
_BEFORE_ID: Final[dict[bytes, bytes]] = {b"unblock": b"unblock", b"kill": b"id", b"tracking": b"redirect"}


def note_id(tunnel: TunnelState, arguments: list[bytes], reply: bytes) -> None:
    """Note a request that has succeeded, and may be CLIENT ID."""
    if len(arguments) == 2 and arguments[1].lower() == b"id" and arguments[0].lower() == b"client":
        tunnel.known_id = text_of(reply) or b""
        tunnel.proxy.outdated_ids.pop(tunnel.id, None)


def is_outdated_wait(tunnel: TunnelState, batch: Batch) -> bool:
    return tunnel.may_have_lost_writes and batch.wait is not None and batch.wait.waits_for_replicas


def take_error(tunnel: TunnelState, batch: Batch) -> bytes | None:
    """Return the error for a request that must not be sent. The next WAIT concerns only later writes."""
    if is_outdated_wait(tunnel, batch):
        tunnel.may_have_lost_writes = False
        return _LOST_WRITES
    words = [word.lower() for word in batch.arguments] if tunnel.proxy.outdated_ids else []
    if len(words) < 3 or words[0] != b"client" or words[1] not in _BEFORE_ID:
        return None
    ids = [words[at + 1] for at in range(1, len(words) - 1) if words[at] == _BEFORE_ID[words[1]]]
    return None if set(ids).isdisjoint(tunnel.proxy.outdated_ids.values()) else _OUTDATED_ID
