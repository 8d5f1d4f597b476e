"""End each receipt `receipts-max-age` after its write, also if its session continues (rule X14).

A receipt can have a secret that the data no longer have, such as the reply to GETDEL. The next record of a session
drops the acknowledged receipts, but a client that only reads or is idle causes no record.
"""

from typing import Final

from mypy_extensions import i64

from trivet_node.receipts.records import encode_ping
from trivet_node.receipts.sessions import Session
from trivet_node.server.propagation import propagate
from trivet_node.server.state import Server
from trivet_wire.units import MS_PER_S

_CHECKED_EACH_TICK: Final = 500


def tick(server: Server, now_ms: int) -> None:
    """Check the next sessions. The node must be a primary whose stream may grow. `now_ms` is monotonic."""
    for session in server.sessions.next_with_receipts(_CHECKED_EACH_TICK):
        last = _last_due(server, session, now_ms - server.config.receipts_max_age * MS_PER_S)
        if last == 0:
            continue
        # To apply the record here would count as a use, and so delay the end of the session.
        server.sessions.drop_receipts(session, last)
        if server.propagation.enabled:
            server.propagation.add_keyless(encode_ping(session.record_without_receipts(last, session.last).encoded))
            propagate(server)


def _last_due(server: Server, session: Session, due_ms: int) -> i64:
    """Return the last request whose receipt is due, because it was stored by `due_ms`; 0 if there is none."""
    last: i64 = 0
    for record in session.records:
        if record.stored_ms > due_ms or _may_be_needed(server, session, record.last, due_ms):
            break
        last = record.last
    return last


def _may_be_needed(server: Server, session: Session, number: i64, due_ms: int) -> bool:
    """Return whether the client has not had the whole time to get a reply, and has not acknowledged it."""
    client = server.session_clients.get(session.id)
    if client is not None and client.numbering is not None:
        if client.numbering.is_acknowledged(number):
            return False
        if client.unsent_bytes != 0 or len(client.reply) != 0:
            return True
    return int(server.sessions.serves_since_ms) > due_ms
