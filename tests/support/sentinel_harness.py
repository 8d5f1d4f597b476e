"""A sentinel machine for tests: its effects are collected, and tests provide its events."""

from random import Random
from typing import Any

import hiredis

from trivet_sentinel.commands.state import Client, Server
from trivet_sentinel.commands.table import CATALOG, TABLE, execute
from trivet_sentinel.machine import groups
from trivet_sentinel.machine.events import Announce, Effect, LinkOpened, OpenLink, Received, SaveState, Tick, Transmit
from trivet_sentinel.machine.machine import SentinelMachine
from trivet_sentinel.machine.state import Group, Link, Sentinel, Settings
from trivet_wire.acl.users import Users
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.process.host import SystemHost

MY_ID = "a" * 40
OTHER_ID = "b" * 40
THIRD_ID = "c" * 40
PRIMARY = Address("10.0.0.1", 6379)
REPLICA = Address("10.0.0.2", 6379)
SECOND_REPLICA = Address("10.0.0.3", 6379)


class SentinelHarness:
    """One machine that monitors the group `m`, on a clock that only advance() moves."""

    def __init__(self, quorum: int = 2, down_after_ms: int = 1000) -> None:
        self.now_ms = 1_000_000
        self.sentinel = Sentinel(MY_ID, Random(1), now_ms=self.now_ms)
        self.machine = SentinelMachine(self.sentinel)
        self.server = Server(SystemHost(), self.machine, "", self.now_ms, TABLE, Users(CATALOG))
        self.client = self.server.connect("10.9.9.9:1", "10.9.9.1:26379", self.now_ms)
        self.effects: list[Effect] = []
        # Hosts that do not reply, and hosts that load their data.
        self.dead: set[str] = set()
        self.loading: set[str] = set()
        # Other replies to PING than PONG, by host.
        self.pongs: dict[str, Any] = {}
        # Hosts that refuse INFO, because they run a long command.
        self.busy: set[str] = set()
        # Hosts whose ACL permits no CLUSTER command.
        self.refusing: set[str] = set()
        # The fields of INFO by host, and the replies of sentinels about the primary.
        self.info: dict[str, dict[str, str]] = {}
        self.verdicts: dict[str, list[Any]] = {}
        # The replies of every node of a cluster about its shards and its epoch.
        self.account: list[Any] = []
        self.shard_ids: Any = []
        self.cluster_epoch = 1
        self.exec_reply: Any = b"OK"
        self.takeover_reply: Any = b"OK"
        settings = Settings(quorum, down_after_ms=down_after_ms)
        self.group: Group = groups.add_group(self.sentinel, "m", PRIMARY, settings)
        self.sentinel.wake_at(self.now_ms)
        self.advance(1)

    def add_peer(self, run_id: str, host: str) -> None:
        """Add another sentinel that monitors the group."""
        groups.add_peer(self.sentinel, self.group, run_id, Address(host, 26379))

    def add_replicas(self) -> None:
        """Add two replicas to the group."""
        for address in (REPLICA, SECOND_REPLICA):
            groups.add_replica(self.sentinel, self.group, address)

    def step(self, event: Any) -> list[Effect]:
        """Give an event to the machine. Return its effects, which are also recorded."""
        effects = self.machine.step(event, self.now_ms)
        self.machine.check_invariants()
        self.effects += effects
        return effects

    def advance(self, duration_ms: int) -> None:
        """Move the clock, with a Tick at every deadline."""
        end = self.now_ms + duration_ms
        while self.machine.next_tick_ms() <= end:
            self.now_ms = max(self.now_ms, self.machine.next_tick_ms())
            self.step(Tick())
        self.now_ms = end

    def open_links(self) -> None:
        """Open every requested connection, except those to hosts in `dead`."""
        for effect in [effect for effect in self.effects if isinstance(effect, OpenLink)]:
            if effect.host not in self.dead:
                self.effects.remove(effect)
                self.step(LinkOpened(effect.link_id, "10.9.9.1", effect.host))

    def answer(self, link: Link, *replies: Any) -> None:
        """Reply to the oldest requests on a link."""
        for reply in replies:
            self.step(Received(link.id, reply))

    def reply_on_link(self, link: Link) -> None:
        """Reply to all pending requests on a link, as `info` and `verdicts` say."""
        sent = [effect for effect in self.effects if isinstance(effect, Transmit) and effect.link_id == link.id]
        host = link.address.host
        text = "".join(f"{name}:{value}\r\n" for name, value in self.info.get(host, {}).items())
        pong = ErrorReply("LOADING Redis is loading the dataset in memory") if host in self.loading else b"PONG"
        pong = self.pongs.get(host, pong)
        replies = {"PING": pong, "INFO": text.encode(), "SENTINEL": self.verdicts.get(host, [0, b"*", 0])}
        if host in self.busy:
            replies["INFO"] = ErrorReply("BUSY a command has been running for long")
        replies["EXEC"] = self.exec_reply
        for effect in sent[len(sent) - len(link.pending) :]:
            name = effect.arguments[0]
            reply = self._cluster_reply(host, effect.arguments) if name == "CLUSTER" else replies.get(name, b"OK")
            self.answer(link, reply)

    def _cluster_reply(self, host: str, arguments: tuple[str, ...]) -> Any:
        if host in self.refusing:
            return ErrorReply("NOPERM this user has no permissions to run the 'cluster' command")
        if host in self.loading and arguments[1] not in ("SHARDS", "SHARD-IDS"):
            return ErrorReply("LOADING Redis is loading the dataset in memory")
        epoch = f"cluster_current_epoch:{self.cluster_epoch}\r\n".encode()
        replies = {
            "INFO": epoch,
            "SHARD-IDS": self.shard_ids,
            "SHARDS": self.account,
            "FAILOVER": self.takeover_reply,
        }
        return replies.get(arguments[1], b"OK")

    def reply_to_all(self) -> None:
        """Reply to all pending requests of hosts that are not in `dead`."""
        for link in list(self.sentinel.links.values()):
            if link.address.host not in self.dead and link.is_open:
                self.reply_on_link(link)

    def run(self, duration_ms: int, step_ms: int = 50) -> None:
        """Move the clock in steps. After each, hosts that are not in `dead` accept connections and reply."""
        for _ in range(duration_ms // step_ms):
            self.advance(step_ms)
            self.open_links()
            self.reply_to_all()

    def sent(self, link: Link, command: str) -> list[tuple[str, ...]]:
        """Return the requests with this name that were sent on a link."""
        sent = [effect for effect in self.effects if isinstance(effect, Transmit) and effect.link_id == link.id]
        return [effect.arguments for effect in sent if effect.arguments[0] == command]

    def event_names(self) -> list[str]:
        """Return the names of all published events."""
        return [effect.name for effect in self.effects if isinstance(effect, Announce)]

    def event_count(self, beginning: str) -> int:
        """Return the number of events that begin with `beginning`, such as `+sdown master`."""
        events = [f"{effect.name} {effect.text}" for effect in self.effects if isinstance(effect, Announce)]
        return sum(1 for event in events if event.startswith(beginning))

    def command(self, *arguments: str, client: Client | None = None) -> Any:
        """Run a command of a client and return its reply. Errors are returned as hiredis.ReplyError."""
        caller = client or self.client
        effects = execute(self.server, caller, [argument.encode() for argument in arguments], self.now_ms)
        self.effects += effects
        self.machine.check_invariants()
        self.server.confirm_save(True)
        reader = hiredis.Reader(encoding="utf-8")
        reader.feed(caller.reply.take())
        return reader.gets()

    def save_count(self) -> int:
        """Return how often the machine has requested to save its state."""
        return sum(1 for effect in self.effects if isinstance(effect, SaveState))
