"""What a node tells sentinels in the middle of long work, so that they do not regard it as down.

failover/patience.py says for how long it does so.

Replies keep the order of their requests. So whatever a sentinel sends before its PING needs a reply, too:

    answered    the handshake of a new connection, PING, and the questions about the cluster. They touch no data
    refused     with BUSY: the other requests that a sentinel repeats after an error
    waiting     orders, which change the node's role, and all requests of other clients

Users, passwords and errors such as LOADING apply as at any other time.
"""

from typing import Final

from trivet_node.clients.client import RESTRICTED, SENTINEL, SPECIAL, UNAUTHENTICATED, Client
from trivet_node.command import BLOCKING, WRITE, Command, CommandError, look_up
from trivet_node.server.connections.admission import refusal
from trivet_node.server.state import Server
from trivet_wire.pushes import BUSY_PONG_PREFIX

_ANSWERED: Final = frozenset(["ping", "cluster|info", "cluster|shards", "cluster|shard-ids"])
_REFUSED: Final = frozenset(["info", "publish", "replconf", "failover", "script|kill"])
# These wait with the orders: one guards the promotion that follows it, and the other is sent only once.
_PARTS_OF_ORDERS: Final = frozenset([("replconf", b"order"), ("failover", b"abort")])
_BUSY: Final = b"BUSY a command has been running for long"
_LOGGED_IN: Final = b"+OK\r\n"
# A sentinel has at most 100 short requests without a reply.
_BUFFERED_MAX_BYTES: Final = 64 * 1024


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
