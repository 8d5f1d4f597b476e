"""A voter's part of the voting on a record.

learn     A later decided version replaces the known one. The voting on its successor begins.
compare   A request that is based on an earlier version changes nothing. The answer tells the later one.
promise   After a ballot, the voter takes part in no lower one.
accept    It keeps the proposal of the highest ballot, and shows it to every later proposer.
save      The caller saves the vote before any node hears of it.
"""

import attrs

from trivet_wire.record.messages import Request, Vote, version_of


def answer(vote: Vote, request: Request) -> Vote:
    """Return the vote after `request`. Both must concern the same record."""
    if version_of(request.decided) > version_of(vote.decided):
        vote = Vote(request.decided)
    if request.decided != vote.decided or request.ballot < vote.promised:
        return vote
    if request.proposal is None:
        return attrs.evolve(vote, promised=request.ballot)
    return Vote(vote.decided, request.ballot, request.ballot, request.proposal)
