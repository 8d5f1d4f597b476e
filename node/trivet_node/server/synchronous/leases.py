"""The messages about leases on the replication link. machine/acknowledgements.py has the rules.

    REPLCONF LEASE time SLOTS ledger FOR ms              the primary asks a replica that has named itself
    REPLCONF ACK offset BUSY name ASKED time LEASE ms    the replica runs a long command, but grants a lease
    REPLCONF LEASE -1 GIVES-UP ""                        the primary serves no more, and closes the link

None counts for the offset. A replica that is not busy answers with an acknowledgement: see output_commit.py.
"""

from typing import Final

from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSING
from trivet_node.replication.primary_link import PrimaryLinkState
from trivet_node.replication.replicas import ONLINE, Replica
from trivet_node.server.state import Server
from trivet_node.server.synchronous.machine.acknowledgements import LEASE_MAX_MS
from trivet_node.values.strings import parse_integer
from trivet_wire.config_text import to_text
from trivet_wire.replies import encode_command

GIVES_UP: Final = b"GIVES-UP"


def request_if_due(server: Server) -> None:
    held = server.held_replies
    asked_ms = held.acknowledgements.take_lease_request(held.now_ms)
    if asked_ms < 0:
        return
    ledger = b"" if server.cluster is None else server.cluster.state.table.ledger.encode()
    duration = b"%d" % held.acknowledgements.wanted_lease_ms()
    request = encode_command([b"REPLCONF", b"LEASE", b"%d" % asked_ms, b"SLOTS", ledger, b"FOR", duration])
    for replica in server.replication.replicas.connected:
        if _is_member_link(replica):
            replica.client.reply.raw(request)
            server.mark_pending(replica.client)


def ledger_of(request: list[bytes]) -> str:
    return to_text(b"".join(request[4:5]))


def grant(server: Server, request: list[bytes]) -> list[bytes]:
    """Grant the lease for which a REPLCONF LEASE asks. Return the words that tell the primary so."""
    lease_ms = min(parse_integer(b"".join(request[6:7])) or LEASE_MAX_MS, LEASE_MAX_MS)
    server.local_member.grant_lease(server.stopwatch.clock.monotonic_ms(), lease_ms)
    return [b"ASKED", request[2], b"LEASE", b"%d" % lease_ms]


def grant_while_busy(server: Server, link: PrimaryLinkState, data: bytes, verdict: bytes) -> bytes:
    """Take bytes of the stream that must wait for the running command. Return the answer to their last lease request.

    `verdict` is BUSY, or MEMBER if this node only waits for its disk, which the primary must not count as silence.
    A lease also confirms the request's ledger, and this node cannot save another one now.
    """
    server.drivers.cron.tick_by(server.monotonic_ms)
    requests = [each for each in link.read_ahead(data) if len(each) > 2 and each[:2] == [b"REPLCONF", b"LEASE"]]
    # With the time -1, the primary gives its leases up. Another one would only delay this node's takeover.
    if not requests or requests[-1][2] == b"-1" or server.replication.divergence:
        return b""
    state = None if server.cluster is None else server.cluster.state
    if state is not None and (state.is_saving or ledger_of(requests[-1]) not in ("", state.table.ledger)):
        return b""
    return acknowledgement(server, link, verdict, grant(server, requests[-1]))


def acknowledgement(server: Server, link: PrimaryLinkState, verdict: bytes, words: list[bytes]) -> bytes:
    """Return `REPLCONF ACK offset verdict name` with further words."""
    offset, name = max(0, link.stored_offset), server.local_member.name.encode()
    return encode_command([b"REPLCONF", b"ACK", b"%d" % offset, verdict, name, *words])


def give_up(server: Server) -> None:
    """Tell the members that they need not wait for the end of their leases. This node must run no command on data."""
    for replica in server.replication.replicas.connected:
        if _is_member_link(replica):
            replica.client.reply.raw(encode_command([b"REPLCONF", b"LEASE", b"-1", GIVES_UP, b""]))
            server.close_client(replica.client, CLOSE_AFTER_REPLY)


def _is_member_link(replica: Replica) -> bool:
    return replica.member != "" and replica.state == ONLINE and replica.client.flags & CLOSING == 0
