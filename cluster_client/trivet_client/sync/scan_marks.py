# Generated from trivet_client/scan_marks.py by generate.py. Do not edit.
"""Keeps the cursors valid that a caller gets from SCAN, SSCAN, HSCAN and ZSCAN.

A cursor is valid only in the process that made it. After a failover or the move of a slot, another process would accept
it, and skip elements. So the caller's cursor carries a mark of that process in its lowest bits. If another process
answers, the reply is an empty page with a cursor that starts the scan again.
"""

import zlib
from typing import Final

from trivet_client.arguments import Argument, encode_argument
from trivet_client.core.calls import Call
from trivet_client.sync.dispatcher import Dispatcher
from trivet_wire.reply_parsing import info_fields
from trivet_wire.reply_reader import Reply

_MARKS: Final = 1 << 24


def without_mark(cursor: Argument) -> bytes:
    """Return the cursor for the server, which also refuses one that is no number."""
    text = encode_argument(cursor)
    return b"%d" % (int(text) // _MARKS) if text.isdigit() else text


def with_mark(dispatcher: Dispatcher, given: Argument, reply: Reply, call: Call) -> Reply:
    """Return the caller's reply to a step from the cursor `given`. `call` has brought the server's `reply`."""
    if type(reply) is not list:
        return reply
    next_cursor, page = int(reply[0]), reply[1]
    text = encode_argument(given)
    cursor, given_mark = divmod(int(text), _MARKS) if text.isdigit() else (0, 0)
    if not cursor and not next_cursor:
        return reply
    mark = _mark_of(dispatcher, call)
    if cursor and mark != given_mark:
        return [b"%d" % mark, []]
    return [b"%d" % (next_cursor * _MARKS + mark if next_cursor else 0), page]


def _mark_of(dispatcher: Dispatcher, call: Call) -> int:
    """Return a number above 0 for the process that has answered, or for its address if the server refuses INFO."""
    link, mark = dispatcher.latest_mark
    if call.link is not link:
        process = run_id_behind(dispatcher, call) or str(call.sent_to)
        mark = zlib.crc32(process.encode()) % (_MARKS - 1) + 1
        dispatcher.latest_mark = call.link, mark
    return mark


def run_id_behind(dispatcher: Dispatcher, call: Call) -> str | None:
    """Return the ID of the process that has answered the call, or None if it cannot be found out."""
    info = dispatcher.calls.call(("INFO", "server"))
    info.node, info.primary_only = call.sent_to, True
    dispatcher.run([info])
    has_answered = info.link is call.link and isinstance(info.outcome, bytes)
    return info_fields(info.outcome).get("run_id") if has_answered else None
