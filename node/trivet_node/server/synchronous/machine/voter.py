"""A node as a voter: on its own shard as one of the members, and on each shard of its cluster that names it.

trivet_wire/record/acceptor.py has the rules, which are those of a sentinel. This file decides what is saved, and who
hears of it. A node that has sent a request about a shard gets a report whenever the vote on that shard changes.

save      A promise or an acceptance is reported only when it is on disk. Decided versions and watermarks are facts, so
          they are reported at once, and saved a little later.
name      The voter's name has a random part that is saved with the votes. A node that loses them is another voter.
"""

import json
from collections.abc import Callable
from random import Random
from typing import Final, NamedTuple

import attrs

from trivet_wire.json_messages import convert, fields_of, load_checked, with_checksum
from trivet_wire.record import acceptor
from trivet_wire.record.messages import NODE_MARK, Request, Vote, Watermark, check, later

# The link of a node to itself, and that of a member to its primary outside a cluster. Links of the bus are negative.
OWN_LINK: Final = 0
MEMBER_LINK: Final = 1
_SAVE_DELAY_MS: Final = 500
_NO_VOTE: Final = Vote()


@attrs.frozen
class SavedVotes:
    """The content of the file, by the IDs of the shards. Outside a cluster, that ID is empty."""

    token: str
    votes: dict[str, Vote] = attrs.field(factory=dict)
    watermarks: dict[str, Watermark] = attrs.field(factory=dict)


class DueReport(NamedTuple):
    link: int
    shard_id: str
    vote: Vote
    watermark: Watermark | None


class Voter:
    def __init__(self, token: str) -> None:
        self.state = self._saved = SavedVotes(token)
        # What is being written to the file, and when the next save is due.
        self._saving: SavedVotes | None = None
        self.save_due_ms: int | None = None
        self.save_error = ""
        self._facts: object = None
        # For each link: its shard, and the vote that it has last heard of, unless it waits for an answer.
        self._listeners: dict[int, tuple[str, Vote | None]] = {}

    def name(self, node_id: str) -> str:
        return f"{node_id}-{NODE_MARK}{self.state.token}"

    def restore(self, text: str) -> None:
        """Go on from the file. Raises ValueError."""
        saved = convert(load_checked(text), SavedVotes)
        check((saved.token, *saved.votes.values()))
        self.state = self._saved = saved

    def reset(self, random: Random, now_ms: int) -> list[int]:
        """Become another voter, without votes. Return the links that have heard of the former one."""
        links, self._listeners = list(self._listeners), {}
        if self.state.votes:
            self.save_due_ms = now_ms
        self.state = SavedVotes(f"{random.getrandbits(32):08x}")
        return links

    def receive(self, link: int, shard_id: str, request: Request, node_id: str, now_ms: int) -> None:
        """Take a request. Only one that brings a watermark needs no answer."""
        if request.watermark is None or link not in self._listeners:
            self._listeners[link] = shard_id, None
        before, known = self.state.votes.get(shard_id, _NO_VOTE), self.state.watermarks.get(shard_id)
        if before.decided is not None and request.decided is not None and before.decided.id != request.decided.id:
            if link != OWN_LINK:
                return
            # This node has joined another shard.
            before, known = _NO_VOTE, None
        vote = acceptor.answer(before, request)
        is_named = vote.decided is not None and self.name(node_id) in vote.decided.voters
        watermark = later(known, request.watermark) if is_named else None
        if (vote, watermark) == (before, known):
            return
        watermarks = {name: each for name, each in self.state.watermarks.items() if name != shard_id}
        watermarks |= {} if watermark is None else {shard_id: watermark}
        self.state = SavedVotes(self.state.token, self.state.votes | {shard_id: vote}, watermarks)
        if vote not in (before, Vote(vote.decided)):
            self.save_due_ms = now_ms
        elif is_named and self.save_due_ms is None:
            self.save_due_ms = now_ms + _SAVE_DELAY_MS

    def note_facts(self, facts: object) -> bool:
        """Take what this node's reports say beside the vote. Return whether that is new, so that all are due again."""
        is_new, self._facts = facts != self._facts, facts
        if is_new:
            self._listeners = {link: (shard_id, None) for link, (shard_id, _) in self._listeners.items()}
        return is_new

    def keep_links(self, is_open: Callable[[int], bool]) -> None:
        self._listeners = {link: each for link, each in self._listeners.items() if is_open(link)}

    def begin_save(self) -> str | None:
        """Return the text for the file; None while the last save runs. The caller reports to end_save()."""
        if self._saving is not None:
            return None
        self._saving, self.save_due_ms = self.state, None
        return json.dumps(with_checksum(fields_of(self.state)), separators=(",", ":")) + "\n"

    def end_save(self, error: str, now_ms: int) -> None:
        assert self._saving is not None
        if error:
            self.save_due_ms = now_ms + _SAVE_DELAY_MS
        else:
            self._saved = self._saving
        self._saving, self.save_error = None, error

    def take_reports(self, *, is_own: bool) -> list[DueReport]:
        """Return the reports that are due: either that for this node itself, or those for all others."""
        due = []
        for link, (shard_id, heard) in self._listeners.items():
            if is_own != (link == OWN_LINK):
                continue
            vote, saved = self.state.votes.get(shard_id, _NO_VOTE), self._saved.votes.get(shard_id, _NO_VOTE)
            is_saved = saved.decided == vote.decided and self._saved.token == self.state.token
            vote = saved if is_saved else Vote(vote.decided)
            if vote != heard:
                self._listeners[link] = shard_id, vote
                due.append(DueReport(link, shard_id, vote, self.state.watermarks.get(shard_id)))
        return due
