"""Proves from the numbers of keys in INFO that a replica differs from its primary, without reading a key.

At one position of the replication stream, correct copies have the same number of keys. Under load, two nodes rarely
answer at one position. So the primary is asked before and after the replica, and the replica's number must be further
from both answers than the writes between them can explain. One answer would not do, because a few bytes of the stream
can remove many keys (FLUSHALL) or add many (the end of an atomic slot move).
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from trivet_client import ConnectionRejected
from trivet_deploy.admin.queries.connection import UNREACHABLE, ServerConnection
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import entry_fields, info_fields

# An empty key with an empty value in MSET.
_KEY_MIN_BYTES: Final = 12
_TURNS: Final = 5
_LAG_WAIT_S: Final = 0.05

_Info = Mapping[str, str]


def key_counts(info: _Info) -> dict[int, int]:
    """Return the number of keys of each database that has any."""
    names = (name for name in info if re.fullmatch(r"db\d+", name))
    return {int(name[2:]): int(entry_fields(info[name])["keys"]) for name in names}


def follows(replica: _Info, primary: _Info) -> bool:
    """Return whether the first node receives the replication stream of the second."""
    is_linked = replica.get("master_link_status") == "up" and primary.get("role") == "master"
    return is_linked and replica["master_replid"] == primary["master_replid"]


def proven_difference(before: _Info, replica: _Info, after: _Info) -> str | None:
    """Return a text such as `5 keys, but its primary has 1,005`, or None if writes can explain the numbers.

    `before` and `after` are two answers of the primary.
    """
    if not (follows(replica, before) and follows(replica, after)):
        return None
    if not _offset(before) <= _offset(replica) <= _offset(after):
        return None
    margin = (_offset(after) - _offset(before)) // _KEY_MIN_BYTES
    counts = [key_counts(info) for info in (before, replica, after)]
    for database in sorted(set().union(*counts)):
        first, found, last = (each.get(database, 0) for each in counts)
        if not min(first, last) - margin <= found <= max(first, last) + margin:
            place = f" in database {database}" if database else ""
            return f"{found:,} {'key' if found == 1 else 'keys'}{place}, but its primary has {last:,}"
    return None


async def ask_difference(
    primary: tuple[ServerConnection, _Info], replica: tuple[ServerConnection, _Info]
) -> str | None:
    """Return proven_difference() of two nodes, which come with their INFO. Asks only while their numbers differ."""

    async def ask(server: ServerConnection) -> _Info:
        return info_fields(await server.call("INFO", "replication", "keyspace"))

    before, found = primary[1], replica[1]
    with suppress(ErrorReply, ConnectionRejected, LookupError, ValueError, *UNREACHABLE):
        for _ in range(_TURNS):
            if key_counts(before) == key_counts(found):
                break
            found = await ask(replica[0])
            if _offset(found) < _offset(before):
                await replica[0].runtime.sleep(_LAG_WAIT_S)
                continue
            after = await ask(primary[0])
            if proof := proven_difference(before, found, after):
                return proof
            before = after
    return None


def _offset(info: _Info) -> int:
    return int(info.get("slave_repl_offset", info["master_repl_offset"]))
