"""For how long a busy primary keeps its role. connections/busy.py has its answers to sentinels meanwhile.

A failover would not help against a command of a few seconds: its client would repeat it on the successor. So a busy
node answers sentinels and the cluster bus. But it serves no client meanwhile, so this patience has two ends:

- After `busy-failover-timeout`, a primary with a replica falls silent, and is replaced like one that hangs.
- An operator's order does not wait for the work. PONG tells the sentinels that the node is busy, so SENTINEL FAILOVER
  promotes a replica without it. For CLUSTER FAILOVER, see cluster/manual_failover.py.
"""

from collections import Counter
from typing import Final

from trivet_node.clients.busy import BusyPeriod
from trivet_node.clients.client import Client
from trivet_node.server import cluster
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_wire.quoting import quoted
from trivet_wire.units import MS_PER_S

_LOGGED_AFTER_MS: Final = 2000
# An operator's order replaces a busy primary after 3.75 s at the earliest.
_NOTICE_AFTER_MS: Final = 2500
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


def client_to_notify(server: Server) -> Client | None:
    """Return the connection of a proxy that must now learn that its requests keep this node busy (rule B8)."""
    period = server.busy
    if period is None or not period.is_long() or period.duration_ms < period.notice_due_ms:
        return None
    client = _running_client(server)
    if client is None:
        return None
    is_same = client.id == period.client_id
    period.client_id, period.notice_due_ms = client.id, period.duration_ms + _NOTICE_AFTER_MS
    return client if is_same and client.delay_notice_at_ms is not None else None


def end_period(server: Server, period: BusyPeriod) -> None:
    server.busy = None
    if period.is_logged:
        server.log.notice(f"No longer busy, after {server.stopwatch.clock.monotonic_ms() - period.began_ms} ms.")


def _may_be_replaced(server: Server) -> bool:
    """Without a replica, silence only does harm: sentinels turn clients away, and other shards go down, too."""
    if server.cluster is None:
        replication = server.replication
        # After a broken link or a promotion, a replica may be about to connect. It cannot while this node is busy.
        alone_ms = server.monotonic_ms - replication.no_replicas_since_ms
        has_replica = len(replication.replicas.connected) != 0 or alone_ms <= server.config.repl_timeout * MS_PER_S
        return server.role.is_primary and has_replica
    state = server.cluster.state
    return state.myself.is_voter() and any(not each.is_failing() for each in state.replicas_of(state.myself))


def _running_client(server: Server) -> Client | None:
    for client in server.clients.values():
        if client.has_turn and client.last_command is not None:
            return client
    return None


def _describe_work(server: Server) -> str:
    """Name the running command and its client. Arguments are left out, because they may be secret."""
    client = _running_client(server)
    if client is None or client.last_command is None:
        return "many commands or its own upkeep" if server.role.is_primary else "the stream of its primary"
    work = f"'{client.last_command.name}'"
    if client.queued:
        sample = client.queued[:: 1 + len(client.queued) // _SAMPLED_COMMANDS]
        name = Counter([each.command.name for each in sample]).most_common(1)[0][0]
        work += f" ({len(client.queued)} commands, most often '{name}')"
    names = f"name={quoted(client.name).decode()} user={quoted(client.user_name()).decode()}"
    return f"{work} of the client id={client.id} addr={client.address} {names}"
