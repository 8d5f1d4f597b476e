"""Compares a new node with a member, and gives it what it lacks before it joins.

    databases, TLS, requirepass     must fit already
    server-secret                   is copied, and the nodes then need no other login
    masterauth, the bus secret      are copied if the node has none; others that do not work are refused
    shared settings                 are copied if the node has the default; other values stay, with a warning
    users, functions                are copied

find_needs() changes nothing. Messages name secret settings, but never show their values.

A new primary with another version of a library is refused. The node saves what it gets with CONFIG REWRITE and
ACL SAVE. If that fails, the command warns, because a restart would lose these settings.
"""

from typing import Final

from attrs import field, frozen

from trivet_deploy.admin.cluster import functions, server_secret
from trivet_deploy.admin.cluster.view import ClusterConnections, ClusterProblem, ClusterView
from trivet_deploy.model.info import MODE_SETTING, is_mode_named, member_count, shares_users
from trivet_node.config.settings import SETTINGS
from trivet_wire.acl.replies import CHANGE_IN_EFFECT
from trivet_wire.addresses import Address
from trivet_wire.config_text import to_text
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import as_dict, info_fields
from trivet_wire.server_secret import SERVER_SECRET, login_requests
from trivet_wire.version import release_refusal

_LOGIN_TIMEOUT_S: Final = 2.0
_MUST_MATCH: Final = ("cluster-databases", "tls-cluster", "tls-replication")
_BUS_SECRETS: Final = ("cluster-secret", "cluster-secret-previous")
_SECRETS: Final = ("masteruser", "masterauth", *_BUS_SECRETS)
# Clients notice if these differ between nodes, or failovers depend on them.
_SHARED: Final = (
    *("appendonly", "appendfsync", "save", "maxmemory", "maxmemory-policy", "notify-keyspace-events"),
    *("min-replicas-to-write", "min-replicas-max-lag", "repl-backlog-size", "proto-max-bulk-len"),
    *("busy-failover-timeout", "aof-history-seconds", "aof-history-max-size", "replica-lease-milliseconds"),
    *("busy-reply-threshold", "lua-memory-limit", "acl-pubsub-default", "shutdown-on-sigterm", "advertised-version"),
    *("search-default-dialect", "search-timeout"),
    *("cluster-node-timeout", "cluster-isolation-timeout", "cluster-require-full-coverage", "cluster-secret-required"),
    *("cluster-allow-reads-when-down", "cluster-allow-pubsubshard-when-down", "cluster-allow-replica-migration"),
    *("cluster-replica-no-failover", "cluster-replica-validity-factor", "cluster-migration-barrier"),
    *("cluster-forget-failed-after", "cluster-slot-stats-enabled", "replication-mode"),
)
_SAME_PASSWORD: Final = "Give both the same requirepass and masterauth"


@frozen
class _Node:
    """The settings of a node, and the rules of its users."""

    address: Address
    settings: dict[str, bytes] = field(repr=False)
    users: dict[bytes, list[bytes]] = field(repr=False)
    # The sections `server` and `replication`.
    info: dict[str, str] = field(repr=False)

    def gets_shared_users(self) -> bool:
        """Return whether this node has joined a shard, and takes the users that other nodes share by itself."""
        has_joined = self.info.get("role") == "slave" or member_count(self.info) > 0
        may_share = self.settings.get("acl-shared") == self.get("appendonly") == b"yes"
        return has_joined and may_share and self.get(MODE_SETTING) != b"async"

    def get(self, name: str) -> bytes:
        """Return a setting. A version that lacks it behaves as with the default."""
        return self.settings.get(name, _default(name))


@frozen
class Needs:
    """What the node at `address` gets from `member`."""

    address: Address
    member: Address
    settings: dict[str, bytes] = field(repr=False)
    users: dict[bytes, list[bytes]] = field(repr=False)
    libraries: dict[str, bytes]

    def steps(self) -> list[str]:
        """Return sentences for the plan."""
        lists = {
            "settings": [_shown(name, value) for name, value in self.settings.items()],
            "users": [name.decode(errors="replace") for name in self.users],
            "libraries": list(self.libraries),
        }
        return [f"{self.address} gets the {kind} {', '.join(names)}" for kind, names in lists.items() if names]


async def find_needs(cluster: ClusterConnections, view: ClusterView, address: Address, primary_id: str = "") -> Needs:
    """Return what a node lacks to be a replica of `primary_id`, or else a primary. Raises ClusterProblem."""
    owners = [node.address for node in view.primaries if node.slots]
    others = [owner for owner in owners if owner != address] or owners
    member = await _ask(cluster, view.nodes[primary_id].address if primary_id else others[0])
    new = await _ask(cluster, address)
    _check_settings(member, new)
    _check_bus_secret(member, new)
    users = _missing_users(cluster, member, new)
    if not _can_share_secret(member, new):
        if member.get("masteruser") not in users:
            await _check_login(cluster, member, address)
        if new.get("masterauth"):
            await _check_login(cluster, new, member.address)
    if primary_id:
        await _check_memory(cluster, member, new)
    # A replica gets the functions with the data.
    libraries = {} if primary_id else await _missing_libraries(cluster, others, address)
    settings = _missing_settings(cluster, member, new)
    if not primary_id and settings.pop("min-replicas-to-write", b"") != b"":
        cluster.warn(f"set min-replicas-to-write on {address} when it has replicas. Now it would refuse all writes")
    return Needs(address, member.address, settings, users, libraries)


async def find_users_and_settings(cluster: ClusterConnections, address: Address, member_address: Address) -> Needs:
    """Return what a node lacks that has joined by itself, as nodes do outside a cluster."""
    member, new = await _ask(cluster, member_address), await _ask(cluster, address)
    settings, users = _missing_settings(cluster, member, new), _missing_users(cluster, member, new)
    return Needs(address, member_address, settings, users, {})


async def provide(cluster: ClusterConnections, needs: Needs) -> None:
    """Give a node what it lacks, and let it save that. Raises ClusterProblem, and as ServerConnection.call() does."""
    server = cluster.connection(needs.address)
    await functions.load(cluster, needs.address, needs.libraries)
    if needs.settings:
        await server.call("CONFIG", "SET", *(part for pair in needs.settings.items() for part in pair))
    for name, rules in needs.users.items():
        try:
            await server.call("ACL", "SETUSER", name, "reset", *rules)
        except ErrorReply as error:
            # If the node only cannot write its file, _save() warns.
            if not str(error).startswith(CHANGE_IN_EFFECT):
                raise
    if needs.settings or needs.users:
        await _save(cluster, needs)
        await _check_login(cluster, await _ask(cluster, needs.member), needs.address)


async def _save(cluster: ClusterConnections, needs: Needs) -> None:
    server = cluster.connection(needs.address)
    has_acl_file = any(as_dict(await server.call("CONFIG", "GET", "aclfile")).values())
    requests = [("ACL", "SAVE")] if needs.users and has_acl_file else []
    if needs.settings or not has_acl_file:
        requests.append(("CONFIG", "REWRITE"))
    for reply in await server.call_all(requests):
        if isinstance(reply, ErrorReply):
            advice = "Add them to its configuration before it restarts"
            cluster.warn(f"{needs.address} cannot save the copied settings and users: {reply}. {advice}")


async def _ask(cluster: ClusterConnections, address: Address) -> _Node:
    server = cluster.connection(address)
    settings = {name.decode(): value for name, value in as_dict(await server.call("CONFIG", "GET", "*")).items()}
    if "requirepass" not in settings:
        raise ClusterProblem(f"{address} does not show its passwords to this user. Give it the right +acl|setuser")
    if (secret := await server_secret.ask_secret(server)) is not None:
        settings[SERVER_SECRET] = secret
    info = info_fields(await server.call("INFO", "server")) | info_fields(await server.call("INFO", "replication"))
    if refusal := release_refusal(info):
        raise ClusterProblem(f"{address} {refusal}")
    if not is_mode_named(info):
        # CONFIG GET shows the mode in effect, which no user has chosen.
        settings[MODE_SETTING] = b""
    try:
        lines = await server.call("ACL", "LIST")
    except ErrorReply as error:
        cluster.warn(f"the users of {address} are not compared: {error}")
        lines = []
    # The rule `reset` adds `sanitize-payload`.
    words = [[word for word in line.split(b" ") if word != b"sanitize-payload"] for line in lines]
    return _Node(address, settings, {name: rules for _, name, *rules in words}, info)


def _default(name: str) -> bytes:
    return SETTINGS[name].kind.show(SETTINGS[name].default).encode()


def _shown(name: str, value: bytes) -> str:
    return f"`{name}`" if name in (*_SECRETS, SERVER_SECRET) else f"`{name} {value.decode() or repr('')}`"


def _check_settings(member: _Node, new: _Node) -> None:
    for name in _MUST_MATCH:
        if new.get(name) != member.get(name):
            wanted = _shown(name, member.get(name))
            raise ClusterProblem(f"{new.address} differs from {member.address}. Start it with {wanted}")
    if member.get("replication-mode") == b"sync" and "replication-mode" not in new.settings:
        raise ClusterProblem(f"the version of {new.address} has no synchronous replication. Upgrade it first")
    if b"nopass" not in member.users.get(b"default", [b"nopass"]) and b"nopass" in new.users.get(b"default", []):
        raise ClusterProblem(f"{member.address} has a password, but {new.address} has none. {_SAME_PASSWORD}")


def _check_bus_secret(member: _Node, new: _Node) -> None:
    ours, theirs = ({node.get(name) for name in _BUS_SECRETS} - {b""} for node in (member, new))
    if ours and theirs and ours.isdisjoint(theirs):
        raise ClusterProblem(f"{new.address} has another cluster-secret than {member.address}. Give both the same")
    # A node without a secret proves its password.
    is_unproven = not ours and member.get("masterauth") not in theirs
    if theirs and is_unproven and new.get("cluster-secret-required") == b"yes":
        advice = "Start it with `cluster-secret-required no`"
        raise ClusterProblem(f"{new.address} requires a cluster-secret, but {member.address} has none. {advice}")
    if ours and member.get("cluster-secret-required") == b"yes" and "cluster-secret" not in new.settings:
        raise ClusterProblem(f"the version of {new.address} has no cluster-secret. Upgrade it first")


async def _check_memory(cluster: ClusterConnections, primary: _Node, new: _Node) -> None:
    """Refuse a replica that would evict keys or refuse writes as soon as it takes over."""
    used = int(info_fields(await cluster.connection(primary.address).call("INFO", "memory"))["used_memory"])
    limit = int(new.get("maxmemory"))
    if 0 < limit < min(used, int(primary.get("maxmemory")) or used):
        raise ClusterProblem(f"{primary.address} uses {used} bytes. Raise the maxmemory of {new.address}, now {limit}")


async def _check_login(cluster: ClusterConnections, node: _Node, target: Address) -> None:
    """Log in at `target` as `node` will do, to send slots or to replicate. Raises ClusterProblem if that fails.

    Nodes send AUTH with only a password, which a node without one refuses. The login of trivet_client would succeed.
    """
    logins = login_requests(*(to_text(node.get(name)) for name in (SERVER_SECRET, "masteruser", "masterauth")))
    for login in logins if node.get("masterauth") else [*logins, [b"PING"]]:
        reply = await cluster.runtime.call_without_login(target, cluster.options, login, _LOGIN_TIMEOUT_S)
        if not isinstance(reply, ErrorReply):
            return
    raise ClusterProblem(f"{node.address} cannot log in at {target}: {str(reply).rstrip('.')}. {_SAME_PASSWORD}")


def _can_share_secret(member: _Node, new: _Node) -> bool:
    return bool(member.get(SERVER_SECRET)) and SERVER_SECRET in new.settings


def _missing_settings(cluster: ClusterConnections, member: _Node, new: _Node) -> dict[str, bytes]:
    missing: dict[str, bytes] = {}
    if _can_share_secret(member, new) and new.get(SERVER_SECRET) != member.get(SERVER_SECRET):
        missing[SERVER_SECRET] = member.get(SERVER_SECRET)
    # A node's own password does not fit the member's masteruser.
    for name in (*(_BUS_SECRETS if new.get("masterauth") else _SECRETS), *_SHARED):
        if name not in member.settings or name not in new.settings or new.get(name) == member.get(name):
            continue
        if name == MODE_SETTING and not member.get(name):
            continue
        is_unnamed = name == MODE_SETTING and not new.get(name)
        # The user may have chosen the default of appendfsync, and any other value is less durable.
        if is_unnamed or (new.get(name) == _default(name) and name != "appendfsync"):
            missing[name] = member.get(name)
        else:
            cluster.warn(f"{new.address} keeps its own {_shown(name, new.get(name))}, unlike {member.address}")
    return missing


def _missing_users(cluster: ClusterConnections, member: _Node, new: _Node) -> dict[bytes, list[bytes]]:
    # A copy to such a node would be a change for all nodes, and could undo a later one.
    if not (member.users and new.users) or (shares_users(member.info) and new.gets_shared_users()):
        return {}
    for name in sorted(new.users.keys() - member.users.keys()):
        cluster.warn(f"{new.address} has the user {name.decode(errors='replace')}, whom {member.address} lacks")
    return {name: rules for name, rules in member.users.items() if rules != new.users.get(name)}


async def _missing_libraries(cluster: ClusterConnections, owners: list[Address], address: Address) -> dict[str, bytes]:
    present = await functions.ask_libraries(cluster, address)
    found = {name: (address, code) for name, code in present.items()}
    for owner in owners:
        for name, code in (await functions.ask_libraries(cluster, owner)).items():
            first, first_code = found.setdefault(name, (owner, code))
            if first_code != code:
                advice = "Load one version on both, with FUNCTION LOAD REPLACE"
                raise ClusterProblem(f"{first} and {owner} have different versions of the library {name}. {advice}")
    return {name: code for name, (_, code) in found.items() if name not in present}
