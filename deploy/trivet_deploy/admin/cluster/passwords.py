"""Changes the password of the user `default` on all nodes and sentinels, in two steps: add the new, drop the old.

Each step logs in at all servers before it changes any, and first gives them the secret with which they log in at each
other. Nodes that share their users may have a change before they are sent it. So all requests can be repeated, and so
can a whole step after an interruption.
"""

from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from typing import Final

import attrs
import trio

from trivet_client import ConnectionRejected, Options
from trivet_deploy.admin.cluster import server_secret
from trivet_deploy.admin.cluster.view import ClusterProblem
from trivet_deploy.admin.queries.connection import SERVER_ERRORS, ServerConnection, describe, parsing_replies
from trivet_deploy.admin.queries.sampling import ask_info
from trivet_deploy.model.info import has_node_voters, member_count, shares_users
from trivet_wire.acl.users import password_hash
from trivet_wire.addresses import Address
from trivet_wire.config_text import to_bytes
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import as_dict
from trivet_wire.server_secret import SERVER_SECRET

_LOGIN_TIMEOUT_S: Final = 5.0
_REPLY_TIMEOUT_S: Final = 60.0


@attrs.frozen
class _Server:
    """A server that has accepted a login. `hashes` are those of the passwords of `default`."""

    connection: ServerConnection
    info: dict[str, str]
    hashes: list[bytes]

    @property
    def is_sentinel(self) -> bool:
        return "sentinel_masters" in self.info


@attrs.define
class Outcome:
    """The servers that have the change, those that get it when they return, and why each other one lacks it."""

    changed: list[Address] = attrs.field(factory=list)
    catching_up: list[Address] = attrs.field(factory=list)
    lacking: dict[str, str] = attrs.field(factory=dict)
    # Whether a server accepts a further password.
    has_old_password: bool = False


@attrs.frozen
class Change:
    """Makes `password` valid, and with `drops_old` the only one. `logins` are tried in their order at each server."""

    password: str = attrs.field(repr=False)
    drops_old: bool
    logins: Sequence[Options] = attrs.field(repr=False)
    warn: Callable[[str], None]

    @property
    def _hash(self) -> bytes:
        return password_hash(to_bytes(self.password))

    async def run(self, nodes: Sequence[Address], sentinels: Sequence[Address]) -> Outcome:
        """Raises ClusterProblem if no password has changed."""
        outcome = Outcome()
        # By run ID, because a server can be known under two addresses.
        reached: dict[str, _Server] = {}
        silent: list[Address] = []

        async def log_in(address: Address) -> None:
            try:
                server = await self._log_in(address, stack)
                reached[server.info.get("run_id", str(address))] = server
            except SERVER_ERRORS as error:
                outcome.lacking[str(address)] = describe(error)
                if address in nodes and not isinstance(error, ConnectionRejected | ErrorReply):
                    silent.append(address)

        async with AsyncExitStack() as stack:
            async with trio.open_nursery() as nursery:
                for address in (*nodes, *sentinels):
                    nursery.start_soon(log_in, address)
            servers = sorted(reached.values(), key=lambda server: (server.is_sentinel, server.connection.address))
            self._check(servers, outcome)
            had_secret = await self._share_secret(servers)
            for server in servers:
                await self._change(server, outcome)
        infos = [server.info for server in servers if not server.is_sentinel]
        # Without the secret, a node that returns could not log in to catch up.
        if had_secret and all(map(shares_users, infos)) and outcome.changed:
            outcome.catching_up = sorted(silent)
            for address in silent:
                del outcome.lacking[str(address)]
        if not sentinels and any(member_count(info) and not has_node_voters(info) for info in infos):
            outcome.lacking["the sentinels"] = "none was found"
        return outcome

    async def _log_in(self, address: Address, stack: AsyncExitStack) -> _Server:
        """Raises one of SERVER_ERRORS."""
        for options in self.logins:
            connection = ServerConnection(str(address), address, _REPLY_TIMEOUT_S, attrs.evolve(options, protocol=2))
            stack.push_async_callback(connection.close)
            try:
                with trio.fail_after(_LOGIN_TIMEOUT_S), parsing_replies():
                    info = (await ask_info(connection)).info
                    return _Server(connection, dict(info), await _ask_hashes(connection))
            except (ConnectionRejected, ErrorReply) as error:
                refusal = error
        raise refusal

    def _check(self, servers: Sequence[_Server], outcome: Outcome) -> None:
        if all(server.is_sentinel for server in servers):
            raise ClusterProblem("; ".join(f"{name}: {reason}" for name, reason in sorted(outcome.lacking.items())))
        # A mistyped password would lock all clients out.
        if self.drops_old and (others := [each.connection.name for each in servers if self._hash not in each.hashes]):
            raise ClusterProblem(f"the new password is not set on {', '.join(others)}. First run `trivet password set`")

    async def _share_secret(self, servers: Sequence[_Server]) -> bool:
        """Return whether all servers have had the secret before. Raises ClusterProblem unless all have it now."""
        nodes = [server.connection for server in servers if not server.is_sentinel]
        sentinels = [server.connection for server in servers if server.is_sentinel]
        found = await server_secret.share(nodes, sentinels, self.warn)
        if others := [server.name for server in (*nodes, *sentinels) if found.get(server) is None]:
            raise ClusterProblem(
                f"{', '.join(others)} cannot get {SERVER_SECRET}, and would lose the other servers. "
                "That needs Trivet 0.12 or later, and a user with all rights"
            )
        return all(found[node] for node in nodes)

    async def _change(self, server: _Server, outcome: Outcome) -> None:
        connection = server.connection
        try:
            await connection.call("ACL", "SETUSER", "default", *["resetpass"] * self.drops_old, b"#" + self._hash)
            outcome.changed.append(connection.address)
            is_only = await _ask_hashes(connection) == [self._hash]
            outcome.has_old_password |= not is_only
            if not server.is_sentinel:
                await self._save(connection, is_only=is_only)
        except SERVER_ERRORS as error:
            outcome.lacking[connection.name] = describe(error)

    async def _save(self, node: ServerConnection, *, is_only: bool) -> None:
        """Let a node save its users. If `is_only`, the password also replaces the old one in its settings."""
        names = ("aclfile", "requirepass", "masteruser", "masterauth", "cluster-secret")
        settings = as_dict(await node.call("CONFIG", "GET", *names))
        if settings[b"cluster-secret"] in {settings[b"requirepass"], settings[b"masterauth"]} - {b""}:
            advice = 'Send CONFIG SET cluster-secret "" and CONFIG REWRITE to all nodes'
            self.warn(f"the old password still opens the bus, because it is the cluster-secret. {advice}")
        if is_only:
            logs_in_as_default = settings[b"masterauth"] and settings[b"masteruser"] in (b"", b"default")
            replaced = ("requirepass", "masterauth") if logs_in_as_default else ("requirepass",)
            await node.call("CONFIG", "SET", *(word for name in replaced for word in (name, to_bytes(self.password))))
        if settings[b"aclfile"]:
            await node.call("ACL", "SAVE")
        try:
            await node.call("CONFIG", "REWRITE")
        except ErrorReply as error:
            if not str(error).startswith(server_secret.NO_FILE):
                raise
            self.warn(f"{node.address} has no configuration file, so give it the new password at its next start")


async def _ask_hashes(server: ServerConnection) -> list[bytes]:
    return list(as_dict(await server.call("ACL", "GETUSER", "default"))[b"passwords"])
