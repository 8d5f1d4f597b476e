"""Proves from the numbers of keys in INFO that a replica differs from its primary, without reading a key.

At one position of the replication stream, correct copies have the same number of keys. Under load, two nodes rarely
answer at one position. But a new key takes some bytes of the stream, so the node that is ahead can have only a limited
number of keys more. It can have any number fewer, because FLUSHALL is short. The nodes are therefore asked in turns,
so that each gets a chance to be ahead.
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
_NEW_KEY_MIN_BYTES: Final = 12
_TURNS: Final = 3

_Info = Mapping[str, str]


def key_counts(info: _Info) -> dict[int, int]:
    """Return the number of keys of each database that has any."""
    names = (name for name in info if re.fullmatch(r"db\d+", name))
    return {int(name[2:]): int(entry_fields(info[name])["keys"]) for name in names}


def follows(replica: _Info, primary: _Info) -> bool:
    """Return whether the first node receives the replication stream of the second."""
    is_linked = replica.get("master_link_status") == "up" and primary.get("role") == "master"
    return is_linked and replica["master_replid"] == primary["master_replid"]


def proven_difference(primary: _Info, replica: _Info) -> str | None:
    """Return a text such as `5 keys, but its primary has 1,005`, or None if writes can explain the numbers."""
    if not follows(replica, primary):
        return None
    wanted, found = key_counts(primary), key_counts(replica)
    lead_bytes = int(primary["master_repl_offset"]) - int(replica["slave_repl_offset"])
    surplus = (sum(wanted.values()) - sum(found.values())) * (1 if lead_bytes > 0 else -1)
    if wanted == found or (lead_bytes and surplus * _NEW_KEY_MIN_BYTES <= abs(lead_bytes)):
        return None
    database = max(sorted(wanted | found), key=lambda number: abs(wanted.get(number, 0) - found.get(number, 0)))
    count, place = found.get(database, 0), f" in database {database}" if database else ""
    return f"{count:,} {'key' if count == 1 else 'keys'}{place}, but its primary has {wanted.get(database, 0):,}"


async def ask_difference(
    primary: tuple[ServerConnection, _Info], replica: tuple[ServerConnection, _Info]
) -> str | None:
    """Return proven_difference() of two nodes, which come with their INFO. Asks only while their numbers differ."""
    servers, infos = (primary[0], replica[0]), ([primary[1]], [replica[1]])
    with suppress(ErrorReply, ConnectionRejected, LookupError, ValueError, *UNREACHABLE):
        for turn in range(2 * _TURNS):
            if key_counts(infos[0][-1]) == key_counts(infos[1][-1]):
                break
            infos[turn % 2].append(info_fields(await servers[turn % 2].call("INFO", "replication", "keyspace")))
            proofs = (proven_difference(one, other) for one in infos[0] for other in infos[1])
            if proof := next(filter(None, proofs), None):
                return proof
    return None
