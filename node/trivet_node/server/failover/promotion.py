"""This node's part in the rule for promotions (trivet_wire/promotion.py).

    copy_of()      what this replica has of its shard's data; sentinels read it in INFO
    keeps_files()  whether a restart brings this node's data back
    check_order()  refuse a sentinel's promotion that was meant for another shard, primary or process
    wait()         what this replica waits for, because going on would destroy the only copy of some data

An operator's own REPLICAOF NO ONE or CLUSTER FAILOVER TAKEOVER is not checked: it accepts the loss.
"""

from trivet_node.clients.client import Client
from trivet_node.command import CommandError
from trivet_node.server.replication import divergence
from trivet_node.server.state import Server
from trivet_wire.promotion import Copy, Wait, parse_order


def keeps_files(server: Server) -> bool:
    return server.config.appendonly or len(server.config.save) != 0


def copy_of(server: Server) -> Copy:
    """Judge this replica's data, apart from their age: only the caller knows when the primary has failed."""
    replication, link = server.replication, server.role.link
    if link is None:
        # A replica in a cluster has no link while its primary has no address.
        return Copy.STALE
    if server.role.has_foreign_data() or replication.is_empty_since_start():
        return Copy.NONE
    if not link.has_had_stream():
        return Copy.NONE if replication.history.offset == 0 and server.keyspace.size() == 0 else Copy.STALE
    if link.keeps_only_copy:
        return Copy.STALE
    return Copy.CURRENT if replication.source == link.name() else Copy.BEHIND


def shard_of(server: Server) -> str:
    """Return the name of this node's shard in an order."""
    if server.cluster is None:
        return server.replication.history.id.decode()
    myself = server.cluster.state.myself
    return myself.shard_id or myself.id


def receive_order(client: Client, text: bytes) -> None:
    """Keep an order for the client's next promotion. Raises CommandError."""
    try:
        parse_order(text)
    except ValueError as error:
        raise CommandError(f"ERR Invalid order of a sentinel: {error}".encode()) from error
    client.order = text


def check_order(server: Server, client: Client) -> None:
    """Raise CommandError if the sentinel `client` must not promote this replica."""
    text, client.order = client.order, b""
    divergence.refuse_promotion(server)
    reason = _mismatch(server, text) if text else _lack_of_data(server)
    if reason:
        server.log.warning(f"Refusing the promotion by a sentinel: this replica {reason}")
        raise CommandError(f"ERR This replica {reason}".encode())


def _mismatch(server: Server, text: bytes) -> str:
    order, link = parse_order(text), server.role.link
    if order.shard not in ("", shard_of(server)):
        return "belongs to another shard than the order names"
    if link is not None and order.primary not in ("", link.name()):
        return "has another primary than the order names"
    return "" if order.run_id in ("", server.run_id) else "has restarted since it was selected"


def _lack_of_data(server: Server) -> str:
    """The sentinels of Redis send no order, and do not know whether there is a copy."""
    if server.role.is_primary or server.synchronous.in_sync.members() or copy_of(server) is not Copy.NONE:
        return ""
    is_harmful = keeps_files(server) or server.role.has_foreign_data()
    return "has no complete copy of its master's data" if is_harmful else ""


def wait(server: Server) -> Wait | None:
    link = server.role.link
    if link is not None and link.keeps_only_copy:
        reason = (
            "the primary has started without the data that only this replica has. To keep these data instead of the "
            "primary's: let it log in here (masterauth) and restart it with an empty directory. If you have put its "
            "files back on purpose, accept the loss"
        )
        return Wait(link.name(), reason, f"REPLICAOF {link.host} {link.port}")
    return None if server.cluster is None else server.cluster.state.standing.wait
