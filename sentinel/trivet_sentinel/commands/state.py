"""The clients of a sentinel, and the rows of its commands. No sockets: replies collect in `Client.reply`."""

from collections.abc import Callable
from typing import Final

import attrs

from trivet_sentinel.commands.stats import Stats
from trivet_sentinel.machine.machine import SentinelMachine
from trivet_sentinel.machine.state import Sentinel
from trivet_wire import errors
from trivet_wire.acl.categories import all_categories
from trivet_wire.acl.log import AclLog
from trivet_wire.acl.users import User, Users
from trivet_wire.host.host import Host
from trivet_wire.replies import ReplyBuffer
from trivet_wire.tracking import Tracking

NO_SUCH_GROUP: Final = b"ERR No such master with that name"
TO_ALL_NODES: Final = ("request_policy:all_nodes", "response_policy:all_succeeded")
_SAVE_FAILED: Final = b"ERR Failed to save config file. Check server logs."


@attrs.define(eq=False)
class Client:
    """One connected client. `address` and `local_address` are `host:port`."""

    id: int
    address: str
    local_address: str
    created_ms: int
    user: User
    is_authenticated: bool
    fd: int = -1
    reply: ReplyBuffer = attrs.field(factory=ReplyBuffer)
    name: bytes = b""
    library_name: bytes = b""
    library_version: bytes = b""
    channels: dict[bytes, None] = attrs.field(factory=dict)
    patterns: dict[bytes, None] = attrs.field(factory=dict)
    last_command: str = "NULL"
    last_command_ms: int = 0
    must_close: bool = False
    # CLIENT REPLY OFF, and SKIP for the next command.
    wants_no_replies: bool = False
    skips_next_reply: bool = False
    tracking: Tracking | None = None
    is_never_evicted: bool = False
    # What the shell has received but not run, and what the kernel has not taken yet.
    unparsed_bytes: int = 0
    unsent_bytes: int = 0

    def user_name(self) -> bytes:
        return self.user.name

    @property
    def output_bytes(self) -> int:
        return len(self.reply) + self.unsent_bytes

    @property
    def subscriptions(self) -> int:
        """Return how many channels and patterns the client is subscribed to."""
        return len(self.channels) + len(self.patterns)


@attrs.define(eq=False)
class Server:
    """The clients of one sentinel, its users and its machine. `to_flush` are clients with output of another client."""

    host: Host
    machine: SentinelMachine
    config_path: str
    started_ms: int
    commands: "dict[str, Command]"
    users: Users
    acl_file: str = ""
    max_clients: int = 10_000
    saves_acl_file: bool = True
    clients: dict[int, Client] = attrs.field(factory=dict)
    # Dicts in place of sets keep their order, so that equal seeds give equal simulations.
    to_flush: dict[Client, None] = attrs.field(factory=dict)
    next_client_id: int = 1
    stats: Stats = attrs.field(factory=Stats)
    acl_log: AclLog = attrs.field(factory=AclLog)
    shutdown_requested: bool = False
    # CLIENT PAUSE: all commands, or only PUBLISH, wait until then.
    paused_until_ms: int = 0
    pauses_everything: bool = False
    # Writes a reply that depends on whether the state is on disk.
    reply_after_save: Callable[[bool], None] | None = None
    # Brings `Sentinel.can_save` up to date.
    check_disk: Callable[[], None] = lambda: None
    # Returns the fields of INFO cpu. Only a real process has any.
    cpu_seconds: Callable[[], dict[str, float]] = dict
    # Returns the fields of INFO tls. A sentinel without TLS has none.
    tls_fields: Callable[[], dict[str, str]] = dict
    # Only a real process has a log whose level can change.
    set_log_level: Callable[[str], None] = lambda _level: None
    supervised: str = "no"
    # The fields of INFO about the sockets that clients can connect to.
    listeners: dict[str, str] = attrs.field(factory=dict)

    @property
    def sentinel(self) -> Sentinel:
        return self.machine.sentinel

    def connect(self, address: str, local_address: str, now_ms: int, fd: int = -1) -> Client:
        user, is_open = self.users.default, not self.users.needs_login()
        client = Client(self.next_client_id, address, local_address, now_ms, user, is_open, fd, last_command_ms=now_ms)
        self.clients[client.id] = client
        self.next_client_id += 1
        self.stats.connections_received += 1
        return client

    def disconnect(self, client: Client) -> None:
        self.clients.pop(client.id, None)
        self.to_flush.pop(client, None)
        self.stats.earlier_errors += int(client.reply.errors)

    def close(self, victims: list[Client]) -> None:
        """Close clients. They still get the replies that they have, also the one to the present command."""
        for victim in victims:
            victim.must_close = True
            self.to_flush[victim] = None

    def pause_left_ms(self, request: list[bytes], now_ms: int) -> int:
        """Return for how long a request must wait (CLIENT PAUSE). WRITE only concerns PUBLISH, as in Redis."""
        is_paused = self.pauses_everything or request[0].lower() == b"publish"
        return max(0, self.paused_until_ms - now_ms) if is_paused else 0

    def save_before_reply(self, client: Client) -> None:
        """Save the configuration. The reply then tells the client whether that was possible."""
        self.sentinel.save()
        self.reply_after_save = lambda is_saved: client.reply.ok() if is_saved else client.reply.error(_SAVE_FAILED)

    def confirm_save(self, is_saved: bool) -> None:
        """Write the reply of `reply_after_save`. Call this after all effects of a command."""
        reply, self.reply_after_save = self.reply_after_save, None
        if reply is not None:
            reply(is_saved)


Handler = Callable[[Server, Client, list[bytes]], None]


@attrs.frozen
class Command:
    """One command. `arity` counts its name too; if negative, it is the smallest number of words.

    `flags`, `given_categories` and `tips` are words as in COMMAND INFO, without the categories that the flags imply.
    `usage` are its arguments in the text of HELP. Redis does not have a command with `is_own`, so COMMAND omits it:
    tools compare that reply with the one of Redis.
    """

    name: str
    arity: int
    handler: Handler
    summary: str
    flags: str = ""
    given_categories: str = ""
    tips: tuple[str, ...] = ()
    usage: str = ""
    is_own: bool = False
    subcommands: tuple["Command", ...] = ()

    @property
    def categories(self) -> list[str]:
        return all_categories(self.flags.split(), self.given_categories.split())

    def accepts(self, arguments: list[bytes]) -> bool:
        """Return whether the number of `arguments`, names included, fits the arity."""
        return len(arguments) == self.arity if self.arity > 0 else len(arguments) >= -self.arity

    def find_subcommand(self, word: bytes) -> "Command | None":
        wanted = f"{self.name}|{text(word).lower()}"
        return next((row for row in self.subcommands if row.name == wanted), None)


def no_subcommand(_server: Server, client: Client, arguments: list[bytes]) -> None:
    """Handle a container without a known subcommand."""
    client.reply.error(errors.unknown_subcommand(text(arguments[0]), arguments[1]))


def text(argument: bytes) -> str:
    """Return an argument as text. Bytes that are not UTF-8 become replacement characters."""
    return argument.decode(errors="replace")


def exact_texts(arguments: list[bytes]) -> list[str]:
    """Return arguments that the sentinel keeps. Raises CommandError if text() would change one."""
    try:
        return [argument.decode() for argument in arguments]
    except UnicodeDecodeError as error:
        raise errors.CommandError(b"ERR Invalid argument: a sentinel accepts only text in UTF-8 here") from error
