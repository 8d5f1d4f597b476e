"""How far a node is with loading its files or copying its primary. Tools show that, and wait while it advances."""

import contextlib
import math
from collections.abc import Mapping

import attrs

from trivet_client import ConnectionRejected, Options
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection, server_connections
from trivet_deploy.admin.queries.sampling import ask_info
from trivet_deploy.meter import Meter
from trivet_deploy.model.info import is_no_member, stream_offset
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply


@attrs.frozen
class Transfer:
    """A step of a load or a copy. `total` is 0 if the node does not know it."""

    step: str
    done: int
    total: int
    unit: str = "bytes"
    # The total grows meanwhile, so only coming closer to it is progress.
    is_chase: bool = False

    @property
    def progress(self) -> int:
        return self.done - self.total if self.is_chase else self.done

    def show(self, meter: Meter, subject: str) -> None:
        meter.show(f"waiting for {subject} to {self.step}", self.done, self.total, self.unit)


class Advances:
    """Notices the progress of one node. A step that fails and begins again must first get further than before."""

    def __init__(self) -> None:
        self._highest: dict[str, int] = {}

    def note(self, step: str, done: int) -> bool:
        """Return whether this is progress."""
        is_higher = done > self._highest.get(step, -math.inf)
        if is_higher:
            self._highest[step] = done
        return is_higher


def transfer_in(info: Mapping[str, str]) -> Transfer | None:
    """Return what a node loads or receives, according to its INFO."""
    is_copying = info.get("master_sync_in_progress") == "1"
    if "loading_loaded_bytes" in info:
        step = "load its primary's data" if is_copying else "load its files"
        return Transfer(step, int(info["loading_loaded_bytes"]), int(info.get("loading_total_bytes", 0)))
    if is_copying:
        # Redis gives -1 for a size that it does not know yet.
        done, total = (max(0, int(info.get(f"master_sync_{name}_bytes", 0))) for name in ("read", "total"))
        return Transfer("receive its primary's data", done, total)
    return None


async def ask_transfer(server: ServerConnection, options: Options) -> Transfer | None:
    """Return None if a node does not load, copy or catch up, or does not tell. `options` are for its primary."""

    async def ask_primary(address: Address, section: str) -> Mapping[str, str]:
        async with server_connections([("", address)], options, server.runtime) as [primary]:
            return (await ask_info(primary, section)).info

    transfer = None
    with contextlib.suppress(ErrorReply, ConnectionRejected, *UNREACHABLE):
        node = await ask_info(server)
        transfer = transfer_in(node.info)
        if node.followed and node.is_linked and is_no_member(node.info):
            # After the copy, the replica needs the writes of the meantime to become a member.
            done, total = stream_offset(node.info), stream_offset(await ask_primary(node.followed, "replication"))
            return Transfer("catch up with its primary", done, total, is_chase=True) if done < total else None
        if node.followed and node.lacks_link and not (transfer and transfer.done):
            # Unless the snapshot is diskless, the replica gets nothing until its primary has written all of it.
            return _preparation_in(await ask_primary(node.followed, "persistence")) or transfer
    return transfer


def _preparation_in(info: Mapping[str, str]) -> Transfer | None:
    """Return what a primary does before it can send its data, according to its INFO."""
    if load := transfer_in(info):
        return attrs.evolve(load, step="follow its primary, which loads its files")
    if total := int(info.get("current_save_keys_total", 0)):
        return Transfer("get its primary's snapshot", int(info["current_save_keys_processed"]), total, "keys")
    return None
