"""Finds out whether two primaries of one shard both take writes.

The role does not show that: a former primary that comes back reports its old role for a moment, but refuses writes.
"""

from typing import Final

import trio

from trivet_client import ConnectionRejected
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection
from trivet_deploy.drills.keys import keys_between
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import DoublePrimary, Role
from trivet_deploy.drills.roles import RoleObserver
from trivet_deploy.drills.targets.target import Process, Target
from trivet_wire.connection import ErrorReply

_INTERVAL_S: Final = 0.05
_TIMEOUT_S: Final = 0.5


async def watch_rivals(target: Target, shard: int, roles: RoleObserver, recorder: Recorder) -> None:
    """Record each moment when several nodes of a shard take a write, until cancelled."""
    key = next(keys_between(f"{target.key_prefix}never-written", target.shards[shard]))
    while True:
        writers = [each for each in target.processes if each.shard == shard and roles.role_of(each) is Role.PRIMARY]
        if len(writers) < 2:
            await roles.wait_for_change()
            continue
        started_s = recorder.now_s()
        # In a single round, one node could take its write before an orderly handover, and the other one after it.
        for _ in range(2):
            writers = [node for node in writers if await _takes_write(target, node, key)]
        if len(writers) > 1:
            names = sorted(node.name for node in writers)
            recorder.recording.double_writes.append(DoublePrimary(shard, started_s, recorder.now_s(), names))
        await trio.sleep(_INTERVAL_S)


async def _takes_write(target: Target, node: Process, key: str) -> bool:
    connection = ServerConnection(node.name, node.address, _TIMEOUT_S, target.options_of(node))
    try:
        await connection.call("DEL", key)
    except (ErrorReply, ConnectionRejected, *UNREACHABLE):
        return False
    finally:
        await connection.close()
    return True
