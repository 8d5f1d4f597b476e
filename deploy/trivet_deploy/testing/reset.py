"""What a test can change in a server besides its keys, and how that is undone."""

import contextlib
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.testing.servers import Server
from trivet_wire.connection import Argument, ErrorReply, Reply
from trivet_wire.reply_parsing import as_dict, info_fields

# Failovers change them.
_ROLE_SETTINGS = (b"replicaof", b"slaveof")
_SENTINEL_SETTINGS = (b"quorum", b"down-after-milliseconds", b"failover-timeout", b"parallel-syncs")
# advance_time() sets it, and each test begins without that.
CLOCK_SETTING = "test-clock-offset-ms"
_FORGET = (("CLIENT", "UNPAUSE"), ("SLOWLOG", "RESET"), ("ACL", "LOG", "RESET"))
# The rules of each user, by name.
_Users = Mapping[bytes, Sequence[bytes]]
_State = tuple[dict[bytes, Reply], _Users]


@attrs.frozen
class Changes:
    """How a node differs from its start. A setting has its first and its current value. A deleted user has no rules."""

    settings: Mapping[bytes, tuple[Reply, Reply]] = attrs.Factory(dict)
    users: _Users = attrs.Factory(dict)

    def __or__(self, other: "Changes") -> "Changes":
        return Changes({**self.settings, **other.settings}, {**self.users, **other.users})


class Baseline:
    """The settings and users of a server that has just started. Methods raise what Server.call() raises."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._first: _State | None = None
        self._kept: Changes | None = None
        # `rename-command` or `user` among the settings can forbid these commands, for tests too.
        with contextlib.suppress(ErrorReply):
            self._first = server.ask("settings", _forget_all_and_read)

    def changes(self) -> Changes:
        if self._first is None:
            return Changes()
        (first_settings, first_users), (settings, users) = self._first, self._server.ask("settings", _read)
        changed = [name for name, value in first_settings.items() if settings[name] != value]
        names = sorted({*first_users, *users})
        return Changes(
            {name: (first_settings[name], settings[name]) for name in changed if name != CLOCK_SETTING.encode()},
            {name: users.get(name, ()) for name in names if users.get(name) != first_users.get(name)},
        )

    def keep(self, changes: Changes) -> None:
        """Let reset() leave these users, whose connections would end with them, and all scripts.

        It still returns to the first settings, because others could refuse the deletion and the return of keys.
        """
        self._kept = changes

    def apply(self, changes: Changes) -> None:
        """Make changes after a start or reset(). A setting stays if this server was started with another value."""
        self.keep(changes)
        if self._first is not None and (changes.settings or changes.users):
            first = self._first[0]
            settings = {name: value for name, (old, value) in changes.settings.items() if first.get(name) == old}
            if requests := self._requests(settings, self._server.ask("settings", _read)):
                self._server.call_all(*requests)

    def reset(self) -> None:
        """Return to the start, and forget scripts and pauses. Raises LocalServerError for a changed sentinel."""
        server = self._server
        if self._first is None:
            return
        current = server.ask("settings", _forget_all_and_read if self._kept is None else _forget_and_read)
        if requests := self._requests(self._first[0], current):
            if server.is_sentinel:
                raise LocalServerError(f"the settings of {server.name} have changed")
            # The test may have saved its changes.
            server.call_all(*requests, ("CONFIG", "REWRITE"))
            # A server can describe the same state in other words now.
            settings, users = server.ask("settings", _read)
            self._first = settings, self._first[1] if self._kept and self._kept.users else users

    def _requests(self, settings: Mapping[bytes, Reply], current: _State) -> list[Sequence[Argument]]:
        """Return what gives the server these settings, and the first and the kept users."""
        assert self._first is not None
        current_settings, current_users = current
        users = {**self._first[1], **(self._kept.users if self._kept else {})}
        requests: list[Sequence[Argument]] = [
            ("CONFIG", "SET", name, value) for name, value in settings.items() if current_settings[name] != value
        ]
        requests += [("ACL", "DELUSER", name) for name in current_users if not users.get(name)]
        for name, rules in users.items():
            if rules and rules != current_users.get(name):
                requests.append(["ACL", "SETUSER", name, "reset", *rules])
        return requests


def _forget_all_and_read(server: Server) -> _State:
    return _read(server, *_FORGET, ("SCRIPT", "FLUSH"))


def _forget_and_read(server: Server) -> _State:
    return _read(server, *_FORGET)


def _read(server: Server, *first_requests: Sequence[Argument]) -> _State:
    settings: dict[bytes, Reply]
    if server.is_sentinel:
        primaries, users = server.call_all(("SENTINEL", "MASTERS"), ("ACL", "LIST"))
        settings = {name: {as_dict(each).get(name) for each in primaries} for name in _SENTINEL_SETTINGS}
    else:
        *_, pairs, users = server.call_all(*first_requests, ("CONFIG", "GET", "*"), ("ACL", "LIST"))
        settings = {name: value for name, value in as_dict(pairs).items() if name not in _ROLE_SETTINGS}
    return settings, {name: rules for _, name, *rules in map(bytes.split, users)}


def end_waits(servers: Sequence[Server]) -> bool:
    """Let each blocked client time out, and return whether there was one. After an error it would try again."""
    has_found = False
    for server in servers:
        with contextlib.suppress(LocalServerError, ErrorReply, OSError):
            if not server.is_sentinel and server.state == "running":
                has_found |= server.ask("waits", _end_waits)
    return has_found


def _end_waits(server: Server) -> bool:
    if info_fields(server.call("INFO", "clients"))["blocked_clients"] == "0":
        return False
    blocked = re.findall(rb"^id=(\d+) .*? flags=\w*b", server.call("CLIENT", "LIST"), re.MULTILINE)
    return any([server.call("CLIENT", "UNBLOCK", number, "TIMEOUT") for number in blocked])  # noqa: C419 (all of them)


@contextlib.contextmanager
def settings_changed(server: Server, settings: Mapping[str, str | int]) -> Iterator[None]:
    """Change settings of a node for the time of a block."""
    before, _ = server.call_all(("CONFIG", "GET", *settings), ("CONFIG", "SET", *chain(*settings.items())))
    try:
        yield
    finally:
        if server.state == "running":
            _set_again(server, before)
        elif server.state == "paused":
            server.on_resume.append(lambda: _set_again(server, before))


def _set_again(server: Server, settings: Sequence[bytes]) -> None:
    server.call("CONFIG", "SET", *settings)
    # During a failover, sentinels make a node save its settings.
    if "CONFIG REWRITE" in server.environment.read(server.config_path):
        with contextlib.suppress(ErrorReply):
            server.call("CONFIG", "REWRITE")
