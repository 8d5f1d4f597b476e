"""The voters of a record: which of them can vote now, and their changes by an operator or `replace-lost-voters`.

The primary proposes a change like any other, and the present voters decide it. Only reset() needs no majority.
"""

from typing import Final

import attrs

from trivet_sentinel.machine import links, record
from trivet_sentinel.machine.events import Reply
from trivet_sentinel.machine.state import Group, Peer, Sentinel
from trivet_wire.record.messages import VOTERS_MIN, Record, Vote, voter_id
from trivet_wire.reply_parsing import as_dict

# Above all versions that the lost voters can have decided without this sentinel.
_RESET_VERSIONS: Final = 1_000_000


class Refused(Exception):
    """The change of voters is not possible. The text says why."""


def identify(sentinel: Sentinel, group: Group, peer: Peer) -> None:
    """Ask a peer for its name as a voter, once on each connection. Sentinels of Redis answer with an error."""
    if group.name not in sentinel.votes or peer.voter_link_id == peer.link.id:
        return

    def answered(reply: Reply) -> None:
        if isinstance(reply, list) and len(reply) % 2 == 0:
            name = as_dict(reply).get(b"myself")
            peer.voter = name.decode(errors="replace") if isinstance(name, bytes) else ""
        elif not str(reply).startswith("ERR unknown"):
            # It does not know the record yet. The next review asks again.
            peer.voter_link_id = 0

    if links.send(sentinel, peer.link, ("SENTINEL", "RECORD", group.name), answered):
        peer.voter, peer.voter_link_id = "", peer.link.id


def available(sentinel: Sentinel, group: Group) -> list[str]:
    """Return the names of the sentinels that could vote now if they were voters, this one included."""
    names = {peer.voter for peer in group.peers.values() if peer.voter and peer.can_vote()}
    return sorted(names | {record.voter(sentinel)} if sentinel.can_save else names)


def usable(sentinel: Sentinel, group: Group, voters: tuple[str, ...]) -> list[str]:
    return [name for name in available(sentinel, group) if name in voters]


def majority_problem(sentinel: Sentinel, group: Group, voters: tuple[str, ...]) -> str:
    """Return a text if `voters` cannot decide a change now; else an empty one."""
    count = len(usable(sentinel, group, voters))
    return "" if 2 * count > len(voters) else f"Only {count} of {len(voters)} voters of '{group.name}' are available"


def changed(sentinel: Sentinel, group: Group, present: Record, old_id: str, new_id: str) -> tuple[str, ...]:
    """Return the voters without `old_id` and with `new_id`. Either may be empty. Raises Refused."""
    if not present.members:
        raise Refused(f"The voters of '{group.name}' can change only while replication-mode is sync")
    voters = [name for name in present.voters if voter_id(name) != old_id]
    if new_id:
        names = [name for name in available(sentinel, group) if voter_id(name) == new_id]
        if not names:
            raise Refused(f"The new voter is not a reachable sentinel of '{group.name}' that can vote")
        if names[0] not in voters and old_id and len(voters) == len(present.voters):
            raise Refused(f"The old sentinel is not a voter of '{group.name}'")
        voters = [name for name in voters if voter_id(name) != new_id] + names
    wanted = tuple(sorted(voters))
    if len(wanted) < VOTERS_MIN:
        raise Refused(f"'{group.name}' needs at least {VOTERS_MIN} voters")
    if group.wanted_voters not in ((), wanted):
        raise Refused(f"An earlier change of the voters of '{group.name}' is not decided yet")
    problem = majority_problem(sentinel, group, present.voters) or majority_problem(sentinel, group, wanted)
    if problem:
        raise Refused(problem)
    return wanted


def after_reset(sentinel: Sentinel, group: Group, present: Record) -> tuple[str, ...]:
    """Return the voters for reset(): the present ones if their majority is available. Raises Refused."""
    if not majority_problem(sentinel, group, present.voters):
        return present.voters
    wanted = tuple(available(sentinel, group))
    if len(wanted) < VOTERS_MIN:
        raise Refused(f"'{group.name}' needs at least {VOTERS_MIN} voters, and {len(wanted)} are available")
    return wanted


def request(sentinel: Sentinel, group: Group, _present: Record, voters: tuple[str, ...]) -> None:
    """Ask the group's primary to propose `voters`."""
    assert len(voters) >= VOTERS_MIN and group.wanted_voters in ((), voters)
    group.wanted_voters = voters
    sentinel.request_review(group)


def replace_lost(sentinel: Sentinel, group: Group) -> None:
    """With `replace-lost-voters`, ask that sentinels which have returned without their files become voters again.

    Such a sentinel has displaced the peer that had its address. So all known sentinels are available, and they are as
    many as the voters, but have other names. A voter that is only down stays a known peer, and is not replaced.
    A newcomer has never heard of that peer, so only voters ask.
    """
    present = record.active(sentinel, group) if group.settings.replaces_lost_voters else None
    if present is None or group.wanted_voters or record.voter(sentinel) not in present.voters:
        return
    wanted = tuple(available(sentinel, group))
    is_complete = len(wanted) == len(present.voters) == 1 + len(group.peers)
    if is_complete and set(wanted) != set(present.voters) and not majority_problem(sentinel, group, present.voters):
        lost = ", ".join(voter_id(name) for name in present.voters if name not in wanted)
        sentinel.log(f"Asking the primary of '{group.name}' to replace the voter {lost}, which has lost its file")
        request(sentinel, group, present, wanted)


def reset(sentinel: Sentinel, group: Group, present: Record, voters: tuple[str, ...]) -> None:
    """Declare the latest known record decided, with new voters. A later one that nobody has told is lost."""
    assert majority_problem(sentinel, group, present.voters), "the voters could decide the change themselves"
    sentinel.log(f"Resetting the voters of '{group.name}' at version {present.version}, without a majority")
    record.store(sentinel, group, Vote(attrs.evolve(present, version=present.version + _RESET_VERSIONS, voters=voters)))
