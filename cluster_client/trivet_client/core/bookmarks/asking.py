"""Lets a link ask for bookmarks, and notes the answer."""

from functools import partial
from typing import Final

from trivet_client.arguments import pack_command
from trivet_client.core.bookmarks.latest import Bookmarks
from trivet_client.core.calls import RETRY_CODES
from trivet_client.core.link import Exchange, Link
from trivet_client.core.machine import Machine
from trivet_client.options import Options
from trivet_wire.reply_reader import ErrorReply

# Without a session, only a refusal tells that a write has not run. A closed connection would leave that in doubt.
_FOR_COMMANDS: Final = pack_command(("RECEIPTS", "BOOKMARKS", "UNORDERED"))
_FOR_MESSAGES: Final = pack_command(("RECEIPTS", "BOOKMARKS"))
# The answer has the replication mode, which an operator can change while the link is in the pool.
_ANSWER_VALID_S: Final = 1.0


def ask_for_watch(machine: Machine, link: Link, options: Options) -> Bookmarks | None:
    """As ask_for_commands(), for a link that begins a watch. It asks again if the answer is old."""
    former = link.bookmarks
    if former is not None and former.process and machine.host.now() - former.asked_at >= _ANSWER_VALID_S:
        link.bookmarks = None
    return ask_for_commands(machine, link, options)


def ask_for_commands(machine: Machine, link: Link, options: Options) -> Bookmarks | None:
    """Ask before the caller's next request, unless the link has asked. Return None if the call is not to continue."""
    if options.retry_lost == "never" or not options.retry_timeout_s:
        return None
    bookmarks = link.bookmarks
    if bookmarks is None or (bookmarks.refusal is not None and bookmarks.refusal.code in RETRY_CODES):
        bookmarks = link.bookmarks = _ask(machine, link, _FOR_COMMANDS)
        link.intercept = bookmarks.take
    return bookmarks


def ask_for_messages(machine: Machine, link: Link) -> Bookmarks:
    """Ask on a new link. The caller passes the link's pushes to the result. A cluster has no such bookmarks."""
    return Bookmarks() if machine.clustered else _ask(machine, link, _FOR_MESSAGES)


def _ask(machine: Machine, link: Link, request: bytes) -> Bookmarks:
    bookmarks = Bookmarks()
    bookmarks.asked_at = machine.host.now()
    if machine.nodes.bookmarks_at(link.address).are_refused:
        bookmarks.refusal = ErrorReply("ERR the server closes the connection at RECEIPTS")
    else:
        link.submit(Exchange(request, 1, partial(_answered, machine, link, bookmarks)))
    return bookmarks


def _answered(machine: Machine, link: Link, bookmarks: Bookmarks, exchange: Exchange) -> None:
    offer = machine.nodes.bookmarks_at(link.address)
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
