"""CLIENT: the connections of a sentinel. (Redis: networking.c.)"""

from typing import Final

from trivet_sentinel.commands.state import TO_ALL_NODES, Client, Command, Handler, Server, no_subcommand, text
from trivet_wire import errors
from trivet_wire.commands import client as shared
from trivet_wire.commands.client_list import KillFilter, listed
from trivet_wire.tracking import redirection_of
from trivet_wire.units import MS_PER_S


def describe(server: Server, client: Client) -> str:
    """Return the client's line of CLIENT LIST. As in a node, sizes count only data that waits to be run or sent."""
    now = server.sentinel.now_ms
    fields = {
        "id": client.id,
        "addr": client.address,
        "laddr": client.local_address,
        "fd": client.fd,
        "name": text(client.name),
        "age": (now - client.created_ms) // MS_PER_S,
        "idle": (now - client.last_command_ms) // MS_PER_S,
        "flags": _flags(client),
        "db": 0,
        "sub": len(client.channels),
        "psub": len(client.patterns),
        "ssub": 0,
        "multi": -1,
        "watch": 0,
        "qbuf": client.unparsed_bytes,
        **dict.fromkeys(("qbuf-free", "argv-mem", "multi-mem", "rbs", "rbp", "obl", "oll"), 0),
        "omem": client.output_bytes,
        "tot-mem": client.unparsed_bytes + client.output_bytes,
        "events": "rw" if client.unsent_bytes else "r",
        "cmd": client.last_command,
        "user": text(client.user.name),
        "redir": redirection_of(client.tracking),
        "resp": client.reply.protocol,
        "lib-name": text(client.library_name),
        "lib-ver": text(client.library_version),
    }
    return " ".join(f"{name}={value}" for name, value in fields.items())


def _flags(client: Client) -> str:
    letters = {"P": client.subscriptions, "t": client.tracking is not None, "e": client.is_never_evicted}
    return "".join(letter for letter, is_set in letters.items() if is_set) or "N"


def _list(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLIENT LIST [TYPE type] [ID client-id ...]."""
    found = listed(server.clients, _class_of, arguments)
    client.reply.verbatim("".join(describe(server, other) + "\n" for other in found).encode())


def _class_of(client: Client) -> str:
    return "pubsub" if client.subscriptions else "normal"


def _info(server: Server, client: Client, _arguments: list[bytes]) -> None:
    client.reply.verbatim((describe(server, client) + "\n").encode())


def _kill(server: Server, client: Client, arguments: list[bytes]) -> None:
    filters = KillFilter(server.users, server.sentinel.now_ms, arguments)
    server.close(filters.select(server.clients, _class_of, client))


def _tracking(server: Server, client: Client, arguments: list[bytes]) -> None:
    """A sentinel has no keys, so a client that turns tracking on gets no messages."""
    client.tracking = shared.wanted_tracking(server.clients, client, arguments)
    client.reply.ok()


def _pause(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Let all commands of clients wait, or only PUBLISH, for some milliseconds: CLIENT PAUSE MS [ALL|WRITE]."""
    timeout_ms, server.pauses_everything = shared.parse_pause(arguments)
    # A second pause never shortens the first one.
    server.paused_until_ms = max(server.paused_until_ms, server.sentinel.now_ms + timeout_ms)
    client.reply.ok()


def _unpause(server: Server, client: Client, _arguments: list[bytes]) -> None:
    server.paused_until_ms = 0
    client.reply.ok()


def _no_evict(_server: Server, client: Client, arguments: list[bytes]) -> None:
    """Accept CLIENT NO-EVICT. A sentinel closes no client to free memory."""
    client.is_never_evicted = shared.is_on(arguments[2])
    client.reply.ok()


def _reply(_server: Server, client: Client, arguments: list[bytes]) -> None:
    word = arguments[2].lower()
    if word == b"on":
        client.wants_no_replies = client.skips_next_reply = False
        client.reply.unmute()
        client.reply.ok()
    elif word == b"off":
        client.wants_no_replies = True
    elif word == b"skip":
        client.skips_next_reply = not client.wants_no_replies
    else:
        client.reply.error(errors.SYNTAX)


def _unblock(_server: Server, client: Client, arguments: list[bytes]) -> None:
    """Reply that the client is not blocked: no command of a sentinel blocks."""
    shared.parse_unblock(arguments)
    client.reply.integer(0)


_ADMIN: Final = "admin noscript loading stale"
_FLAGS: Final = "noscript loading stale"
_TIPS: Final = {
    **dict.fromkeys(("info", "list"), ("nondeterministic_output",)),
    **dict.fromkeys(("setinfo", "setname"), TO_ALL_NODES),
}
_TRACKING: Final = "tracking (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]] [OPTIN] [OPTOUT] [NOLOOP]"


def _row(usage: str, arity: int, handler: Handler, summary: str, flags: str = _FLAGS) -> Command:
    name, _, arguments = usage.partition(" ")
    return Command(f"client|{name}", arity, handler, summary, flags, "connection", _TIPS.get(name, ()), arguments)


_SUBCOMMANDS: Final = (
    _row("caching (YES|NO)", 3, shared.caching, "Track the keys of the next command or not"),
    _row("getredir", 2, shared.getredir, "Return who gets this client's invalidations"),
    _row(_TRACKING, -3, _tracking, "Turn client-side caching on or off; there are no keys here"),
    _row("trackinginfo", 2, shared.trackinginfo, "Return this client's mode of tracking"),
    _row("getname", 2, shared.getname, "Return the name of this connection"),
    _row("id", 2, shared.id_, "Return the ID of this connection"),
    _row("info", 2, _info, "Describe this connection"),
    _row("kill <ip:port> | <option> <value> [...]", -3, _kill, "Close connections", _ADMIN),
    _row("list [TYPE <type> | ID <id> ...]", -2, _list, "Describe all connections", _ADMIN),
    _row("no-evict (ON|OFF)", 3, _no_evict, "Accepted without effect: no client is evicted", _ADMIN),
    _row("pause <timeout> [WRITE|ALL]", -3, _pause, "Let the commands of clients wait", _ADMIN),
    _row("reply (ON|OFF|SKIP)", 3, _reply, "Choose whether this connection gets replies"),
    _row("setinfo <option> <value>", 4, shared.setinfo, "Store the name or version of the library"),
    _row("setname <name>", 3, shared.setname, "Give this connection a name"),
    _row("unblock <id> [TIMEOUT|ERROR]", -3, _unblock, "Stop waiting: no command blocks here", _ADMIN),
    _row("unpause", 2, _unpause, "End CLIENT PAUSE", _ADMIN),
)
COMMANDS: Final = (Command("client", -2, no_subcommand, "Manage the connections of clients", subcommands=_SUBCOMMANDS),)
