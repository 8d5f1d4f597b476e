"""CLUSTER MEET, FORGET, REPLICATE, FAILOVER and RESET, and those about epochs. (Redis: group "cluster"; cluster.c.)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.cluster import administration, epochs
from trivet_node.cluster.state import SAVE, SAVE_DURABLY
from trivet_node.command import ADMIN, NO_ASYNC_LOADING, NOSCRIPT, STALE, Command, CommandError
from trivet_node.commands.arguments import integer
from trivet_node.commands.cluster.lookup import as_text, cluster_state
from trivet_node.server.cluster import commit
from trivet_node.server.execution import receipts
from trivet_node.server.failover import promotion
from trivet_node.server.replication import divergence
from trivet_node.server.replication.replica import require_loaded
from trivet_node.server.search.sharing import forget_entries
from trivet_node.server.state import Server
from trivet_node.server.synchronous import driver as synchronous
from trivet_node.server.synchronous import orders
from trivet_node.values.strings import parse_integer
from trivet_wire import errors
from trivet_wire.addresses import BUS_PORT_OFFSET

_MEET_ARGUMENTS_MAX: Final = 5
_EPOCH_ARGUMENT: Final = 4


def meet(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER MEET ip port [bus-port]."""
    state = cluster_state(server)
    if len(arguments) > _MEET_ARGUMENTS_MAX:
        raise CommandError(errors.subcommand_syntax("cluster", arguments[1]))
    port = parse_integer(arguments[3])
    if port is None:
        raise CommandError(b"ERR Invalid TCP base port specified: %s" % arguments[3])
    bus_port: int | None = port + BUS_PORT_OFFSET
    if len(arguments) == _MEET_ARGUMENTS_MAX:
        bus_port = parse_integer(arguments[4])
    if bus_port is None:
        raise CommandError(b"ERR Invalid TCP bus port specified: %s" % arguments[4])
    administration.meet(state, as_text(arguments[2]), port, bus_port)
    commit(server)
    client.reply.ok()


def forget(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER FORGET node-id."""
    administration.forget_node(cluster_state(server), as_text(arguments[2]))
    commit(server)
    # The node may have been a voter.
    synchronous.advance(server)
    client.reply.ok()


def reset(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER RESET [HARD | SOFT | REDIRECT]."""
    state = cluster_state(server)
    kind = arguments[2].lower() if len(arguments) == 3 else b"soft"
    if len(arguments) > 3:
        raise CommandError(errors.subcommand_syntax("cluster", arguments[1]))
    if kind not in (b"hard", b"soft", b"redirect"):
        raise CommandError(errors.SYNTAX)
    if state.myself.is_primary() and server.keyspace.size() != 0:
        raise CommandError(b"ERR CLUSTER RESET can't be called with master nodes containing keys")
    administration.reset(state, kind != b"soft", redirects=kind == b"redirect", has_keys=server.keyspace.size() != 0)
    orders.leave_cluster(server)
    commit(server)
    receipts.end_all(server)
    # The indexes belong to the cluster that this node leaves. Only that is propagated, not CLUSTER RESET.
    forget_entries(server)
    server.propagation.rewrite_as([])
    client.reply.ok()


def replicate(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER REPLICATE node-id."""
    administration.replicate(cluster_state(server), as_text(arguments[2]), server.keyspace.size() != 0)
    commit(server)
    client.reply.ok()


def failover(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER FAILOVER [FORCE | TAKEOVER [epoch]].

    The epoch is an extension of Trivet. A sentinel that was elected in an epoch promotes a replica with it. If the
    epoch is outdated, the replica refuses.
    """
    state = cluster_state(server)
    option = arguments[2].lower() if len(arguments) > 2 else b""
    epoch = _parse_failover_epoch(arguments, option)
    administration.check_may_fail_over(state, needs_primary=not option)
    is_by_sentinel = epoch is not None or client.is_sentinel()
    if is_by_sentinel:
        promotion.check_order(server, client)
    elif option != b"takeover":
        divergence.refuse_promotion(server)
    require_loaded(server)
    orders.require_member(server)
    if option and orders.promote(server, client):
        return
    if option == b"takeover":
        administration.take_over_shard(state, epoch, is_by_sentinel=is_by_sentinel)
    elif option == b"force":
        administration.force_election(state)
    else:
        administration.fail_over(state)
    commit(server)
    synchronous.advance(server)
    client.reply.ok()


def _parse_failover_epoch(arguments: list[bytes], option: bytes) -> int | None:
    """Return the epoch of a takeover, or None if it is not given."""
    if len(arguments) > (_EPOCH_ARGUMENT if option == b"takeover" else 3):
        raise CommandError(errors.subcommand_syntax("cluster", arguments[1]))
    if len(arguments) > 2 and option not in (b"force", b"takeover"):
        raise CommandError(errors.SYNTAX)
    if len(arguments) <= 3:
        return None
    epoch = parse_integer(arguments[3])
    if epoch is None or epoch <= 0:
        raise CommandError(b"ERR Invalid config epoch specified: %s" % arguments[3])
    return epoch


def set_config_epoch(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER SET-CONFIG-EPOCH config-epoch."""
    administration.set_config_epoch(cluster_state(server), integer(arguments[2]))
    commit(server)
    client.reply.ok()


def bump_epoch(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER BUMPEPOCH."""
    state = cluster_state(server)
    if state.is_handing_over:
        raise CommandError(b"TRYAGAIN This node is handing over slots")
    word = b"BUMPED" if epochs.bump_epoch(state) else b"STILL"
    commit(server)
    client.reply.simple(b"%s %d" % (word, state.myself.config_epoch))


def save_config(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER SAVECONFIG."""
    cluster_state(server).todo |= SAVE | SAVE_DURABLY
    commit(server)
    client.reply.ok()


SUBCOMMANDS: Final[tuple[Command, ...]] = (
    Command("cluster|bumpepoch", 2, bump_epoch, ADMIN | NO_ASYNC_LOADING | STALE),
    Command("cluster|failover", -2, failover, ADMIN | NO_ASYNC_LOADING | STALE),
    Command("cluster|forget", 3, forget, ADMIN | NO_ASYNC_LOADING | STALE),
    Command("cluster|meet", -4, meet, ADMIN | NO_ASYNC_LOADING | STALE),
    Command("cluster|replicate", 3, replicate, ADMIN | NO_ASYNC_LOADING | STALE),
    Command("cluster|reset", -2, reset, ADMIN | NOSCRIPT | STALE),
    Command("cluster|saveconfig", 2, save_config, ADMIN | NO_ASYNC_LOADING | STALE),
    Command("cluster|set-config-epoch", 3, set_config_epoch, ADMIN | NO_ASYNC_LOADING | STALE),
)
