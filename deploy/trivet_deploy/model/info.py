"""What the fields of a server's INFO mean. Redis and Valkey lack some of them."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

import attrs

from trivet_wire.addresses import Address, parse_address
from trivet_wire.replaced_files import Replaced, kind_of
from trivet_wire.reply_parsing import as_dict, entry_fields
from trivet_wire.units import MS_PER_S, US_PER_MS


def pairs(flat: list[bytes]) -> dict[str, str]:
    """Return a flat list of names and values as a dict."""
    return {name.decode(): value.decode() for name, value in as_dict(flat).items()}


def unix_ms(reply: list[bytes]) -> int:
    """Return the reply to TIME in milliseconds."""
    seconds, microseconds = reply
    return int(seconds) * MS_PER_S + int(microseconds) // US_PER_MS


def watched_primary(group: Mapping[str, str]) -> Address | None:
    """Return the primary in an entry such as `master0` of a sentinel's INFO, or None if its address is invalid."""
    try:
        return parse_address(group["address"])
    except ValueError:
        return None


# Synchronous replication.


MODE_SETTING: Final = "replication-mode"
SYNC: Final = "sync"
ASYNC: Final = "async"
SENTINELS_MIN: Final = 3
# A cluster without sentinels needs this many nodes as voters.
VOTING_NODES_MIN: Final = 3
ACTIVE: Final = "active"
ONE_COPY: Final = "one copy"


def is_active(info: Mapping[str, str]) -> bool:
    return info.get("sync_state") == ACTIVE


def is_mode_named(info: Mapping[str, str]) -> bool:
    """Return False if no user has set `replication-mode` for the node or its shard, even if `sync` has begun."""
    return info.get("replication_mode_named") != "0"


def has_node_voters(info: Mapping[str, str]) -> bool:
    """Return whether the node's shard is synchronous, and its voters are nodes of the cluster."""
    return info.get("sync_voter_kind") == "nodes" and member_count(info) > 0


def member_count(info: Mapping[str, str]) -> int:
    """Return how many nodes of the shard have all acknowledged writes. 0 with asynchronous replication."""
    return int(info.get("sync_members", 0))


def member_addresses(info: Mapping[str, str]) -> list[str]:
    return info.get("sync_member_addresses", "").split()


def average_wait_ms(before: Mapping[str, str], info: Mapping[str, str]) -> float | None:
    """Return how long replies have waited for the members since the INFO `before`. None if none has waited."""
    waits, total_us = (int(info.get(name, 0)) - int(before.get(name, 0)) for name in ("sync_waits", "sync_wait_usec"))
    return total_us / waits / 1000 if waits > 0 and total_us >= 0 else None


def sync_problem(info: Mapping[str, str]) -> str:
    """Return why a node is neither an active member nor asynchronous, or an empty text."""
    if "sync_state" not in info:
        return "loading" if info.get("replication_mode") == SYNC else ""
    if not is_active(info):
        return ": ".join(filter(None, (f"sync {info['sync_state']}", info.get("sync_reason"))))
    # A replica whose own settings keep it asynchronous never becomes a member, so nobody may wait for that.
    return _no_member(info) if info.get("replication_mode") == SYNC else ""


def shares_users(info: Mapping[str, str]) -> bool:
    return info.get("acl_shared") == "1"


def is_waiting(info: Mapping[str, str]) -> bool:
    """Return whether a synchronous node waits for members or sentinels. As a primary, it then serves no keys."""
    return info.get("sync_state") in ("waiting", "promoting")


def is_no_member(info: Mapping[str, str]) -> bool:
    """Return whether a node is in a synchronous shard, but not among its members."""
    return info.get("sync_is_member") == "0"


def _no_member(info: Mapping[str, str]) -> str:
    return ": ".join(filter(None, ("no member", info.get("sync_reason")))) if is_no_member(info) else ""


def sync_state(info: Mapping[str, str]) -> str:
    """Return sync_problem(), or why a node is no member, or ONE_COPY for a primary that is the only member."""
    is_alone = info.get("role") == "master" and member_count(info) == 1
    return sync_problem(info) or _no_member(info) or (ONE_COPY if is_alone else "")


def promise(mode: str) -> str:
    """Return what holds when all nodes have switched to `mode`."""
    if mode == SYNC:
        return "replication is synchronous: from now on, no failover loses an acknowledged write"
    return "replication is asynchronous: a failover can lose acknowledged writes"


# Shards that wait for the only copy of their data.


@attrs.frozen
class ReportedWait:
    """A shard waits for the nodes in `missing`. Sending `command` to `receiver` accepts the loss of their data.

    There is no command if no node of the shard answers, or if the reason names it.
    """

    missing: str
    reason: str
    command: str
    receiver: str

    def __str__(self) -> str:
        text = f"a shard waits for {self.missing}: {self.reason.rstrip('.')}"
        return f"{text}. To accept the loss, send `{self.command}` to {self.receiver}" if self.command else text


def distinct(waits: Iterable[ReportedWait]) -> list[ReportedWait]:
    """Return the first wait for each shard. All sentinels report the same one."""
    first: dict[str, ReportedWait] = {}
    for wait in waits:
        first.setdefault(wait.missing, wait)
    return list(first.values())


# Data that a node has set aside.


SET_ASIDE_ADVICE: Final = (
    "`trivet restore FILE ADDRESS --missing --dry-run` shows what only such a file has. Take what you need, and "
    "delete it."
)
_HARMLESS: Final = (Replaced.UNACKNOWLEDGED, Replaced.MOVED)
_CONTENTS: Final = {
    Replaced.UNACKNOWLEDGED: "data with writes that were never acknowledged",
    Replaced.MOVED: "the keys of its former shard",
    Replaced.LOADED: "the backup or outdated data that it had started with",
    Replaced.SLOTS: "keys of slots that another shard has claimed or sent again",
    Replaced.WRITES: "data with writes that its shard may lack",
}


def set_aside_warnings(address: Address, info: Mapping[str, str]) -> Iterator[str]:
    """Yield a sentence for each file that may have missing data, and for a failure to write one."""
    yield from (_describe(address, name) for name in _names(info) if kind_of(name) not in _HARMLESS)
    if error := info.get("replaced_file_error"):
        yield f"{address} cannot set its old data aside: {error}. Free its disk, or set replica-replaced-files to 0"


def set_aside_notices(address: Address, info: Mapping[str, str]) -> Iterator[str]:
    """Yield a sentence for each of the other files. A healthy cluster has them after a failover or a replica's move."""
    yield from (_describe(address, name) for name in _names(info) if kind_of(name) in _HARMLESS)


def _names(info: Mapping[str, str]) -> list[str]:
    """`info` has the fields of INFO replication."""
    return info.get("replaced_files", "").split()


def _describe(address: Address, name: str) -> str:
    return f"{address} has set aside {_CONTENTS[kind_of(name)]}, in {name}"


# The numbers of keys can prove that a replica differs from its primary, without reading a key.
#
# At one position of the replication stream, correct copies have the same number of keys. Under load, two nodes rarely
# answer at one position. So the primary is asked before and after the replica, and the replica's number must be further
# from both answers than the writes between them can explain. One answer would not do, because a few bytes of the stream
# can remove many keys (FLUSHALL) or add many (the end of an atomic slot move).


# An empty key with an empty value in MSET.
_KEY_MIN_BYTES: Final = 12


def key_counts(info: Mapping[str, str]) -> dict[int, int]:
    """Return the number of keys of each database that has any."""
    names = (name for name in info if re.fullmatch(r"db\d+", name))
    return {int(name[2:]): int(entry_fields(info[name])["keys"]) for name in names}


def follows(replica: Mapping[str, str], primary: Mapping[str, str]) -> bool:
    """Return whether the first node receives the replication stream of the second."""
    is_linked = replica.get("master_link_status") == "up" and primary.get("role") == "master"
    return is_linked and replica["master_replid"] == primary["master_replid"]


def proven_difference(before: Mapping[str, str], replica: Mapping[str, str], after: Mapping[str, str]) -> str | None:
    """Return a text such as `5 keys, but its primary has 1,005`, or None if writes can explain the numbers.

    `before` and `after` are two answers of the primary.
    """
    if not (follows(replica, before) and follows(replica, after)):
        return None
    # During DEBUG RELOAD, a node keeps its links and its offset, but has only some of its keys.
    if any(info.get("loading") == "1" for info in (before, replica, after)):
        return None
    if not stream_offset(before) <= stream_offset(replica) <= stream_offset(after):
        return None
    margin = (stream_offset(after) - stream_offset(before)) // _KEY_MIN_BYTES
    counts = [key_counts(info) for info in (before, replica, after)]
    for database in sorted(set().union(*counts)):
        first, found, last = (each.get(database, 0) for each in counts)
        if not min(first, last) - margin <= found <= max(first, last) + margin:
            place = f" in database {database}" if database else ""
            return f"{found:,} {'key' if found == 1 else 'keys'}{place}, but its primary has {last:,}"
    return None


def stream_offset(info: Mapping[str, str]) -> int:
    return int(info.get("slave_repl_offset", info["master_repl_offset"]))


# Disks, according to a sentinel's INFO or a node's INFO disk.


CANNOT_WRITE: Final = "cannot write its files"
_DISK_FIELDS: Final = ("sentinel_last_save_status", "disk_trial_status")


def has_tried_disk(info: Mapping[str, str]) -> bool:
    """Redis and Valkey notice a full disk only when they need it."""
    return any(field in info for field in _DISK_FIELDS)


def can_write(info: Mapping[str, str]) -> bool:
    """Return False if the server has tried its disk in vain."""
    return all(info.get(field, "ok") == "ok" for field in _DISK_FIELDS)


# Certificates.


_UNITS_S: Final = {"days": 86_400, "hours": 3600, "minutes": 60}
# Authorities renew certificates of 90 days when 30 are left, so less than this means that a renewal has failed.
WARNING_S: Final = 14 * _UNITS_S["days"]
CRITICAL_S: Final = _UNITS_S["hours"]
_CERTIFICATES: Final = {"server": "certificate", "client": "client certificate", "ca": "CA certificate"}


def seconds_left(info: Mapping[str, str]) -> dict[str, int]:
    """Return the time until expiry for those of `server`, `client` and `ca` that the fields of INFO describe."""
    texts = {kind: info.get(f"tls_{kind}_cert_expires_in_seconds", "") for kind in _CERTIFICATES}
    return {
        kind: int(text)
        for kind, text in texts.items()
        if text.isdecimal() and info.get(f"tls_{kind}_cert_serial") != "none"
    }


def expiring(info: Mapping[str, str], from_s: int = 0, before_s: int = WARNING_S) -> Iterator[str]:
    """Yield a text such as `certificate expires in 3 days` for each certificate that expires in this period."""
    for kind, left_s in seconds_left(info).items():
        if from_s <= left_s < before_s:
            spans = (f"{left_s // unit_s} {name}" for name, unit_s in _UNITS_S.items() if left_s >= 2 * unit_s)
            yield f"{_CERTIFICATES[kind]} " + (f"expires in {next(spans, f'{left_s} s')}" if left_s else "has expired")


# PROXY INFO.


def primary_of(fields: Mapping[str, str]) -> str:
    """Return the `host:port` to which the proxy sends requests, or an empty text if it knows no primary."""
    address = fields.get("primary_address", "")
    return address if address.rpartition(":")[2].isdecimal() else ""


def sentinels_of(fields: Mapping[str, str]) -> dict[str, str]:
    """Return the status of each sentinel by its address: `ok`, or why it does not answer."""
    entries = [entry_fields(text) for name, text in fields.items() if re.fullmatch(r"sentinel\d+", name)]
    return {entry["address"]: entry["status"] for entry in entries if {"address", "status"} <= entry.keys()}


def lost_sentinels(fields: Mapping[str, str]) -> str:
    """Return a text such as `lost 2 of 3 sentinels (login refused)`, or an empty one if all answer."""
    states = list(sentinels_of(fields).values())
    lost = [state.replace("_", " ") for state in states if state != "ok"]
    return f"lost {len(lost)} of {len(states)} sentinels ({', '.join(sorted(set(lost)))})" if lost else ""
