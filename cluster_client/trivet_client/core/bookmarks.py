"""After a break, the client asks the primary what has happened since a bookmark (docs/specification/bookmarks.md).

Only links that watch, subscribe or wait in XREAD with `$` ask for bookmarks. They ask in the same write as their first
such request, so it costs no round trip. A link asks again with a later WATCH, to learn the current replication mode.

A watch or a subscription continues only on a node that has all that the former node has shown to any client. That is
the same process, or any primary if both use synchronous replication. Otherwise a failover can lose a write that the
watcher has read, or a message that the subscriber has not got yet, and the new primary would report that all is well.

A link keeps its latest bookmark in `link.Bookmarks`. This module asks for bookmarks. After a break,
`watch` continues a watch, `feeds` the subscriptions, and `flight` a blocked XREAD. For a server without bookmarks,
such as Redis, this module also finds out what `$` means before an XREAD blocks.
"""

import math
from collections.abc import Sequence
from functools import partial
from typing import Final

from trivet_client.arguments import pack_command
from trivet_client.core.calls import RETRY_CODES, Call
from trivet_client.core.link import Bookmarks, Exchange, Link
from trivet_client.core.machine import Machine
from trivet_client.core.nodes import wants_receipts
from trivet_client.options import Options
from trivet_wire.reply_reader import ErrorReply

# Without a session, only a refusal tells that a write has not run. A closed connection would leave that in doubt.
_FOR_COMMANDS: Final = pack_command(("RECEIPTS", "BOOKMARKS", "UNORDERED"))
_FOR_MESSAGES: Final = pack_command(("RECEIPTS", "BOOKMARKS"))
_FOR_LONG_WORK: Final = pack_command(("RECEIPTS", "BOOKMARKS", "BUSY"))
# The answer has the replication mode, which an operator can change while the link is in the pool.
_ANSWER_VALID_S: Final = 1.0


def can_continue_watch(watch: Call, options: Options) -> bool:
    """While a slot moves, the stream of neither node has all changes of its keys."""
    return wants_receipts(options) and not watch.asking_at


def ask_for_watch(machine: Machine, link: Link, watch: Call, options: Options) -> None:
    """As ask_for_commands(), for a link that begins a watch. It asks again if the answer is old."""
    if can_continue_watch(watch, options) and (bookmarks := ask_for_commands(machine, link, options, _ANSWER_VALID_S)):
        bookmarks.text = b""


def ask_for_commands(machine: Machine, link: Link, options: Options, valid_s: float = math.inf) -> Bookmarks | None:
    """Ask before the caller's next request, unless the link has asked. Return None if the call is not to continue."""
    if options.retry_lost == "never" or not options.retry_timeout_s:
        return None
    former = link.bookmarks
    is_old = former is not None and former.process and machine.host.now() - former.asked_at >= valid_s
    if former is None or is_old or (former.refusal is not None and former.refusal.code in RETRY_CODES):
        link.use_bookmarks(_ask(machine, link, _FOR_COMMANDS))
    return link.bookmarks


def ask_for_last_ids(link: Link, bookmarks: Bookmarks, calls: Sequence[Call]) -> None:
    """Read the last entry of each stream with `$`, before these calls and in the same write.

    Otherwise the next attempt of an XREAD would send `$` again, and skip the entries that were added in between.
    """
    for call in calls:
        if not call.info.reads_only or call.asking_at is not None:
            # A write could add an entry after this reading, and an importing node would redirect the reading.
            return
        if call.wait is not None and call.wait.reads_from_end():
            streams = call.wait.streams()
            requests = [pack_command(("XREVRANGE", key, "+", "-", "COUNT", 1)) for key, last in streams if last == b"$"]
            link.submit(Exchange(b"".join(requests), len(requests), partial(_take_last_ids, bookmarks, call, streams)))


def _take_last_ids(bookmarks: Bookmarks, call: Call, streams: list[tuple[bytes, bytes]], exchange: Exchange) -> None:
    if bookmarks.process or len(exchange.replies) < exchange.count:
        return
    replies, ids = iter(exchange.replies), []
    for _, last in streams:
        match next(replies) if last == b"$" else None:
            case []:
                ids.append(b"0-0")
            case [[bytes(entry_id), _]]:
                ids.append(entry_id)
            case _:
                ids.append(last)
    call.fix_ids(b" ".join(ids))


def ask_for_messages(machine: Machine, link: Link) -> Bookmarks:
    """Ask on a new link. The caller passes the link's pushes to the result. A cluster has no such bookmarks."""
    return Bookmarks() if machine.clustered else _ask(machine, link, _FOR_MESSAGES)


def ask_for_busy_notices(machine: Machine, link: Link, call: Call) -> None:
    """Ask to be told if the call keeps the node busy (rule B8). Other servers refuse, which does no harm.

    A fixed address has no other node to protect, and may be a proxy that hangs up at unknown commands.
    """
    if machine.knows_replicas and call.may_run_long:
        link.expect_busy_notices(True)
        link.submit(Exchange(_FOR_LONG_WORK, 1, partial(_check_busy_notices, link)))


def _check_busy_notices(link: Link, exchange: Exchange) -> None:
    if any(isinstance(reply, ErrorReply) and reply.code in RETRY_CODES for reply in exchange.replies):
        link.expect_busy_notices(False)


def _ask(machine: Machine, link: Link, request: bytes) -> Bookmarks:
    bookmarks = Bookmarks()
    bookmarks.asked_at = machine.host.now()
    if machine.nodes.at(link.address).bookmarks.are_refused:
        bookmarks.refusal = ErrorReply("ERR the server closes the connection at RECEIPTS")
    else:
        link.submit(Exchange(request, 1, partial(_answered, machine, link, bookmarks)))
    return bookmarks


def _answered(machine: Machine, link: Link, bookmarks: Bookmarks, exchange: Exchange) -> None:
    offer = machine.nodes.at(link.address).bookmarks
    match exchange.replies:
        case []:
            offer.note_no_answer(link, exchange, machine.knows_replicas)
            return
        case [[bytes(process), bytes(mode)]]:
            bookmarks.process, bookmarks.is_synchronous, offer.was_accepted = process, mode == b"sync", True
        case [ErrorReply() as refusal]:
            bookmarks.refusal = refusal
        case _:
            bookmarks.refusal = ErrorReply("ERR the server does not understand RECEIPTS")
    offer.hang_ups = 0
