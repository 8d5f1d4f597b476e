"""The state of a sentinel: the groups that it monitors, their nodes, the other sentinels, and the links to all of them.

    Sentinel          one process: its ID, its epoch, and all below; it collects the effects of the current step
      Group           a primary and its replicas, monitored under one name with one quorum
        Node          a data server; its place in the group tells which role it should have
        Peer          another sentinel that monitors the same group, and its latest answers
        Failover      the failover of this group that this sentinel leads, if there is one
      Cluster         a cluster whose shards are groups; see clusters.py
      Link            one connection to an address, shared by all instances there

These classes only hold data and small calculations. detection.py, election.py, failover.py, nodes.py and clusters.py
make the decisions. Times are monotonic milliseconds. None means "never".
"""

import enum
from collections import deque
from collections.abc import Callable
from random import Random

import attrs

from trivet_sentinel.machine.events import Announce, Crash, Effect, LogLine, Reach, Reply, SaveState
from trivet_sentinel.machine.timeline import Timeline
from trivet_sentinel.machine.timing import Timing
from trivet_wire.addresses import Address, is_local_only, is_loopback
from trivet_wire.lineage import Lineage, Position
from trivet_wire.promotion import OUTDATED_DELAY_MS, Copy, Wait
from trivet_wire.record.messages import Member, Report, Vote, Watermark
from trivet_wire.silence import SilenceLimit, down_after_text

NEVER_DUE_MS = 2**62
WAITING_SCRIPTS_MAX = 256
FEW_GROUPS_MAX = 6
DISCOVERY_SAVE_DELAY_MS = 500
RECENT_RESTART_MS = 10_000

OnReply = Callable[[Reply], None]


@attrs.frozen
class Credentials:
    """User and password for AUTH. With an empty password, AUTH is not sent."""

    user: str = ""
    password: str = ""


class Port(enum.Enum):
    """What a sentinel knows about the port of a node in a synchronous shard. A valid answer to PING resets it."""

    # The node has not closed the link, and no answer is overdue.
    IN_USE = enum.auto()
    PROBING = enum.auto()
    OPEN = enum.auto()
    CLOSED = enum.auto()


@attrs.define(eq=False)
class Link:
    """One connection to one address.

    Failure detection depends on `waiting_since_ms`: since then the server has not given a valid answer to PING. It is
    the time of the first unanswered PING or of the loss of the connection, whichever was earlier. Only a valid answer
    resets it to None.
    """

    id: int
    address: Address
    subscribes: bool
    credentials: Credentials
    waiting_since_ms: int | None
    last_pong_ms: int
    last_valid_pong_ms: int
    # When the server has last served clients: at its latest PONG, or before the long work that this PONG has told of.
    # The other valid answers mean that the server loads its data or has lost its primary.
    last_ready_ms: int = -NEVER_DUE_MS
    # For how long the server had been busy at its latest answer to PING.
    busy_ms: int = 0
    # The latest MISCONF: the server refuses writes because it cannot write its files.
    last_disk_error_ms: int = -NEVER_DUE_MS
    # The record of shared users about which the node has last asked on this connection.
    users_id: str = ""
    is_open: bool = False
    is_opening: bool = False
    is_subscribed: bool = False
    # Whether the server has refused the secret at the latest attempt.
    refuses_secret: bool = False
    retry_at_ms: int = -NEVER_DUE_MS
    # When the latest attempt to connect began, and how long the latest successful one took.
    attempted_ms: int = 0
    opening_ms: int = 0
    opened_ms: int = 0
    activity_ms: int = 0
    ping_sent_ms: int | None = None
    ping_outstanding: bool = False
    local_host: str = ""
    peer_host: str = ""
    # Whether the loss of the connection leads to a probe of the port: see links.py.
    is_probed: bool = False
    port: Port = Port.IN_USE
    probe_id: int = 0
    # Whether a node of a synchronous shard with `derives_limits` is at the other end.
    derives_limit: bool = False
    # How long the latest answers to PING have taken.
    delays_ms: deque[int] = attrs.field(factory=lambda: deque(maxlen=3))
    silence: SilenceLimit = attrs.field(factory=SilenceLimit)
    users: int = 1
    # The new names of commands at the server (sentinel rename-command), from their names in lower case.
    renamed_commands: dict[str, str] = attrs.field(factory=dict)
    pending: deque[OnReply] = attrs.field(factory=deque)


@attrs.frozen(eq=False)
class Order:
    """An order without a reply (orders.py). `link_id` names its connection: a link gets a new ID with each one."""

    link: Link
    link_id: int
    is_wanted: Callable[[], bool]
    on_loss: Callable[[], None] | None


@attrs.define(eq=False)
class Instance:
    """A node or another sentinel."""

    address: Address
    link: Link
    run_id: str = ""
    down_since_ms: int | None = None
    hello_sent_ms: int | None = None

    def is_connected(self) -> bool:
        return self.link.is_open


class Reconfiguration(enum.Enum):
    """The progress of a replica that must follow the promoted one."""

    NOT_SENT = enum.auto()
    SENT = enum.auto()
    IN_PROGRESS = enum.auto()
    DONE = enum.auto()


@attrs.frozen
class FinalPoint:
    """A replica's data, and their judgement, during the silence of its primary that has begun at `silent_since_ms`."""

    silent_since_ms: int
    lineage: Lineage
    copy: Copy
    # The replica has reached the returned primary before this sentinel has.
    is_after_return: bool = False


@attrs.frozen
class Sighting:
    """What the primary had at `time_ms`."""

    time_ms: int
    lineage: Lineage
    # The primary will report its next write. So while this sighting is the latest, there is no later write.
    is_final: bool = False
    # Fields of its INFO of which each write changes at least one; empty if they are unknown.
    counters: tuple[str, ...] = ()


@attrs.define(eq=False)
class Node(Instance):
    """A data server, with fields of its latest INFO. `role` is `master` or `slave`, as in INFO."""

    subscription: Link | None = None
    # When it answered again after it had been down.
    returned_ms: int | None = None
    info_text: str = ""
    # Why its release is too old to run beside this sentinel, or None.
    release_refusal: str | None = None
    info_sent_ms: int | None = None
    info_received_ms: int | None = None
    role: str = ""
    role_since_ms: int = 0
    primary_host: str = ""
    primary_port: int = 0
    primary_address_since_ms: int = 0
    primary_link_up: bool = False
    primary_link_down_ms: int = 0
    # As a replica, it has been connected to a primary since its start or its demotion.
    has_had_stream: bool = False
    # How it judges its own data as a replica; None for Redis.
    own_copy: Copy | None = None
    # What it had after the primary's last answer: see copies.py.
    final_point: FinalPoint | None = None
    # The latest INFO in which it had no link to a primary.
    seen_without_link_ms: int = -NEVER_DUE_MS
    # What the primary had, and this replica should have had by now; empty if it keeps up. See sightings.py.
    missed: Lineage = ()
    # Its INFO says that the voters of its cluster know of no write of the failed primary that it lacks.
    has_last_write: bool = False
    # The greatest offset that the nodes of its cluster have listed for it.
    gossiped_offset: int = 0
    # The offset of a snapshot that has fully arrived, while the replica loads it.
    arrived_offset: int | None = None
    # None until its first INFO.
    keeps_files: bool | None = None
    has_started_empty: bool = False
    # While it copies newer data from a replica after a restart: the replication ID of these data.
    recovered_id: str = ""
    # The IDs in its own INFO, if it is a node of a cluster and tells them.
    own_shard_id: str = ""
    own_node_id: str = ""
    priority: int = 100
    offset: int = 0
    # The replication IDs of its data (master_replid and master_replid2), without those of only zeros.
    history_ids: tuple[str, ...] = ()
    # The last offset under the second of these IDs.
    promotion_offset: int = 0
    is_announced: bool = True
    # Another node has replaced this primary, and its INFO does not say `slave` yet.
    was_demoted: bool = False
    # It was a replica until a restart, and has been a primary since, as its configuration file says.
    has_restarted_as_primary: bool = False
    # This sentinel has named the node as the primary until a switch, and has had no INFO of it since.
    may_have_clients: bool = False
    # The time of that switch, until the clients that were on their way to the node have arrived.
    replaced_ms: int | None = None
    # It has become a primary, and not by a restart, so another leader or an operator has promoted it.
    was_promoted: bool = False
    # What has given it its role since its start: `failover`, or `promotion` by REPLICAOF. Redis does not say that.
    last_switch: str = ""
    # When its INFO has shown a restart, if that was after the latest change of the group's primary.
    restarted_ms: int | None = None
    reattached_ms: int | None = None
    # While it loads its data, it refuses to change its role.
    is_loading: bool = False
    # It has refused the latest INFO, because it runs a long command.
    is_busy: bool = False
    # Our latest order to follow the primary was refused or lost, and the node has not followed since.
    has_missed_order: bool = False
    script_kill_sent: bool = False
    # It has reported the role of a replica, and has not been the primary since. Only such nodes can expire.
    is_known_replica: bool = False
    # When a primary's INFO listed it last, and with which address.
    listed_ms: int | None = None
    listed_as: Address | None = None
    # Since when the restarted server loads its data.
    rebooted_ms: int | None = None
    reconfiguration: Reconfiguration = Reconfiguration.NOT_SENT
    reconfiguration_changed_ms: int = 0
    # The node's name in its cluster's gossip; empty outside a cluster.
    node_id: str = ""
    # In a cluster that uses TLS between its nodes, its replicas name this port. 0: it has only that of its address.
    other_port: int = 0
    missing_polls: int = 0
    # For isolation.py: another node lists it as failed; the first and the latest time that it has agreed.
    has_failed_on_bus: bool = False
    isolated_since_ms: int | None = None
    isolated_ms: int = 0
    # From INFO, for record.py. They are empty for Redis.
    replication_mode: str = ""
    is_mode_chosen: bool = True
    member: Member = attrs.field(factory=lambda: Member("", ""))
    # Our latest report on the connection `report_link_id`. After an error: that error, and the time of the next try.
    report: Report | None = None
    report_link_id: int = 0
    report_sent_ms: int = 0
    report_refusal: str = ""
    report_due_ms: int = 0

    def is_connected(self) -> bool:
        """Return whether both links work. A node that refuses our credentials counts as not connected."""
        return self.link.is_open and self.subscription is not None and self.subscription.is_subscribed

    @property
    def lineage(self) -> Lineage:
        return tuple(map(Position, self.history_ids, (self.offset, self.promotion_offset)))

    def missing_since_ms(self) -> int | None:
        """Return since when this primary has not served: it is down, and may have been a replica or loading before."""
        if self.down_since_ms is None:
            return None
        role_since = self.role_since_ms if self.role == "slave" else self.down_since_ms
        return min(self.down_since_ms, role_since, self.rebooted_ms or self.down_since_ms)

    def has_just_restarted(self, now_ms: int) -> bool:
        return self.restarted_ms is not None and now_ms - self.restarted_ms < RECENT_RESTART_MS


@attrs.define(eq=False)
class Peer(Instance):
    """Another sentinel, with its latest answers about the group."""

    says_down: bool = False
    answered_ms: int | None = None
    asked_ms: int | None = None
    leader: str = ""
    leader_epoch: int = 0
    hello_received_ms: int = 0
    # None: the configuration file had it already.
    added_ms: int | None = None
    # Its name as a voter, as told on the connection `voter_link_id`; empty if it cannot vote.
    voter: str = ""
    voter_link_id: int = 0
    # Whether it can write its file, as its latest reply to a hello message has said.
    can_save: bool = True
    config_epoch: int = 0

    def can_vote(self) -> bool:
        return self.can_save and self.link.is_open and self.down_since_ms is None


@attrs.define
class Settings:
    """The options of a group, in the units of sentinel.conf."""

    quorum: int
    down_after_ms: int = 30_000
    # No user has chosen `down_after_ms`, so a synchronous shard may notice a vanished host sooner.
    derives_limits: bool = True
    failover_timeout_ms: int = 180_000
    parallel_syncs: int = 1
    outdated_replica_delay_ms: int = OUTDATED_DELAY_MS
    # 0: only an operator promotes a stale copy while the primary has files.
    stale_replica_delay_ms: int = 0
    # 0: a primary that restarts may load its data for any time.
    reboot_down_after_ms: int = 0
    # 0: they never expire.
    forget_replicas_after_ms: int = 0
    forget_sentinels_after_ms: int = 0
    replaces_lost_voters: bool = True
    auth_user: str = ""
    auth_pass: str = ""
    notification_script: str = ""
    client_reconfig_script: str = ""
    renamed_commands: dict[str, str] = attrs.field(factory=dict)

    @property
    def down_after(self) -> str:
        return down_after_text(self.down_after_ms, self.derives_limits)

    @property
    def credentials(self) -> Credentials:
        return Credentials(self.auth_user, self.auth_pass)


class FailoverState(enum.Enum):
    """The states of a failover, in their order. The values are Redis' names."""

    WAIT_START = "wait_start"
    SELECT_REPLICA = "select_slave"
    SEND_PROMOTION = "send_slaveof_noone"
    WAIT_PROMOTION = "wait_promotion"
    RECONFIGURE_REPLICAS = "reconf_slaves"
    UPDATE_CONFIG = "update_config"


@attrs.define(eq=False)
class Handover:
    """The request to the nodes to change roles. `ask_at_ms` is None if it was sent and got no error."""

    ask_at_ms: int | None
    # The replication ID of the primary at the start.
    history_id: str
    error: str = ""


@attrs.define(eq=False)
class Failover:
    """A failover that this sentinel leads."""

    epoch: int
    started_ms: int
    state: FailoverState
    # The run ID of the primary that the failover replaces.
    primary_run_id: str
    is_forced: bool = False
    # The primary has asked for it.
    is_invited: bool = False
    # SENTINEL FAILOVER COORDINATED has asked for it.
    is_coordinated: bool = False
    # A replica has taken over already: see successors.py.
    is_succession: bool = False
    handover: Handover | None = None
    promoted: Node | None = None
    # The replication offset and the copy of that node when it was selected.
    selected_offset: int = 0
    selected_copy: Copy = Copy.CURRENT
    promotion_sent_ms: int | None = None

    @property
    def is_manual(self) -> bool:
        return self.is_forced or self.is_coordinated

    @property
    def replica(self) -> Node:
        """Return the selected replica. There is one in all states after SELECT_REPLICA."""
        assert self.promoted is not None
        return self.promoted

    def is_promoted(self) -> bool:
        """Return whether the new primary has confirmed its role. From then on clients get the new address."""
        return self.state in (FailoverState.RECONFIGURE_REPLICAS, FailoverState.UPDATE_CONFIG)


@attrs.define(eq=False)
class Group:
    """A primary and its replicas under one name. `leader` is the candidate that got our vote in `leader_epoch`."""

    name: str
    primary: Node
    settings: Settings
    config_epoch: int = 0
    leader: str = ""
    leader_epoch: int = 0
    # The replication ID of the primary's data; empty if the primary has not told it since it became the primary.
    history_id: str = ""
    # The oldest comes first.
    sightings: deque[Sighting] = attrs.field(factory=deque)
    # For discovery.py: a node that this process has named as the primary has reported that role.
    has_seen_primary: bool = False
    # The group comes from a command, or from a file without saved state.
    is_from_template: bool = True
    replicas: dict[Address, Node] = attrs.field(factory=dict)
    peers: dict[str, Peer] = attrs.field(factory=dict)
    objectively_down_since_ms: int | None = None
    # The primary has been asking for a failover since then, and its latest request is valid until then.
    handover_since_ms: int = 0
    handover_until_ms: int = -NEVER_DUE_MS
    failover: Failover | None = None
    next_attempt_ms: int | None = None
    failed_attempts: int = 0
    # Why no failover begins, although the primary is objectively down.
    wait: Wait | None = None
    # When the latest stale sentinel was removed.
    peer_expired_ms: int | None = None
    timeline: Timeline = attrs.field(factory=Timeline)
    # The cluster and shard ID of this group; empty for a primary outside a cluster.
    cluster: str = ""
    shard_id: str = ""
    record_changed_ms: int = 0
    # When this sentinel has last promised or accepted; None if that version is decided.
    voted_ms: int | None = None
    # The value of `objectively_down_since_ms` at the latest promotion without an election.
    promoted_early_for_ms: int | None = None
    # What SENTINEL VOTERS has asked for, until the voters change.
    wanted_voters: tuple[str, ...] = ()

    def nodes(self) -> list[Node]:
        """Return the primary, then the replicas."""
        return [self.primary, *self.replicas.values()]

    def current_primary(self) -> Node:
        """Return the primary that clients must use: during a failover, the promoted replica once it has confirmed."""
        if self.failover is not None and self.failover.is_promoted():
            return self.failover.replica
        return self.primary

    def wants_handover(self, now_ms: int) -> bool:
        """Return whether the primary asks for a failover, because it shuts down."""
        return now_ms < self.handover_until_ms

    def voters(self) -> int:
        """Return how many sentinels monitor this group, this one included."""
        return len(self.peers) + 1

    def majority(self) -> int:
        """Return how many votes are a majority."""
        return self.voters() // 2 + 1


@attrs.define(eq=False)
class Cluster:
    """A monitored cluster. `seed` is the address in the configuration, `known_addresses` are those of all nodes."""

    name: str
    seed: Address
    settings: Settings
    known_addresses: list[Address] = attrs.field(factory=list)
    # From a node's ID to its shard's. It is empty if the nodes are Redis'.
    shard_ids: dict[str, str] = attrs.field(factory=dict)
    link: Link | None = None
    asked_ms: int | None = None
    answered_ms: int | None = None
    # The error with which the last node has refused CLUSTER SHARDS.
    refusal: str = ""
    # The last node that was asked reaches no majority, so its view may be old.
    is_cut_off: bool = False
    # Its reply to CLUSTER INFO, if that was LOADING. Its shards may then be those from before its restart.
    loading_error: Exception | None = None
    missing_polls: dict[str, int] = attrs.field(factory=dict)
    # The primaries that other sentinels have named while this one knew no node, by the names of their groups.
    heard_primaries: dict[str, Address] = attrs.field(factory=dict)


@attrs.define(eq=False)
class ScriptJob:
    """A script that runs or will run. `started_ms` is None while it waits until `due_ms`."""

    id: int
    arguments: tuple[str, ...]
    due_ms: int
    started_ms: int | None = None
    process_id: int = 0
    attempts: int = 0
    was_killed: bool = False


class SimulatedFailure(enum.Flag):
    """The moments at which SENTINEL SIMULATE-FAILURE ends the process. The values are those in INFO."""

    NONE = 0
    CRASH_AFTER_ELECTION = 1
    CRASH_AFTER_PROMOTION = 2


@attrs.define
class Options:
    """The options of the sentinel itself. Those of a group are in `Settings`."""

    announce_ip: str = ""
    announce_port: int = 0
    resolve_hostnames: bool = True
    announce_hostnames: bool = False
    deny_scripts_reconfig: bool = True
    sentinel_user: str = ""
    sentinel_pass: str = ""
    requirepass: str = ""
    server_secret: str = attrs.field(default="", repr=False)
    loglevel: str = "notice"
    port: int = 26379
    # Clients of this port get the external endpoints of nodes; 0: there is no such port.
    external_port: int = 0
    # The address at which such clients reach this sentinel.
    external_endpoint: Address | None = None
    # Clients of this address keep loopback addresses of nodes: see host_for_client().
    nat_gateway: str = ""

    @property
    def peer_credentials(self) -> Credentials:
        """Return the credentials for other sentinels: sentinel-pass, or else our own requirepass, as in Redis."""
        return Credentials(self.sentinel_user, self.sentinel_pass or self.requirepass)


@attrs.define(eq=False)
class Sentinel:
    """The whole state of a sentinel, and the effects of the current step."""

    my_id: str
    random: Random
    options: Options = attrs.field(factory=Options)
    timing: Timing = attrs.field(factory=Timing)
    simulated_failures: SimulatedFailure = SimulatedFailure.NONE
    current_epoch: int = 0
    groups: dict[str, Group] = attrs.field(factory=dict)
    clusters: dict[str, Cluster] = attrs.field(factory=dict)
    # The votes on records by the group's name, and the random part of our name as a voter: see record.py.
    votes: dict[str, Vote] = attrs.field(factory=dict)
    vote_token: str = ""
    # How far each shard has come, by the ID of its record. The driver saves them in the background.
    watermarks: dict[str, Watermark] = attrs.field(factory=dict)
    links: dict[tuple[Address, bool, Credentials], Link] = attrs.field(factory=dict)
    links_by_id: dict[int, Link] = attrs.field(factory=dict)
    orders: list[Order] = attrs.field(factory=list)
    resolved: dict[str, str] = attrs.field(factory=dict)
    # Our end of the links to other machines. Empty until there is such a link.
    outward_ip: str = ""
    # From a node's own address to the one for clients outside its network, as CLUSTER SHARDS gives them.
    external_endpoints: dict[Address, Address] = attrs.field(factory=dict)
    now_ms: int = 0
    tilt_since_ms: int | None = None
    tilt_until_ms: int = 0
    next_tick_ms: int = NEVER_DUE_MS
    # When to save the instances that have been found since the latest save.
    save_at_ms: int = NEVER_DUE_MS
    # False while the latest save has failed. No vote leaves the sentinel then. The driver sets it.
    can_save: bool = True
    effects: list[Effect] = attrs.field(factory=list)
    # Names of groups. The order of a dict is stable, so that equal seeds give equal runs.
    groups_to_review: dict[str, None] = attrs.field(factory=dict)
    topology_changed: bool = False
    next_link_id: int = 1
    # In the order of their events.
    scripts: list[ScriptJob] = attrs.field(factory=list)
    next_script_id: int = 1

    @property
    def in_tilt(self) -> bool:
        """Return whether this process was suspended so recently that it must not judge other servers."""
        return self.tilt_since_ms is not None

    @property
    def has_many_groups(self) -> bool:
        return len(self.groups) > FEW_GROUPS_MAX

    def wake_at(self, moment_ms: int) -> None:
        """Ask for a Tick at `moment_ms` at the latest."""
        if moment_ms < self.next_tick_ms:
            self.next_tick_ms = min(self.next_tick_ms, max(moment_ms, self.now_ms + 1))

    def is_due(self, moment_ms: int) -> bool:
        """Return whether `moment_ms` has come. If not, ask for a Tick at that time."""
        if self.now_ms < moment_ms:
            self.wake_at(moment_ms)
        return self.now_ms >= moment_ms

    def request_review(self, group: Group) -> None:
        """Ask for a review of `group` at the end of this step."""
        self.groups_to_review[group.name] = None

    def save(self) -> None:
        """Ask for the state to be saved before the next effects.

        The effects follow after the step. So one save, the first, writes all changes of the step.
        """
        self.save_at_ms = NEVER_DUE_MS
        if SaveState() not in self.effects:
            self.effects.append(SaveState())

    def save_discovery(self) -> None:
        """Ask for a save because an instance has been found. With many groups, wait for further ones.

        Each save writes all groups. A crash before it is like one before the discovery, because every vote saves.
        """
        if self.has_many_groups:
            self.save_at_ms = min(self.save_at_ms, self.now_ms + DISCOVERY_SAVE_DELAY_MS)
            self.wake_at(self.save_at_ms)
        else:
            self.save()

    def announce(self, name: str, text: str, group: Group | None = None, warning: bool = True) -> None:
        """Publish an event. A warning also goes to the group's notification script."""
        self.effects.append(Announce(name, text, warning, group.name if group else ""))
        if warning and group is not None and group.settings.notification_script:
            self.schedule_script(group.settings.notification_script, name, text)
        if group is not None:
            self.record_step(group, name, text)

    def record_step(self, group: Group, name: str, text: str) -> None:
        """Add an event to the group's timeline if it belongs to a failover."""
        group.timeline.record(name, text, str(self.announced_address(group.primary.address)), self.now_ms)

    def schedule_script(self, *arguments: str) -> None:
        """Run a script, whose path is the first argument. If too many scripts wait, the oldest one is dropped."""
        self.scripts.append(ScriptJob(self.next_script_id, arguments, self.now_ms))
        self.next_script_id += 1
        if len(self.scripts) > WAITING_SCRIPTS_MAX:
            self.scripts.remove(next(job for job in self.scripts if job.started_ms is None))

    def crash_if_simulated(self, moment: SimulatedFailure) -> None:
        """End the process if SENTINEL SIMULATE-FAILURE demands that at this moment."""
        if moment in self.simulated_failures:
            self.log("Sentinel CRASH because of SENTINEL simulate-failure")
            self.effects.append(Crash())

    def reach(self, step: str) -> None:
        self.effects.append(Reach(step))

    def log(self, text: str) -> None:
        self.effects.append(LogLine(text))

    def ip(self, host: str) -> str:
        """Return the IP address of the latest connection to `host`, or `host` itself if there was none.

        Debian maps a machine's own name to 127.0.1.1. That name gets the address by which other machines know it.
        """
        ip = self.resolved.get(host, host)
        return self.outward_ip if self.outward_ip and is_loopback(ip) and not is_local_only(host) else ip

    def announced_address(self, address: Address) -> Address:
        """Return `address` as other processes are told it: by IP address, or by name with announce-hostnames."""
        return address if self.options.announce_hostnames else Address(self.ip(address.host), address.port)

    def same_address(self, one: Address, other: Address) -> bool:
        """Return whether two addresses belong to one server, by host name or by IP address."""
        return one == other or (one.port == other.port and self.ip(one.host) == self.ip(other.host))

    def follows(self, node: Node, primary: Node) -> bool:
        """Return whether a replica has the address of `primary`."""
        ports = (primary.address.port, primary.other_port)
        return node.primary_port in ports and self.ip(node.primary_host) == self.ip(primary.address.host)

    def find_node(self, group: Group, address: Address) -> Node | None:
        for node in group.nodes():
            if self.same_address(node.address, address):
                return node
        return None

    def describe(self, group: Group, instance: Instance) -> str:
        """Return an instance as events name it: `KIND NAME IP PORT`, and `@ GROUP IP PORT` unless it is the primary."""
        primary = self.announced_address(group.primary.address)
        place = f"{group.name} {primary.host} {primary.port}"
        if instance is group.primary:
            return f"master {place}"
        address = self.announced_address(instance.address)
        name = f"sentinel {instance.run_id}" if isinstance(instance, Peer) else f"slave {address}"
        return f"{name} {address.host} {address.port} @ {place}"

    def announce_instance(self, name: str, group: Group, instance: Instance, extra: str = "") -> None:
        """Publish an event about one instance, with `extra` after its description."""
        self.announce(name, self.describe(group, instance) + extra, group, warning=name not in _NOTICES)


# Events that are no warnings.
_NOTICES = frozenset(
    {
        "+slave",
        "+sentinel",
        "+fix-slave-config",
        "+convert-to-slave",
        "+role-change",
        "-role-change",
        "+reboot",
        "+record",
        "+slave-reconf-sent",
        "+slave-reconf-sent-be",
        "-slave-reconf-sent-timeout",
        "+sentinel-address-switch",
        "+sentinel-invalid-addr",
        "+slave-reconf-inprog",
        "+slave-reconf-done",
        "+failover-state-send-slaveof-noone",
        "+failover-state-wait-promotion",
        "+sentinel-address-update",
    }
)
