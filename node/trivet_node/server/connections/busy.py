"""What a node tells other servers in the middle of long work, and for how long.

A failover would not help against a command of a few seconds: its client would repeat it on the successor. So a busy
node answers sentinels and the cluster bus. But it serves no client meanwhile, so this patience has two ends:

- After `busy-failover-timeout`, a primary falls silent, and is replaced like one that hangs.
- An operator's order does not wait for the work. PONG tells the sentinels that the node is busy, so SENTINEL FAILOVER
  promotes a replica without it. For CLUSTER FAILOVER, see cluster/manual_failover.py.

Replies keep the order of their requests. So whatever a sentinel sends before its PING needs a reply, too:

    answered    the handshake of a new connection, PING, and the questions about the cluster. They touch no data
    refused     with BUSY: the other requests that a sentinel repeats after an error
    waiting     orders, which change the node's role, and all requests of other clients

Users, passwords and errors such as LOADING apply as at any other time.
"""

from collections import Counter
from typing import Final

from trivet_node.clients.busy import BusyPeriod
from trivet_node.clients.client import RESTRICTED, SENTINEL, SPECIAL, UNAUTHENTICATED, Client
from trivet_node.command import BLOCKING, WRITE, Command, CommandError, look_up
from trivet_node.server import cluster
from trivet_node.server.connections.admission import refusal
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_wire.pushes import BUSY_PONG_PREFIX
from trivet_wire.quoting import quoted

_ANSWERED: Final = frozenset(["ping", "cluster|info", "cluster|shards", "cluster|shard-ids"])
_REFUSED: Final = frozenset(["info", "publish", "replconf", "failover", "script|kill"])
# These wait with the orders: one guards the promotion that follows it, and the other is sent only once.
_PARTS_OF_ORDERS: Final = frozenset([("replconf", b"order"), ("failover", b"abort")])
_BUSY: Final = b"BUSY a command has been running for long"
_LOGGED_IN: Final = b"+OK\r\n"
# A sentinel has at most 100 short requests without a reply.
_BUFFERED_MAX_BYTES: Final = 64 * 1024
_LOGGED_AFTER_MS: Final = 2000
# The log names the most frequent command of a transaction by a sample of about this size.
_SAMPLED_COMMANDS: Final = 1000


def continue_period(server: Server) -> None:
    """Note that work goes on, and do what is due after its duration. Loading has its own rules."""
    if server.checks & CHECK_LOADING != 0:
        return
    now_ms = server.stopwatch.clock.monotonic_ms()
    if server.busy is None:
        server.busy = BusyPeriod(now_ms)
    period = server.busy
    period.duration_ms = now_ms - period.began_ms
    if period.is_silent or not period.is_long():
        return
    if 0 < server.config.busy_failover_timeout <= period.duration_ms and _may_be_replaced(server):
        period.is_silent = period.is_logged = True
        server.log.warning(
            f"Busy for {period.duration_ms} ms with {_describe_work(server)}. That exceeds busy-failover-timeout: "
            "this primary stops answering sentinels and other nodes, so that a replica can replace it."
        )
        cluster.begin_silence(server, now_ms)
        return
    if period.duration_ms >= _LOGGED_AFTER_MS and not period.is_logged:
        period.is_logged = True
        server.log.warning(f"Busy for {period.duration_ms} ms with {_describe_work(server)}. Other clients wait.")
    cluster.hand_over_while_busy(server)


def end_period(server: Server, period: BusyPeriod) -> None:
    server.busy = None
    if period.is_logged:
        server.log.notice(f"No longer busy, after {server.stopwatch.clock.monotonic_ms() - period.began_ms} ms.")


def _may_be_replaced(server: Server) -> bool:
    """In a cluster, the silence of a primary without a replica could only take the other shards down, too."""
    if server.cluster is None:
        return server.role.is_primary
    state = server.cluster.state
    return state.myself.is_voter() and any(not each.is_failing() for each in state.replicas_of(state.myself))


def _describe_work(server: Server) -> str:
    """Name the running command and its client. Arguments are left out, because they may be secret."""
    for client in server.clients.values():
        if client.has_turn and client.last_command is not None:
            work = f"'{client.last_command.name}'"
            if client.queued:
                sample = client.queued[:: 1 + len(client.queued) // _SAMPLED_COMMANDS]
                name = Counter([each.command.name for each in sample]).most_common(1)[0][0]
                work += f" ({len(client.queued)} commands, most often '{name}')"
            names = f"name={quoted(client.name).decode()} user={quoted(client.user_name()).decode()}"
            return f"{work} of the client id={client.id} addr={client.address} {names}"
    return "many commands or its own upkeep" if server.role.is_primary else "the stream of its primary"


def is_ping_link(name: bytes) -> bool:
    """Return whether the sentinels of Trivet and of Redis give this name to the connection for their PINGs."""
    return name.startswith(b"sentinel-") and name.endswith(b"-cmd")


def may_be_answered(client: Client) -> bool:
    """Return whether a client is between two requests, and is a sentinel or has not shown yet what it is."""
    last = client.last_command
    if last is not None and last.name != "auth" and (not is_ping_link(client.name) or last.flags & (WRITE | BLOCKING)):
        return False
    return (
        not client.has_turn
        and client.flags & SPECIAL & ~(UNAUTHENTICATED | RESTRICTED) == 0
        and client.numbering is None
        and client.parser.buffered() <= _BUFFERED_MAX_BYTES
        and (is_ping_link(client.name) or len(client.reply) <= len(_LOGGED_IN))
    )


def answer(server: Server, client: Client) -> bool:
    """Reply to the requests in the client's parser. Return False if one must wait. Raises ProtocolError."""
    while True:
        arguments = client.parser.next()
        if arguments is None:
            if not client.parser.feed_held():
                return True
            continue
        command = look_up(server.command_table, arguments)
        if command is None or not command.accepts(arguments) or _must_wait(server, client, command, arguments):
            client.parser.unread()
            return False
        _reply(server, client, command, arguments)


def _must_wait(server: Server, client: Client, command: Command, arguments: list[bytes]) -> bool:
    name = command.name
    if name == "auth" or (name == "client|setname" and is_ping_link(arguments[2])):
        return False
    if not is_ping_link(client.name) or (len(arguments) > 1 and (name, arguments[1].lower()) in _PARTS_OF_ORDERS):
        return True
    if name == "failover" and server.busy is not None and not server.busy.is_long():
        # Under heavy load, each attempt could meet another burst, and the sentinel would give up on the handover.
        return True
    return name not in _ANSWERED and name not in _REFUSED


def _reply(server: Server, client: Client, command: Command, arguments: list[bytes]) -> None:
    """Call the handler directly: the measurements and the collected effects belong to the command that runs."""
    client.last_command = command
    error = refusal(server, client, command, arguments)
    if error is None and command.name in _REFUSED:
        error = _BUSY
        if command.name == "replconf" and len(arguments) > 1 and arguments[1].lower() == b"record":
            # Until the sentinel repeats this, its replies would wait for members that are busy with the same work.
            client.flags |= SENTINEL
    if error is not None:
        client.reply.error(error)
        return
    if command.name == "ping" and len(arguments) == 1 and server.busy is not None and server.busy.is_long():
        client.reply.simple(BUSY_PONG_PREFIX + b"%d" % server.busy.duration_ms)
        return
    try:
        command.handler(server, client, arguments)
    except CommandError as failure:
        client.reply.error(failure.text)
