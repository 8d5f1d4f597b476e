"""The SENTINEL command: for clients that look for a primary, for operators, and for other sentinels.

(Redis Sentinel documentation, "Sentinel commands"; texts and forms of replies of Redis 7.0.)
"""

from typing import Final

from trivet_sentinel.commands import debug, endpoint, record, reports, settings
from trivet_sentinel.commands.reports import Fields
from trivet_sentinel.commands.state import NO_SUCH_GROUP, Client, Command, Server, exact_texts, no_subcommand, text
from trivet_sentinel.config.options import BadOption, port_number
from trivet_sentinel.config.state_file import check_host, check_new_name, positive_quorum
from trivet_sentinel.machine import clusters, detection, election, failover, groups, handover, voters
from trivet_sentinel.machine.record import active, refusing_nodes
from trivet_sentinel.machine.selection import select_replica, synchronizes_soon
from trivet_sentinel.machine.state import Group, Sentinel, Settings
from trivet_wire import errors
from trivet_wire.addresses import Address
from trivet_wire.glob import glob_match


def _find_group(server: Server, client: Client, name: bytes) -> Group | None:
    """Return the group `name`. If there is none, reply an error and return None."""
    group = server.sentinel.groups.get(text(name))
    if group is None:
        client.reply.error(NO_SUCH_GROUP)
    return group


def _reply_fields(client: Client, fields: Fields) -> None:
    client.reply.map(len(fields))
    for name, value in fields.items():
        client.reply.bulk_text(name)
        client.reply.bulk_text(str(value))


def _reply_primary(server: Server, client: Client, group: Group) -> None:
    address = endpoint.client_address(server.sentinel, client, group.primary.address)
    _reply_fields(client, reports.primary_fields(server.sentinel, group, address))


def _masters(server: Server, client: Client, _arguments: list[bytes]) -> None:
    client.reply.array(len(server.sentinel.groups))
    for group in server.sentinel.groups.values():
        _reply_primary(server, client, group)


def _master(server: Server, client: Client, arguments: list[bytes]) -> None:
    group = _find_group(server, client, arguments[2])
    if group is not None:
        _reply_primary(server, client, group)


def _replicas(server: Server, client: Client, arguments: list[bytes]) -> None:
    group = _find_group(server, client, arguments[2])
    if group is not None:
        announced = [node for node in group.replicas.values() if node.is_announced]
        client.reply.array(len(announced))
        for node in announced:
            address = endpoint.client_address(server.sentinel, client, node.address)
            _reply_fields(client, reports.replica_fields(server.sentinel, group, node, address))


def _sentinels(server: Server, client: Client, arguments: list[bytes]) -> None:
    group = _find_group(server, client, arguments[2])
    if group is not None:
        client.reply.array(len(group.peers))
        for peer in group.peers.values():
            address = endpoint.client_address(server.sentinel, client, peer.address)
            _reply_fields(client, reports.peer_fields(server.sentinel, group, peer, address))


def _my_id(server: Server, client: Client, _arguments: list[bytes]) -> None:
    client.reply.bulk_text(server.sentinel.my_id)


def _get_address(server: Server, client: Client, arguments: list[bytes]) -> None:
    group = server.sentinel.groups.get(text(arguments[2]))
    if group is None:
        client.reply.null_array()
        return
    address = endpoint.client_address(server.sentinel, client, group.current_primary().address)
    client.reply.bulk_array([address.host.encode(), str(address.port).encode()])


def _is_down_by_address(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Reply to election.ask_peer() of another sentinel: whether the primary is down for us, and our vote.

    The reply has three elements: 1 or 0, the run ID of the candidate that has our vote, and the epoch of that vote.
    The run ID is `*` if the request does not ask for a vote, or if the vote is not on disk: after a crash, this
    sentinel could give it again.
    """
    sentinel = server.sentinel
    try:
        address, epoch = Address(text(arguments[2]), int(arguments[3])), int(arguments[4])
    except ValueError:
        client.reply.error(errors.NOT_AN_INTEGER)
        return
    run_id = text(arguments[5])
    group = _group_at(sentinel, address)
    is_down = group is not None and group.primary.down_since_ms is not None and not sentinel.in_tilt

    def reply(leader: str = "*", leader_epoch: int = 0) -> None:
        client.reply.array(3)
        client.reply.integer(int(is_down))
        client.reply.bulk_text(leader or "*")
        client.reply.integer(leader_epoch)

    if group is None or run_id == "*":
        reply()
        if group is not None and is_down:
            detection.note_question(sentinel, group)
    else:
        vote = election.give_vote(sentinel, group, epoch, run_id)
        server.reply_after_save = lambda is_saved: reply(*vote) if is_saved else reply()


def _group_at(sentinel: Sentinel, address: Address) -> Group | None:
    """If another shard's primary has got the address of a failed one, the question is about the failed one."""
    found = [group for group in sentinel.groups.values() if sentinel.same_address(group.primary.address, address)]
    return min(found, key=lambda group: group.primary.down_since_ms is None, default=None)


def _check_quorum(server: Server, client: Client, arguments: list[bytes]) -> None:
    group = _find_group(server, client, arguments[2])
    if group is None:
        return
    server.check_disk()
    usable = election.usable_voters(server.sentinel, group)
    problem = election.majority_problem(group, usable)
    present = active(server.sentinel, group)
    if present is not None and not problem:
        problem = voters.majority_problem(server.sentinel, group, present.voters)
    if not problem and (refusing := refusing_nodes(group)):
        problem = f"This Sentinel cannot vote: its auth-user lacks +replconf on {refusing}"
    if problem:
        if unable := [server.sentinel.can_save, *(peer.can_save for peer in group.peers.values())].count(False):
            problem += f". Sentinels that cannot write their files: {unable}"
        client.reply.error(f"NOQUORUM {usable} usable Sentinels. {problem}".encode())
    else:
        client.reply.simple(f"OK {usable} usable Sentinels. Quorum and failover authorization can be reached".encode())


def _failover(server: Server, client: Client, arguments: list[bytes]) -> None:
    if len(arguments) > 4:
        client.reply.error(errors.wrong_arity("sentinel|failover"))
        return
    group = _find_group(server, client, arguments[2])
    if group is None:
        return
    sentinel, is_coordinated = server.sentinel, len(arguments) == 4
    usable = election.usable_voters(sentinel, group)
    if is_coordinated and arguments[3].lower() != b"coordinated":
        client.reply.error(b"ERR Unknown failover option specified")
    elif group.failover is not None and not failover.is_stuck_in_election(sentinel, group):
        client.reply.error(b"INPROG Failover already in progress")
    elif is_coordinated and not handover.can_take_part(group.primary):
        client.reply.error(b"NOGOODPRIMARY Primary does not support FAILOVER command")
    elif is_coordinated and (problem := election.majority_problem(group, usable)):
        client.reply.error(f"NOQUORUM {usable} usable Sentinels. {problem}".encode())
    elif select_replica(sentinel, group, is_forced=not is_coordinated) is None and (
        is_coordinated or not synchronizes_soon(sentinel, group)
    ):
        client.reply.error(b"NOGOODSLAVE No suitable replica to promote")
    else:
        failover.start_manually(sentinel, group, is_coordinated=is_coordinated)
        client.reply.ok()


def _monitor(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Start to monitor a primary (SENTINEL MONITOR) or a cluster (SENTINEL MONITOR-CLUSTER)."""
    sentinel = server.sentinel
    name, host, port, quorum = exact_texts(arguments[2:])
    try:
        votes = _quorum(quorum)
        check_new_name(sentinel, name)
        check_host(sentinel, host)
        address = Address(host, port_number(port))
    except BadOption as error:
        client.reply.error(f"ERR {error}".encode())
        return
    timing = sentinel.timing
    options = Settings(votes, timing.default_down_after_ms, failover_timeout_ms=timing.default_failover_timeout_ms)
    if arguments[1].lower() == b"monitor-cluster":
        clusters.add_cluster(sentinel, name, address, options)
        sentinel.wake_at(sentinel.now_ms)
    else:
        groups.announce_monitor(sentinel, groups.add_group(sentinel, name, address, options))
    server.save_before_reply(client)


def _quorum(word: str) -> int:
    if not word.lstrip("-").isdigit():
        raise BadOption("Invalid quorum")
    return positive_quorum(word)


def _remove(server: Server, client: Client, arguments: list[bytes]) -> None:
    cluster = server.sentinel.clusters.get(text(arguments[2]))
    if cluster is not None:
        clusters.remove_cluster(server.sentinel, cluster)
        server.save_before_reply(client)
        return
    group = _find_group(server, client, arguments[2])
    if group is not None:
        groups.remove_group(server.sentinel, group)
        server.save_before_reply(client)


def _reset(server: Server, client: Client, arguments: list[bytes]) -> None:
    every_group = server.sentinel.groups.values()
    matching = [group for group in every_group if glob_match(arguments[2], group.name.encode())]
    for group in matching:
        groups.reset_group(server.sentinel, group)
    server.sentinel.save()
    client.reply.integer(len(matching))


_ADMIN: Final = "admin"
_NAME: Final = "<master-name>"
_ADDRESS: Final = "<name> <ip> <port> <quorum>"
_REPLICAS: Final = "Describe the replicas of a primary"
SUBCOMMANDS: Final = (
    Command(
        "sentinel|ckquorum",
        3,
        _check_quorum,
        "Check whether enough sentinels can be reached for a failover",
        _ADMIN,
        usage=_NAME,
    ),
    *debug.SUBCOMMANDS,
    *record.SUBCOMMANDS,
    *settings.SUBCOMMANDS,
    Command(
        "sentinel|failover",
        -3,
        _failover,
        "Start a failover. With COORDINATED it needs votes, and gives up rather than lose writes",
        _ADMIN,
        usage=f"{_NAME} [COORDINATED]",
    ),
    Command(
        "sentinel|get-master-addr-by-name", 3, _get_address, "Return the address of a primary", _ADMIN, usage=_NAME
    ),
    Command(
        "sentinel|is-master-down-by-addr",
        6,
        _is_down_by_address,
        "Answer whether a primary is down, and vote (sentinels send this)",
        _ADMIN,
        usage="<ip> <port> <current-epoch> <runid>",
    ),
    Command("sentinel|master", 3, _master, "Describe a primary", _ADMIN, usage=_NAME),
    Command("sentinel|masters", 2, _masters, "Describe all primaries", _ADMIN),
    Command("sentinel|monitor", 6, _monitor, "Monitor a primary", _ADMIN, usage=_ADDRESS),
    Command(
        "sentinel|monitor-cluster",
        6,
        _monitor,
        "Monitor every shard of a cluster",
        _ADMIN,
        usage=_ADDRESS,
        is_own=True,
    ),
    Command("sentinel|myid", 2, _my_id, "Return the ID of this sentinel", _ADMIN),
    Command("sentinel|remove", 3, _remove, "Stop monitoring a primary or a cluster", _ADMIN, usage=_NAME),
    Command("sentinel|replicas", 3, _replicas, _REPLICAS, _ADMIN, usage=_NAME),
    Command(
        "sentinel|reset",
        3,
        _reset,
        "Forget the replicas and sentinels of primaries and find them again",
        _ADMIN,
        usage="<pattern>",
    ),
    Command(
        "sentinel|sentinels",
        3,
        _sentinels,
        "Describe the other sentinels that monitor a primary",
        _ADMIN,
        usage=_NAME,
    ),
    Command("sentinel|slaves", 3, _replicas, _REPLICAS, _ADMIN, usage=_NAME),
)
COMMANDS: Final = (
    Command(
        "sentinel",
        -2,
        no_subcommand,
        "Show and change what this sentinel monitors",
        _ADMIN,
        subcommands=SUBCOMMANDS,
    ),
)
