"""What a test can change in a server besides its keys, and how that is undone."""

import contextlib
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain

from trivet_deploy.errors import LocalServerError
from trivet_deploy.testing.servers import Server
from trivet_wire.connection import Argument, ErrorReply, Reply
from trivet_wire.reply_parsing import as_dict, info_fields

# Failovers change them.
_ROLE_SETTINGS = (b"replicaof", b"slaveof")
_SENTINEL_SETTINGS = (b"quorum", b"down-after-milliseconds", b"failover-timeout", b"parallel-syncs")
_FORGET = (("CLIENT", "UNPAUSE"), ("SCRIPT", "FLUSH"), ("SLOWLOG", "RESET"), ("ACL", "LOG", "RESET"))
# Settings and users.
_State = tuple[dict[bytes, Reply], list[bytes]]


class Baseline:
    """The settings and users of a server that has just started."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._state: _State | None = None
        # `rename-command` or `user` among the settings can forbid these commands, for tests too.
        with contextlib.suppress(ErrorReply):
            self._state = self._read()

    def reset(self) -> None:
        """Return to them, and forget scripts and pauses. Raises LocalServerError, ErrorReply or OSError."""
        server = self._server
        if self._state is None or (present := self._read()) == self._state:
            return
        if server.is_sentinel:
            raise LocalServerError(f"the settings of {server.name} have changed")
        (settings, users), (present_settings, present_users) = self._state, present
        requests: list[Sequence[Argument]] = [
            ("CONFIG", "SET", name, value) for name, value in settings.items() if present_settings[name] != value
        ]
        added = {line.split()[1] for line in present_users} - {line.split()[1] for line in users}
        requests += [("ACL", "DELUSER", name) for name in added]
        for _, name, *rules in (line.split() for line in users if line not in present_users):
            requests.append(("ACL", "SETUSER", name, "reset", *rules))
        # The test may have saved its changes.
        server.call_all(*requests, ("CONFIG", "REWRITE"))
        self._state = self._read()

    def _read(self) -> _State:
        return self._server.ask("settings", _forget_and_read)


def _forget_and_read(server: Server) -> _State:
    if server.is_sentinel:
        primaries, users = server.call_all(("SENTINEL", "MASTERS"), ("ACL", "LIST"))
        return {name: {as_dict(each).get(name) for each in primaries} for name in _SENTINEL_SETTINGS}, users
    *_, settings, users = server.call_all(*_FORGET, ("CONFIG", "GET", "*"), ("ACL", "LIST"))
    return {name: value for name, value in as_dict(settings).items() if name not in _ROLE_SETTINGS}, users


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
