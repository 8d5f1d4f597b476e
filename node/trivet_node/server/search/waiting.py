"""A command that needs a complete index waits for it, so that no query returns a part of its result.

The client is blocked while the ticks build the index. Then its command is admitted and run again, because the node's
role, the user's rights or the index may have changed meanwhile. A transaction or a script cannot wait: its command
finishes the build itself. Both end with an error at their time limit.

A long query waits in the same way between its turns: each tick runs its command again, which continues the work. Only
the oldest long queries get turns. If all did, all would hold their rows in memory, and end as late as the last one.
"""

from typing import TYPE_CHECKING, Final, final

from mypy_extensions import i64

from trivet_node.clients.blocking import FOREVER, Wait
from trivet_node.clients.client import CLOSE_AFTER_REPLY, Client
from trivet_node.command import WRITE, Command, CommandError
from trivet_node.server.checks import end_frozen_view
from trivet_node.server.connections import pause
from trivet_node.server.connections.admission import refusal
from trivet_node.server.execution import receipts, tracking
from trivet_node.server.execution.blocking import may_block
from trivet_node.server.execution.execute import finish_command
from trivet_node.server.monitoring.latency import add_time, record_unblocked
from trivet_node.server.search import sharing, upkeep
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_node.values.progress import PROGRESS

if TYPE_CHECKING:
    from trivet_node.search.turns import Turns
    from trivet_node.server.search.live import LiveIndex

TIMED_OUT: Final = b"Timeout limit was reached"
# With only one, a query of minutes would hold up all other long ones.
LONG_QUERIES_AT_ONCE: Final = 2


@final
class IndexWait(Wait):
    """A client that waits for the index `name`."""

    def __init__(self, server: Server, client: Client, timeout_at_ms: int, name: bytes) -> None:
        super().__init__(client, timeout_at_ms)
        self.server: Server = server
        self.name: bytes = name
        # Whether the command, run again, has found that it must still wait.
        self.continues: bool = False
        # The unfinished work of a long query, and whether it waits for nothing but its next turn.
        self.turns: Turns | None = None
        self.is_between_turns: bool = False

    def time_out(self) -> None:
        error = TIMED_OUT if self.is_between_turns else _still_building(self.server, self.name)
        self.client.reply.error(error)
        self.server.stats.count_error(error)


def is_ready(server: Server, client: Client, live: "LiveIndex", arguments: list[bytes], timeout_ms: int) -> bool:
    """Bring an index up to date for the running command. A `timeout_ms` of 0 means no limit. Raises CommandError.

    If the result is False, the client is blocked, and the handler must return without a reply. It runs again later.
    """
    if upkeep.catch_up(server, live):
        return True
    if may_block(server):
        wait = _block(server, client, live.entry.name, arguments)
        if timeout_ms != 0 and wait.timeout_at_ms == FOREVER:
            server.blocking.set_timeout(wait, server.monotonic_ms + timeout_ms)
        return False
    clock = server.stopwatch.clock
    begin_ms = clock.monotonic_ms()
    while not upkeep.catch_up(server, live):
        if 0 < timeout_ms <= clock.monotonic_ms() - begin_ms:
            raise CommandError(_still_building(server, live.entry.name))
        PROGRESS.report()
    return True


def turns_of(server: Server, client: Client) -> "Turns | None":
    """Return the work that the client's command has begun in an earlier turn."""
    wait = server.blocking.wait_of(client.id)
    return wait.turns if isinstance(wait, IndexWait) else None


def wait_for_turn(server: Server, client: Client, name: bytes, arguments: list[bytes], turns: "Turns") -> None:
    """Block the client without a timeout. A later tick runs its handler again."""
    wait = _block(server, client, name, arguments)
    wait.turns, wait.is_between_turns = turns, True
    server.blocking.set_timeout(wait, FOREVER)


def _block(server: Server, client: Client, name: bytes, arguments: list[bytes]) -> IndexWait:
    """Let the client wait. If it has waited before for the same command, its place and its timeout stay."""
    wait = server.blocking.wait_of(client.id)
    if isinstance(wait, IndexWait):
        wait.name, wait.continues, wait.is_between_turns = name, True, False
        return wait
    new_wait = IndexWait(server, client, FOREVER, name)
    new_wait.arguments = arguments
    server.blocking.block(new_wait)
    server.search.has_waits = True
    return new_wait


def tick(server: Server) -> bool:
    """Work on the indexes, and serve the clients that wait for them. Return whether more work is left."""
    sharing.repeat_if_due(server)
    has_more = upkeep.work(server)
    server.search.expire_cursors(server.keyspace.now_ms)
    if server.search.has_waits and server.checks & CHECK_LOADING == 0:
        waits = [wait for wait in server.blocking.keyless_waits() if isinstance(wait, IndexWait)]
        server.search.has_waits = len(waits) != 0
        long_count = 0
        for wait in waits:
            is_long = wait.is_between_turns and wait.turns is not None and wait.turns.is_long
            if is_long and long_count == LONG_QUERIES_AT_ONCE:
                continue
            if server.blocking.wait_of(wait.client.id) is wait and _is_due(server, wait) and _try_again(server, wait):
                has_more = True
                long_count += int(is_long)
    return has_more


def _is_due(server: Server, wait: IndexWait) -> bool:
    indexes = server.search.indexes
    live = None if indexes is None else indexes.live.get(wait.name)
    return live is None or wait.is_between_turns or upkeep.is_complete(server, live)


def _try_again(server: Server, wait: IndexWait) -> bool:
    """Run the command unless a pause forbids that. Return whether it has worked on the index, and must still wait."""
    client = wait.client
    command = client.last_command
    assert command is not None, "a blocked client has run a command"
    refused = refusal(server, client, command, wait.arguments)
    if refused is None and pause.must_postpone(server, client, command, wait.arguments):
        return False
    if refused is not None and receipts.closes_instead(server, client, refused):
        return False
    size: i64 = len(client.reply)
    errors, dirty = client.reply.errors, server.keyspace.dirty
    stopwatch = server.stopwatch
    stopwatch.start()
    begin_us = stopwatch.started_us
    wait.continues = False
    _run(server, wait, command, refused)
    successor = server.blocking.wait_of(client.id)
    if successor is wait and not wait.continues:
        if client.reply.errors != errors:
            server.stats.count_error(client.reply.last_error)
        record_unblocked(server, wait, stopwatch.finish(begin_us), client.reply.errors != errors)
        server.blocking.release(wait, size)
        if client.numbering is not None and command.flags & WRITE != 0 and server.keyspace.dirty != dirty:
            client.numbering.written = client.numbering.number
    elif successor is not None:
        successor.skips_reply, successor.arguments = wait.skips_reply, wait.arguments
    if wait.continues and wait.is_between_turns:
        _count_turn(server, wait, command, stopwatch.finish(begin_us))
    _end_request(server, client)
    return wait.continues


def _count_turn(server: Server, wait: IndexWait, command: Command, duration_us: i64) -> None:
    wait.duration_us += duration_us
    add_time(server, command, duration_us)


def _run(server: Server, wait: IndexWait, command: Command, refused: bytes | None) -> None:
    client = wait.client
    size: i64 = len(client.reply)
    server.caller = client
    server.call_depth += 1
    try:
        if refused is not None:
            raise CommandError(refused)
        command.handler(server, client, wait.arguments)
    except CommandError as error:
        client.reply.error(error.text)
    except Exception:
        server.log.exception(f"Command '{command.name}' failed; closing its client")
        client.reply.truncate(size)
        client.reply.error(b"ERR internal error, see the log of the server")
        server.close_client(client, CLOSE_AFTER_REPLY)
    finish_command(server, client, client.database.index, b"", None)
    server.call_depth -= 1
    server.caller = None


def _end_request(server: Server, client: Client) -> None:
    if client.numbering is not None:
        receipts.store(server, client, client.numbering)
    if server.tracking.deferred:
        tracking.send_deferred(server)
    if server.frozen_view is not None:
        end_frozen_view(server)


def _still_building(server: Server, name: bytes) -> bytes:
    indexes = server.search.indexes
    live = None if indexes is None else indexes.live.get(name)
    percent = 0 if live is None else int(100 * live.built_share())
    return b"Timeout limit was reached: the index is not up to date yet (%d%% built). Try again" % percent
