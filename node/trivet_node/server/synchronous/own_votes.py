"""Carries out this node's work as a voter (machine/voter.py): takes requests, saves the votes, and reports them."""

from collections.abc import Callable
from typing import Final

from trivet_node.cluster.effects import Disconnect
from trivet_node.server import cluster
from trivet_node.server.state import Server
from trivet_node.server.synchronous import bus, facts, watch
from trivet_node.server.synchronous.machine.voter import MEMBER_LINK, OWN_LINK, DueReport
from trivet_wire.host.steps import declare_step
from trivet_wire.record.messages import Report, Request, encode

_SAVED: Final = declare_step("shard configuration: a node has saved its votes")


def load(server: Server) -> None:
    """Read the file. A node that cannot do so votes under a new name, so shards no longer count it as their voter."""
    try:
        if text := server.drivers.votes.load():
            server.synchronous.voter.restore(text)
    except (OSError, ValueError) as error:
        server.log.warning(f"Cannot read the file with this node's votes: {error}. Going on as a new voter")


def receive(server: Server, link: int, shard_id: str, request: Request, primary_id: str = "") -> None:
    """Take a request, and answer it as far as that needs no save. `primary_id` is the sender's primary in a cluster."""
    now_ms = facts.now_ms(server)
    silent_ms = bus.check_primary(server, primary_id, now_ms) if request.misses_primary and primary_id else 0
    server.synchronous.voter.receive(link, shard_id, request, _own_id(server), now_ms)
    if link == OWN_LINK:
        report_to_myself(server, silent_ms)
    _report(server, {link: silent_ms})


def report_to_myself(server: Server, silent_ms: int = 0) -> None:
    """Give this node's own vote to its machine. That may decide a version, so no command must be half done."""
    machine = server.synchronous
    told = (machine.in_sync.myself.node, bus.limits(server), machine.candidacy(), watch.offered_offset(server))
    if machine.voter.note_facts(told):
        _report(server, {})
    for due in machine.voter.take_reports(is_own=True):
        if machine.needs_own_vote():
            machine.receive(OWN_LINK, _report_of(server, due, silent_ms), facts.now_ms(server))


def save_if_due(server: Server, saved: Callable[[], object]) -> None:
    """Begin to write the file in the background. `saved` is called when the reports have left."""
    voter = server.synchronous.voter
    if voter.save_due_ms is None:
        return
    if facts.now_ms(server) < voter.save_due_ms:
        server.drivers.cron.tick_by(voter.save_due_ms)
    elif (text := voter.begin_save()) is not None:
        server.drivers.votes.start_store(text, lambda error: _end_save(server, error, saved))


def finish(server: Server) -> None:
    """Save the latest watermarks, because the node ends."""
    server.drivers.votes.finish_store()
    voter = server.synchronous.voter
    if voter.save_due_ms is not None and (text := voter.begin_save()) is not None:
        server.drivers.votes.start_store(text, lambda error: _end_save(server, error, lambda: None))
        server.drivers.votes.finish_store()


def reset(server: Server) -> None:
    """Drop all votes, because the node has left its cluster. The shards notice that by the end of their links."""
    assert server.cluster is not None
    state = server.cluster.state
    for link in server.synchronous.voter.reset(server.random, facts.now_ms(server)):
        if state.links.pop(link, None) is not None:
            state.effects.append(Disconnect(link))
    cluster.send_now(server)


def _end_save(server: Server, error: OSError | None, saved: Callable[[], object]) -> None:
    voter = server.synchronous.voter
    if error is not None and not voter.save_error:
        server.log.warning(f"Cannot save this node's votes: {error}. Trying again")
    voter.end_save("" if error is None else error.strerror or "unknown error", facts.now_ms(server))
    if error is None:
        server.reach(_SAVED)
    _report(server, {})
    saved()


def _report(server: Server, silences_ms: dict[int, int]) -> None:
    machine = server.synchronous
    if server.cluster is not None:
        links = server.cluster.state.links
        machine.voter.keep_links(lambda link: link == OWN_LINK or link in links)
    for due in machine.voter.take_reports(is_own=False):
        report = _report_of(server, due, silences_ms.get(due.link, 0))
        if due.link == MEMBER_LINK:
            server.drivers.vote_link.send(encode(report))
        else:
            bus.send(server, due.link, due.shard_id, report)


def _report_of(server: Server, due: DueReport, silent_ms: int) -> Report:
    down_after_ms, derives_limits = bus.limits(server)
    is_current = due.vote.decided == server.synchronous.in_sync.configuration
    return Report(
        own_name(server),
        due.vote,
        shard_id=due.shard_id,
        down_after_ms=down_after_ms,
        derives_limits=derives_limits,
        watermark=due.watermark,
        member=server.synchronous.in_sync.myself.node,
        primary_silent_ms=silent_ms,
        candidacy=server.synchronous.candidacy() if is_current and due.link == MEMBER_LINK else None,
        offered_offset=watch.offered_offset(server) if is_current else -1,
    )


def own_name(server: Server) -> str:
    return server.synchronous.voter.name(_own_id(server))


def _own_id(server: Server) -> str:
    return server.synchronous.in_sync.myself.node if server.cluster is None else server.cluster.state.myself.id
