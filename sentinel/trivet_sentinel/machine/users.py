"""The sentinel votes on the users that nodes share, as on a shard's record. Its own users stay its own.

A node names the record in each request, so it belongs to no group. From then on the node hears of each change.
"""

from trivet_sentinel.machine import links, record
from trivet_sentinel.machine.state import Link, Sentinel
from trivet_wire.record import acceptor
from trivet_wire.record.messages import Report, UsersMessage, Vote, encode, parse_users_message


def receive(sentinel: Sentinel, link: Link, payload: bytes) -> None:
    try:
        request = parse_users_message(payload).request
    except ValueError as error:
        sentinel.log(f"Ignoring a request of {link.address} about shared users: {error}")
        return
    if request is None or request.decided is None:
        return
    link.users_id, name = request.decided.id, f"users-{request.decided.id}"
    before = sentinel.votes.get(name, Vote())
    vote = acceptor.answer(before, request)
    report = UsersMessage(None, Report(record.voter(sentinel), vote))
    if vote != before:
        sentinel.votes[name] = vote
        sentinel.save()
    listeners = [one for one in sentinel.links_by_id.values() if one.users_id == link.users_id]
    for listener in [link] if vote.decided == before.decided else listeners:
        links.send(sentinel, listener, ("REPLCONF", "USERS", encode(report)), is_vote=True)
