"""The engine: parse a request, look up its command, admit it, run it.

    feed()               add the bytes that a client has sent, and run every complete request:
      resume()             parse the next request, and look up its command
      _execute()           check the command's arity; run it at once if nothing else must be checked
      _execute_checked()   otherwise refuse it, postpone it, queue it for EXEC, or run it
      _execute_numbered()  for a client with a session: the same, and keep the reply as a receipt
    tick()               do what is due as time passes

The engine does no I/O and reads no clock. Replies are appended to `client.reply`. A command can also write to other
clients, or close them: the shell finds these in `server.pending`.
"""

from collections import deque
from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.client import (
    BLOCKED,
    CLOSE_AFTER_REPLY,
    CLOSE_NOW,
    CLOSING,
    CLUSTER_ASKING,
    IN_TRANSACTION,
    PRIMARY,
    REPLY_SKIP_NEXT,
    RESTRICTED,
    SILENT,
    SPECIAL,
    TRANSACTION_BROKEN,
    UNFINISHED,
    Client,
)
from trivet_node.command import BLOCKING, DENYOOM, WRITE, Command, add_to_table, look_up
from trivet_node.commands.connections.receipts import ACKNOWLEDGE
from trivet_node.commands.connections.transactions import discard_transaction
from trivet_node.commands.search.refused import REFUSED_COMMANDS
from trivet_node.commands.table import COMMANDS
from trivet_node.keyspace.keyspace import EXPIRE_HIDES, EXPIRE_WAITS
from trivet_node.keyspace.prefetch import PREFETCHED_KEYS_MAX, Prefetcher, is_worth_prefetching
from trivet_node.receipts.numbering import Numbering
from trivet_node.receipts.references import LARGE_BYTES
from trivet_node.replication.primary_link import PrimaryLinkState
from trivet_node.replication.writes import is_write
from trivet_node.server import cron
from trivet_node.server.checks import end_frozen_view
from trivet_node.server.config import apply_at_start, rename_commands
from trivet_node.server.connections import busy, pause
from trivet_node.server.connections.acl import define_users
from trivet_node.server.connections.admission import is_dataless, note_refusal, refusal, shows_missing_key
from trivet_node.server.execution import large_replies, numbered, receipts, tracking
from trivet_node.server.execution.blocking import serve_ready_keys
from trivet_node.server.execution.execute import abandon_command, call, call_observed, propagate_expired
from trivet_node.server.memory.eviction import free_memory
from trivet_node.server.monitoring.client_lines import describe
from trivet_node.server.monitoring.metrics import count_queued_command
from trivet_node.server.persistence import aof
from trivet_node.server.persistence.snapshots import replace_snapshot
from trivet_node.server.propagation import feed_stream
from trivet_node.server.replication import divergence
from trivet_node.server.replication.replica import send_acknowledgement
from trivet_node.server.replication.wait import unblock_satisfied_waits
from trivet_node.server.search.redis_changes import commands_of_redis
from trivet_node.server.shutdown_state import FINISHED
from trivet_node.server.state import (
    CHECK_CLUSTER,
    CHECK_GOOD_REPLICAS,
    CHECK_MEMORY,
    CHECK_PAUSED,
    CHECK_SLOTS_HELD,
    CHECK_SUSPENDED,
    Server,
)
from trivet_node.server.synchronous import timing
from trivet_node.server.synchronous.machine.held_replies import HeldReplies
from trivet_node.server.synchronous.output_commit import let_pass, note_read
from trivet_node.values.progress import PROGRESS
from trivet_wire import errors
from trivet_wire.http_requests import HTTP_WARNING, HTTP_WORDS
from trivet_wire.requests import SCRIPT_KEY_INDEX, ProtocolError
from trivet_wire.slots import common_slot

# The commands that MULTI does not queue. (Redis: processCommand.)
_NOT_QUEUED: Final = frozenset(["exec", "discard", "multi", "watch", "quit", "reset"])
# After this time, the next requests of a client wait until other clients had their turn.
_TURN_US: Final = 2_000
_PREFETCHED_REQUESTS: Final = 16
# For two or three requests or keys, prefetching is slower.
_PREFETCHED_MIN_BYTES: Final = 100
_PREFETCHED_KEYS_MIN: Final = 4
# Admission finds the slot of a longer request, because it reports its progress meanwhile.
_QUICKLY_CHECKED_ARGUMENTS: Final = 1000
# To free more arguments than this takes long.
_ARGUMENTS_FREED_AT_ONCE: Final = 10_000


@final
class Engine:
    """Executes requests on one Server."""

    def __init__(self, server: Server) -> None:
        self.server: Server = server
        self._table: dict[bytes, Command] = server.command_table
        apply_at_start(server)
        for command in COMMANDS:
            add_to_table(self._table, command.name.encode(), command.copy())
        server.list_commands()
        define_users(server)
        server.describe_client = lambda client: describe(server, client, [])
        server.propagated_commands = {**commands_of_redis(), **self._table}
        if server.config.renamed_commands:
            rename_commands(server)
        # The command of the last request. The next one often has the same name, and comparing is faster than a lookup.
        self._recent_name, self._recent_command = next(iter(self._table.items()))
        # The clients whose turn has ended before their requests.
        self.unfinished: deque[Client] = deque()
        self._prefetcher: Prefetcher = Prefetcher()
        self._held_replies: HeldReplies = server.held_replies

    def feed(self, client: Client, data: bytes) -> None:
        """Add bytes that a client has sent, and run every request that they complete."""
        client.last_active_ms = self.server.monotonic_ms
        if not client.is_active:
            self.server.memory.clients.activate(client)
        unpacked: i64 = len(self.server.keyspace.unpacked)
        if client.flags & PRIMARY != 0:
            link = self.server.replication.primary_link
            if link is not None and link.early and link.client is client:
                data = link.take_early() + data
            client.parser.feed(data)
            self._apply_stream(client, data)
        elif client.flags & BLOCKED != 0 or client.parser.is_holding():
            client.parser.hold(data)
            self.resume(client)
        elif client.flags & CLOSING == 0:
            client.parser.feed(data)
            self.resume(client)
        self._serve_released()
        # Long work lets sentinels send PINGs. These must leave the table as it is.
        if len(self.server.keyspace.unpacked) != unpacked:
            self._pack_collections()

    def _pack_collections(self) -> None:
        if self.server.call_depth == 0:
            self.server.keyspace.pack_collections()

    def continue_turns(self) -> list[Client]:
        """Give the unfinished clients another turn, and return them."""
        continued: list[Client] = []
        remaining = len(self.unfinished)
        # A long-running script of one client gives the others their turns meanwhile.
        while remaining > 0 and self.unfinished:
            remaining -= 1
            client = self.unfinished.popleft()
            client.flags &= ~UNFINISHED
            continued.append(client)
            self.resume(client)
            self._serve_released()
            self._pack_collections()
            PROGRESS.step()
        return continued

    def _serve_released(self) -> None:
        """Serve the clients that the last requests have unblocked."""
        if self.server.blocking.released:
            self.resume_released()
        if self.server.snapshots.must_be_replaced:
            replace_snapshot(self.server)

    def resume(self, client: Client) -> None:
        """Run the requests that a client has sent.

        Stop if one is incomplete, if the client is blocked or closed, or at the end of its turn.
        """
        parser = client.parser
        stopwatch = self.server.stopwatch
        stopwatch.start()
        # Without a clock, a turn has no end.
        end_us: i64 = stopwatch.started_us + _TURN_US
        # More than 0 if a long-running script lets other clients run commands.
        depth = self.server.call_depth
        # Counts the requests until the keys of the next ones are prefetched.
        until_prefetch: i64 = 1 if is_worth_prefetching(client.database.table) else 0
        client.has_turn = True
        try:
            while client.flags & (BLOCKED | CLOSING) == 0:
                arguments = parser.next()
                if arguments is not None:
                    until_prefetch -= 1
                    if until_prefetch == 0 and parser.buffered() >= _PREFETCHED_MIN_BYTES:
                        self._prefetch(client, arguments)
                        until_prefetch = _PREFETCHED_REQUESTS
                    command = self._recent_command if arguments[0] == self._recent_name else self._look_up(arguments)
                    if self._held_replies.is_active and command is not None and command.reads_named_keys:
                        begin: i64 = len(client.reply)
                        self._dispatch(client, command, arguments)
                        note_read(self.server, client, command, arguments, begin)
                    else:
                        self._dispatch(client, command, arguments)
                    if stopwatch.started_us > end_us:
                        self._end_turn(client, arguments)
                        break
                elif not parser.feed_held():
                    break
        except ProtocolError as error:
            self._refuse_bytes(client, error)
        except Exception:
            self._handle_exception(client, depth)
        client.has_turn = False
        if client.numbering is not None:
            numbered.end_turn(self.server, client, client.numbering)

    def _dispatch(self, client: Client, command: Command | None, arguments: list[bytes]) -> None:
        if client.numbering is None:
            self._execute(client, command, arguments)
        else:
            self._execute_numbered(client, client.numbering, command, arguments)

    def answer_while_busy(self, client: Client) -> bool:
        """Reply to what a sentinel has sent, in the middle of other work. Return whether no request is left."""
        begin: i64 = len(client.reply)
        is_done = False
        try:
            is_done = busy.answer(self.server, client)
        except ProtocolError as error:
            self._refuse_bytes(client, error)
        if self.server.held_replies.is_active and len(client.reply) != begin:
            let_pass(client, begin)
        if not is_done:
            self._await_turn(client)
        return is_done

    def _refuse_bytes(self, client: Client, error: ProtocolError) -> None:
        client.reply.error(errors.protocol(str(error)))
        self.server.stats.count_error(client.reply.last_error)
        client.flags |= CLOSE_AFTER_REPLY

    def _prefetch(self, client: Client, arguments: list[bytes]) -> None:
        """Load the keys of a request and of those that follow it."""
        keys = client.parser.peek_keys(_PREFETCHED_REQUESTS - 1)
        # Most pipelines repeat one command.
        likely = self._recent_command
        key_at = SCRIPT_KEY_INDEX if likely.is_scripting else 1
        if len(arguments) > key_at:
            keys.append(arguments[key_at])
        self._prefetcher.load(client.database.table, keys, likely.flags & DENYOOM != 0)

    def _end_turn(self, client: Client, arguments: list[bytes]) -> None:
        """Let other clients have their turn. `arguments` is the latest request."""
        self.server.update_time()
        if len(arguments) > _ARGUMENTS_FREED_AT_ONCE:
            client.parser.forget()
            self.server.keyspace.lazyfree.discard_arguments(arguments)
        self._await_turn(client)

    def _await_turn(self, client: Client) -> None:
        if client.flags & (BLOCKED | CLOSING | UNFINISHED) == 0:
            client.flags |= UNFINISHED
            self.unfinished.append(client)

    def _execute(self, client: Client, command: Command | None, arguments: list[bytes]) -> None:
        server = self.server
        if command is None:
            self._refuse_unknown(client, arguments)
            return
        count: i64 = len(arguments)
        if count != command.arity and count != -command.arity and not command.accepts(arguments):  # noqa: PLR1714
            self._refuse_command(client, command, errors.wrong_arity(command.name))
            return
        client.last_command = command
        if server.checks & CHECK_MEMORY != 0:
            free_memory(server)
        if count > _PREFETCHED_KEYS_MIN and not command.has_single_key and is_worth_prefetching(client.database.table):
            # Otherwise MGET, MSET or DEL would wait for the memory of one key after the other.
            for spec in command.key_specs:
                if spec.last == -1 and spec.is_range() and count > _PREFETCHED_KEYS_MIN * spec.step:
                    keys = arguments[spec.begin : PREFETCHED_KEYS_MAX * spec.step : spec.step]
                    self._prefetcher.load(client.database.table, keys, command.flags & DENYOOM != 0)
        checks = server.checks
        if command.is_dataless and server.held_replies.is_active:
            self._execute_checked(client, command, arguments)
        elif (client.flags & SPECIAL == 0 or _is_surely_permitted(client, command, arguments)) and (
            checks == 0 or (checks == CHECK_CLUSTER and self._is_served_here(client, command, arguments))
        ):
            call(server, client, command, arguments)
        else:
            self._execute_checked(client, command, arguments)
        # A session's write must first have its receipt.
        if (server.frozen_view is not None or server.keyspace.ready) and client.numbering is None:
            self._finish_request()

    def _execute_numbered(
        self, client: Client, numbering: Numbering, command: Command | None, arguments: list[bytes]
    ) -> None:
        server = self.server
        if command is not None and self._is_plain(client, command, arguments):
            if numbered.call_plain(server, client, numbering, command, arguments):
                self._finish_request()
        elif command is not None and command.name == ACKNOWLEDGE and command.accepts(arguments):
            command.handler(server, client, arguments)
        else:
            changes = numbered.begin_request(server, client, numbering)
            begin, queued = client.reply.position(), client.queued
            self._execute(client, command, arguments)
            if client.reply.position() - begin >= LARGE_BYTES and command is not None and server.propagation.enabled:
                large_replies.note(client, numbering, command, arguments, queued)
            numbered.end_request(server, client, numbering, changes)
            self._finish_request()

    def _is_plain(self, client: Client, command: Command, arguments: list[bytes]) -> bool:
        """Return whether a request uses one key, never blocks, and needs none of the checks of _execute_checked()."""
        if not command.has_single_key or command.flags & BLOCKING != 0:
            return False
        count: i64 = len(arguments)
        checks = self.server.checks
        return (
            (count == command.arity or command.accepts(arguments))
            and (client.flags & SPECIAL == 0 or _is_surely_permitted(client, command, arguments))
            and (checks == 0 or (checks == CHECK_CLUSTER and self._is_served_here(client, command, arguments)))
        )

    def _finish_request(self) -> None:
        server = self.server
        if server.frozen_view is not None and server.call_depth == 0:
            end_frozen_view(server)
        if server.keyspace.ready and server.call_depth == 0:
            serve_ready_keys(server)

    def _look_up(self, arguments: list[bytes]) -> Command | None:
        """Return the command or subcommand of a request, None if it is unknown."""
        name = arguments[0]
        command = self._table.get(name)
        if command is None or command.subcommands:
            return look_up(self._table, arguments)
        self._recent_name = name
        self._recent_command = command
        return command

    def _is_served_here(self, client: Client, command: Command, arguments: list[bytes]) -> bool:
        """Return whether the command surely runs on this node of the cluster. If not, admission decides."""
        if command.has_single_key:
            return self.server.served_slots[client.database.slot_of(arguments[1])] != 0
        if command.is_keyless:
            return True
        if len(arguments) > _QUICKLY_CHECKED_ARGUMENTS:
            return False
        keys = command.keys(arguments)
        slot = common_slot(keys)
        return self.server.served_slots[slot] != 0 if slot >= 0 else not keys

    def _execute_checked(self, client: Client, command: Command, arguments: list[bytes]) -> None:
        """Refuse, postpone, queue or run a command of a client in a special state, or while any check is on."""
        server = self.server
        refused = refusal(server, client, command, arguments)
        if refused is not None and not self._prepare_refusal(client, command, arguments, refused):
            return
        if (
            refused is None
            and server.checks & (CHECK_PAUSED | CHECK_SLOTS_HELD | CHECK_SUSPENDED | CHECK_GOOD_REPLICAS) != 0
            and pause.must_postpone(server, client, command, arguments)
        ):
            pause.postpone(server, client, arguments)
            return
        # This can run inside a long-running script of another client.
        outer_caller = server.caller
        server.caller = client
        begin: i64 = len(client.reply)
        passes = server.held_replies.is_active and _shows_no_data(client, command, arguments, refused)
        client.runs_dataless_request = passes and begin == client.dataless_bytes
        skip = _take_skip(client)
        is_silent = skip or client.flags & SILENT != 0
        if is_silent:
            client.reply.mute()
        if refused is not None:
            self._refuse_command(client, command, refused)
        elif client.flags & IN_TRANSACTION != 0 and command.name not in _NOT_QUEUED:
            self._queue(client, command, arguments)
        else:
            call_observed(server, client, command, arguments)
        client.reply.unmute()
        if skip:
            server.blocking.skip_reply(client)
        if passes:
            let_pass(client, begin)
        elif is_silent and server.held_replies.is_active:
            client.omit_reply()
        client.runs_dataless_request = False
        server.caller = outer_caller
        if outer_caller is None and server.tracking.deferred:
            tracking.send_deferred(server)
        if client.tracking is not None and client.flags & IN_TRANSACTION == 0:
            tracking.end_caching_choice(client, command)
        if client.flags & (CLUSTER_ASKING | IN_TRANSACTION) == CLUSTER_ASKING and command.name != "asking":
            # ASKING applies to one request or to one transaction.
            client.flags &= ~CLUSTER_ASKING

    def _prepare_refusal(self, client: Client, command: Command, arguments: list[bytes], refused: bytes) -> bool:
        """Return whether to send this error."""
        server = self.server
        if server.keyspace.expired and server.call_depth == 0:
            # ASK tells that a key has expired, so it must wait for the deletion.
            propagate_expired(server)
        if client.numbering is not None:
            note_refusal(client, client.numbering, command, arguments, refused)
        return not receipts.closes_instead(server, client, refused)

    def _queue(self, client: Client, command: Command, arguments: list[bytes]) -> None:
        """Queue a command for EXEC, but do not store it if EXEC is going to fail. (Redis: queueMultiCommand.)"""
        if client.flags & TRANSACTION_BROKEN == 0 and not client.watch.broken:
            client.queue(command, arguments)
        client.reply.simple(b"QUEUED")
        count_queued_command(self.server, client, command, arguments)

    def _refuse_command(self, client: Client, command: Command, text: bytes) -> None:
        """Reply with an error to a known command. If it is EXEC, end the transaction."""
        command.rejected_calls += 1
        if command.name == "exec":
            discard_transaction(self.server, client)
            text = errors.exec_aborted(text)
        self._refuse_request(client, text)

    def _refuse_request(self, client: Client, text: bytes) -> None:
        """Reply with an error to a request. In a transaction, EXEC will then fail."""
        if client.flags & IN_TRANSACTION != 0:
            client.flags |= TRANSACTION_BROKEN
        else:
            client.flags &= ~CLUSTER_ASKING
            if client.tracking is not None:
                client.tracking.caching_given = False
        if _take_skip(client) or client.flags & SILENT != 0:
            client.reply.mute()
        client.reply.error(text)
        client.reply.unmute()
        self.server.stats.count_error(client.reply.last_error)

    def _refuse_unknown(self, client: Client, arguments: list[bytes]) -> None:
        if arguments[0].lower() in HTTP_WORDS:
            self.server.log.warning(HTTP_WARNING)
            client.flags |= CLOSE_NOW
            return
        begin: i64 = len(client.reply)
        self._refuse_request(client, _unknown_command_error(self._table, arguments))
        if self.server.held_replies.is_active:
            let_pass(client, begin)

    def tick(self, now_ms: int) -> bool:
        """Do the work that is due at `now_ms`. Return whether work is left: then the next tick should come at once."""
        if self.server.shutdown.state == FINISHED:
            return False
        more = cron.tick(self.server, now_ms)
        self.apply_early_stream()
        self.resume_released()
        self._pack_collections()
        if self.server.snapshots.must_be_replaced:
            replace_snapshot(self.server)
        return more

    def disk_work_ended(self) -> None:
        """Do what has waited for the disk, apart from output."""
        aof.rewrite_if_due(self.server)
        unblock_satisfied_waits(self.server)
        self.resume_released()

    def apply_early_stream(self) -> None:
        """Apply what this replica has read ahead during a long command."""
        link = self.server.replication.primary_link
        if link is not None and link.early and link.client is not None:
            self.feed(link.client, b"")

    def needs_ticks(self) -> bool:
        """Return whether a client is blocked, something can expire, or the memory of clients is limited."""
        server = self.server
        if timing.needs_ticks(server):
            return True
        has_timeouts = len(server.blocking) > 0 or len(server.sessions) > 0 or len(server.bookmarks.clients) > 0
        return has_timeouts or server.keyspace.has_expiry_times() or server.config.maxmemory_clients != 0

    def resume_released(self) -> None:
        """Run the requests that clients have sent while they were blocked. These can release further clients.

        The shell calls this after an event of the cluster, which can release clients too.
        """
        blocking = self.server.blocking
        while blocking.released:
            client = blocking.released.popleft()
            self.server.mark_pending(client)
            if client.flags & PRIMARY != 0:
                self._apply_stream(client, b"")
            else:
                self.resume(client)
            PROGRESS.step()

    def _apply_stream(self, client: Client, data: bytes) -> None:
        """Run the commands that this node's primary has sent, and relay them byte for byte to this node's replicas."""
        server = self.server
        primary_link = server.replication.primary_link
        if primary_link is None or primary_link.client is not client:
            return
        primary_link.receive(data)
        server.keyspace.expire_mode = EXPIRE_WAITS
        server.stopwatch.start()
        try:
            while client.flags & (BLOCKED | CLOSING) == 0:
                arguments = client.parser.next()
                if arguments is None:
                    break
                errors_before = client.reply.errors
                primary_link.has_write = primary_link.has_write or is_write(client.database, arguments)
                self._apply(client, arguments)
                if client.reply.errors != errors_before:
                    self._relay_stream(primary_link)
                    divergence.command_failed(server, client, arguments, client.reply.errors - errors_before)
                    if server.replication.divergence:
                        break
                if client.flags & IN_TRANSACTION == 0:
                    primary_link.set_applied(client.parser.consumed())
                PROGRESS.step()
        except ProtocolError as error:
            server.log.warning(f"Protocol error from master: {error}")
            divergence.stream_failed(server, f"protocol error ({error})")
            client.flags |= CLOSE_NOW
        except Exception:
            self._handle_exception(client, 0)
            divergence.stream_failed(server, f"'{_last_command_name(client)}' failed with an internal error")
            client.flags |= CLOSE_NOW
        server.keyspace.expire_mode = EXPIRE_HIDES
        self._relay_stream(primary_link)
        primary_link.has_write = primary_link.has_write and client.flags & IN_TRANSACTION != 0
        if primary_link.acknowledgement_due:
            # REPLCONF GETACK is part of the stream: acknowledge it, too.
            primary_link.acknowledgement_due = False
            send_acknowledgement(server, primary_link)

    def _apply(self, client: Client, arguments: list[bytes]) -> None:
        """Run a command of the primary, or queue it. Its writes need no admission."""
        command = self._recent_command if arguments[0] == self._recent_name else self._look_up(arguments)
        if command is None:
            command = look_up(self.server.propagated_commands, arguments)
        is_queued = client.flags & IN_TRANSACTION != 0
        if is_queued and command is not None and command.flags & WRITE != 0 and command.accepts(arguments):
            client.queue(command, arguments)
        else:
            self._execute(client, command, arguments)

    def _relay_stream(self, primary_link: PrimaryLinkState) -> None:
        """Send the part of the stream that was applied to this node's replicas."""
        if primary_link.unforwarded_bytes():
            feed_stream(self.server, primary_link.take_applied(), primary_link.has_write)

    def _handle_exception(self, client: Client, depth: i64) -> None:
        """Log an exception of a command handler, reply with an error, and close the client.

        `depth` is Server.call_depth from before the command. See abandon_command() for the effects of the command.
        """
        server = self.server
        server.log.exception(f"Command '{_last_command_name(client)}' failed; closing its client")
        if client.numbering is not None and depth == 0:
            client.reply.unmute()
            receipts.add_unknown_outcome(server, client, client.numbering)
        abandon_command(server, depth)
        if depth == 0:
            server.caller = None
            server.tracking.deferred.clear()
            server.pubsub.deferred.clear()
        client.reply.unmute()
        client.reply.error(b"ERR internal error, see the log of the server")
        client.flags |= CLOSE_AFTER_REPLY


def _shows_no_data(client: Client, command: Command, arguments: list[bytes], refused: bytes | None) -> bool:
    """Return whether the reply to a request need not wait until earlier writes are stored."""
    if refused is not None:
        return not shows_missing_key(refused)
    is_queued = client.flags & IN_TRANSACTION != 0 and command.name not in _NOT_QUEUED
    return is_queued or is_dataless(client, command, arguments)


def _is_surely_permitted(client: Client, command: Command, arguments: list[bytes]) -> bool:
    """Return whether a client is only special because its user has few rights, and surely may run this request."""
    if client.flags & SPECIAL != RESTRICTED or client.permissions is None:
        return False
    return client.permissions.allow(command, arguments)


def _unknown_command_error(table: dict[bytes, Command], arguments: list[bytes]) -> bytes:
    """Return the error for a command or subcommand that does not exist."""
    container = table.get(arguments[0].lower())
    if container is not None:
        return errors.unknown_subcommand(arguments[0].decode(errors="replace"), arguments[1])
    if arguments[0].upper() in REFUSED_COMMANDS:
        return b"ERR Trivet does not support " + arguments[0].upper()
    return errors.unknown_command(arguments)


def _take_skip(client: Client) -> bool:
    """Return whether CLIENT REPLY SKIP applies to the present request, and clear it: it applies to one only."""
    if client.flags & REPLY_SKIP_NEXT == 0:
        return False
    client.flags &= ~REPLY_SKIP_NEXT
    return True


def _last_command_name(client: Client) -> str:
    return client.last_command.name if client.last_command is not None else "?"
