"""One seed of the property: a search of a cluster equals a plain scan of its keys.

A seed is some rounds. In each, clients write, search and change definitions on any node while faults strike and slots
move. A search during a round must fail, or agree for each key with a value that the key may have had meanwhile. After
the round the cluster heals, and each node must answer exactly what a scan of the keys gives.
"""

import json
import math
from collections import Counter
from dataclasses import dataclass

from tests.simulation.failover_rules import voting_cluster
from tests.support.plain_search import plain_search
from trivet_deploy.internal.selftest.operator import Operator, primary_of
from trivet_deploy.internal.selftest.system import Deployment, System
from trivet_deploy.servers.simulated_host.clients import NoReply
from trivet_node.search.definitions import parse_create
from trivet_wire.connection import ErrorReply
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.slots import key_slot

SHAPES = (
    voting_cluster(3, 1),
    Deployment(shards=3, mode="sync"),
    Deployment(shards=3, mode="async"),
    Deployment(shards=2, mode="sync", replicas=2, appendfsync="always"),
    voting_cluster(3, 1, appendfsync=""),
)
CREATE = {
    "h": "FT.CREATE h ON HASH PREFIX 1 h: SCHEMA color TAG size NUMERIC SORTABLE title TEXT",
    "j": "FT.CREATE j ON JSON PREFIX 1 j: SCHEMA $.color AS color TAG $.size AS size NUMERIC $.title AS title TEXT",
}
DEFINITIONS = {name: parse_create(command.encode().split()) for name, command in CREATE.items()}
# Several keys share a slot, so that a move by keys has keys on both sides.
TAGS = ("a", "b", "c", "d")
KEYS = [f"{index}:{{{tag}}}{number}".encode() for index in CREATE for tag in TAGS for number in range(4)]
COLORS = ("red", "green", "blue")
WORDS = ("apple", "apples", "pear", "plum")
QUERIES = ("*", "*", "@color:{red|blue}", "@size:[20 70]", "apple", "p*|@size:[0 10]", "-@color:{green} pear", "pl*")
FAULTS = ("none", "restart", "failover", "handover", "pause", "partition", "restart_shard")
MOVES = ("none", "by_keys", "by_keys", "atomic")
EXTRA_CHANGES = (
    "FT.CREATE extra PREFIX 1 h: SCHEMA color TAG",
    "FT.CREATE extra PREFIX 1 h: SCHEMA size NUMERIC",
    "FT.ALTER extra SCHEMA ADD title TEXT",
    "FT.DROPINDEX extra",
)
# The errors that a fault may cause.
PASSING = ("CLUSTERDOWN", "LOADING", "MASTERDOWN")
_ROUND_MS = 1200
_SETTLE_MS = 2500


@dataclass
class Version:
    """A value of a key, None for a missing key, and the time until which a search may show it."""

    document: dict | None
    until_ms: float = math.inf


def run_seed(seed, rounds=3):
    """Run a seed, and return how often what has happened. Raises AssertionError."""
    with System(seed, SHAPES[seed % len(SHAPES)]) as system:
        system.form()
        run = Run(system)
        try:
            run.begin()
            for _ in range(rounds):
                run.play_round(run.random.choice(FAULTS), run.random.choice(MOVES))
                run.compare_with_scan()
        except AssertionError as error:
            error.add_note("\n".join(map(str, system.world.timeline[-150:])))
            raise
        return run.counts


def matching(index, query, documents):
    """Return the keys that a plain scan finds."""
    values = {
        key: document if index == "j" else {name.encode(): str(value).encode() for name, value in document.items()}
        for key, document in documents.items()
        if document is not None and key.startswith(index.encode())
    }
    return plain_search(DEFINITIONS[index], [b"FT.SEARCH", index.encode(), query.encode(), b"DIALECT", b"2"], values)


def search_request(index, query):
    return "FT.SEARCH", index, query, "NOCONTENT", "LIMIT", 0, len(KEYS) * 2, "DIALECT", 2


class Run:
    def __init__(self, system):
        self.system, self.world = system, system.world
        self.random = self.world.random_for("search")
        self.operator = Operator(system)
        self.is_sync = system.mode == "sync"
        self.counts = Counter()
        self.versions = {key: [Version(None)] for key in KEYS}
        self.has_extra = False
        # The keys, and the index `extra`, for which a change of this round has had an unknown outcome.
        self.uncertain = set()
        self.may_undo = False
        self.is_active = False

    def begin(self):
        self.world.network.latency_us = self.random.choice([500, 3000, 10_000])
        self.world.network.split_chance = 0.05
        for command in CREATE.values():
            assert self.system.call(self.random.choice(self.system.nodes), *command.split()) == b"OK"
        for key in KEYS:
            self.system.operator.complete(self._write(key, self._new_document()))
        self._settle()
        self.compare_with_scan()

    def play_round(self, fault, move):
        self.world.note(f"round: fault {fault}, move {move}", level="fault")
        self.is_active = True
        # Without synchronous replication, a fault can undo any write of the round, also one of MIGRATE.
        self.may_undo = fault != "none" and not self.is_sync
        clients = [self._keep_writing(KEYS[::2]), self._keep_writing(KEYS[1::2]), self._keep_changing()]
        activities = [self.system.operator.begin(each) for each in (*clients, self._keep_searching())]
        if move != "none":
            self._move_slot(is_atomic=move == "atomic")
        self.world.run(self.random.uniform(0, 20 * self.world.network.latency_us / 1000 + 30))
        getattr(self, f"_fault_{fault}")(self.random.choice(self.system.shards))
        self.system.heal()
        self.world.run(_ROUND_MS)
        self.system.expect(lambda: not self.operator.running, f"the move to end: {self.operator.problem}", 60_000)
        self.is_active = False
        self.system.expect(lambda: all(each.is_done for each in activities), "the clients to end")
        self._settle()
        self.counts.update([fault, move])

    def _settle(self):
        self.system.wait_until_whole()
        self.world.run(_SETTLE_MS)
        self.system.wait_until_whole()
        if any(node.state.table.migrating or node.state.table.importing for node in self._primaries()):
            self.system.operator.complete(self.operator.finish_moves())
            self._settle()

    def _primaries(self):
        return [node for node in self.system.nodes if node.is_primary]

    def _move_slot(self, is_atomic):
        slot = key_slot(self.random.choice(TAGS).encode())
        targets = [shard for shard in self.system.shards if not any(node.claims(slot) for node in shard)]
        for key in KEYS:
            if self.may_undo and key_slot(key) == slot:
                self.versions[key].append(Version(None))
        self.operator.start(self.operator.move_slot(slot, self.random.choice(targets), is_atomic=is_atomic))

    def _fault_none(self, shard):
        pass

    def _fault_restart(self, shard):
        self.random.choice(shard).kill()
        self.world.run(self.random.uniform(10, 400))

    def _fault_restart_shard(self, shard):
        for node in shard:
            node.kill()
        self.world.run(self.random.uniform(10, 1500))

    def _fault_failover(self, shard):
        primary_of(shard).kill()
        self.system.expect(lambda: primary_of(shard), "a failover")
        self.world.run(300)

    def _fault_handover(self, shard):
        self.system.ask(self.random.choice([node for node in shard if not node.is_primary]), "CLUSTER", "FAILOVER")

    def _fault_pause(self, shard):
        primary_of(shard).pause()
        self.world.run(self.random.uniform(200, 3500))

    def _fault_partition(self, shard):
        primary = primary_of(shard)
        self.world.cut([primary], self.system.others(primary))
        self.world.run(self.random.uniform(200, 3500))

    def _new_document(self):
        title = " ".join(self.random.sample(WORDS, 2))
        return {"color": self.random.choice(COLORS), "size": self.random.randrange(100), "title": title}

    async def _keep_writing(self, keys):
        while self.is_active:
            await self._write(self.random.choice(keys), self._new_document() if self.random.random() < 0.8 else None)
            await self.system.operator.sleep(self.random.uniform(0, 150))

    async def _write(self, key, document):
        if document is None:
            request = ["DEL", key]
        elif key.startswith(b"j"):
            request = ["JSON.SET", key, "$", json.dumps(document)]
        else:
            request = ["HSET", key, *(word for pair in document.items() for word in pair)]
        version = Version(document)
        self.versions[key].append(version)
        reply = await self._route(key, request)
        if isinstance(reply, NoReply):
            # The write may still run at any time.
            self.uncertain.add(key)
        elif isinstance(reply, ErrorReply):
            self.versions[key] = [each for each in self.versions[key] if each is not version]
        elif not self.may_undo and key not in self.uncertain:
            for older in self.versions[key][:-1]:
                older.until_ms = min(older.until_ms, self.world.now_ms)

    async def _route(self, key, request):
        """Send a request to the node that has a key, as a cluster client does."""
        nodes = self.system.nodes
        node = self.random.choice([each for each in nodes if each.claims(key_slot(key))] or nodes)
        reply = await self.system.operator.call(node, *request, limit_ms=500)
        if not (isinstance(reply, ErrorReply) and str(reply).startswith("ASK ")):
            return reply
        target = next(each for each in nodes if f" {each.address}:" in str(reply))
        try:
            with self.system.operator.process.fail_after(0.5):
                async with self.system.operator.connection(target) as connection:
                    await connection.call("ASKING")
                    return await connection.call(*request)
        except (OSError, TooSlowError):
            return NoReply("no reply from the target")

    async def _keep_changing(self):
        while self.is_active:
            command = self.random.choice(EXTRA_CHANGES)
            node = self.random.choice(self.system.nodes)
            reply = await self.system.request(node, *command.split(), limit_ms=15_000)
            if isinstance(reply, NoReply) or "may have" in str(reply):
                self.uncertain.add("extra")
            elif reply == b"OK":
                self.has_extra = "DROPINDEX" not in command
                self.counts["changes"] += 1
            if self.may_undo:
                self.uncertain.add("extra")
            await self.system.operator.sleep(self.random.uniform(0, 800))

    async def _keep_searching(self):
        while self.is_active:
            index, query = self.random.choice(list(CREATE)), self.random.choice(QUERIES)
            self.system.operator.begin(self.check_search(self.random.choice(self.system.nodes), index, query))
            await self.system.operator.sleep(self.random.uniform(0, 12 if self.operator.running else 150))
            if self.counts["searches"] - self.counts["answered"] - self.counts["failed"] > 8:
                await self.system.operator.sleep(200)

    async def check_search(self, node, index, query):
        began_ms, versions = self.world.now_ms, self.versions
        self.counts["searches"] += 1
        reply = await self.system.operator.call(node, *search_request(index, query), limit_ms=1500)
        if isinstance(reply, ErrorReply):
            assert isinstance(reply, NoReply) or str(reply).startswith(PASSING), f"{node.name} says {reply}"
            self.counts["failed"] += 1
            return
        self.counts["answered"] += 1
        self.counts["answered while a slot is open"] += any(each.state.table.migrating for each in self._primaries())
        total, *found = reply
        assert total == len(found) == len(set(found)), f"{node.name} counts a document twice: {reply}"
        possible = {
            b"%b %d" % (key, number): version.document
            for key in KEYS
            for number, version in enumerate(versions[key])
            if version.until_ms >= began_ms
        }
        hits = set(matching(index, query, possible))
        for key in KEYS:
            outcomes = {name in hits for name in possible if name.startswith(key + b" ")}
            assert (key in found) in outcomes, f"{node.name} is wrong about {key} in {query} from {began_ms:.0f} ms"

    def compare_with_scan(self):
        """Check all nodes of a cluster at rest, and take the scanned values as the state before the next round."""
        documents = self._scan()
        for key in KEYS:
            assert documents.get(key) in [each.document for each in self.versions[key]], f"{key} has a strange value"
        self.versions = {key: [Version(documents.get(key))] for key in KEYS}
        for node in self.system.nodes:
            for index in CREATE:
                query = self.random.choice(QUERIES)
                total, *found = self._ask(node, *search_request(index, query))
                assert (total, sorted(found)) == (len(found), matching(index, query, documents)), f"{node}: {query}"
        for index in CREATE:
            self._compare_reports(index, {key: each for key, each in documents.items() if key[:1] == index.encode()})
        self._compare_definitions()
        self.uncertain, self.may_undo = set(), False

    def _compare_reports(self, index, documents):
        node = self.random.choice(self.system.nodes)
        colors = Counter(each["color"].encode() for each in documents.values())
        assert sorted(self._ask(node, "FT.TAGVALS", index, "color")) == sorted(colors)
        info = self._ask(node, "FT.INFO", index)
        assert int(info[info.index(b"num_docs") + 1]) == len(documents)
        _, *rows = self._ask(node, "FT.AGGREGATE", index, "*", "GROUPBY", 1, "@color", "REDUCE", "COUNT", 0, "AS", "n")
        assert {row[1]: int(row[3]) for row in rows} == colors
        _, *smallest = self._ask(node, "FT.SEARCH", index, "*", "NOCONTENT", "SORTBY", "size", "LIMIT", 2, 5)
        assert smallest == sorted(documents, key=lambda key: (documents[key]["size"], key))[2:7]

    def _compare_definitions(self):
        assert len({node.server.search.catalog.digest() for node in self.system.nodes}) == 1, "the catalogs differ"
        names = set(self._ask(self.random.choice(self.system.nodes), "FT._LIST"))
        if "extra" in self.uncertain:
            self.has_extra = b"extra" in names
        assert names == {b"h", b"j", *[b"extra"] * self.has_extra}

    def _scan(self):
        documents = {}
        for node in self._primaries():
            for key in self._ask(node, "KEYS", "*"):
                if not node.claims(key_slot(key)):
                    continue
                if key.startswith(b"j"):
                    documents[key] = json.loads(self._ask(node, "JSON.GET", key))
                else:
                    color, size, title = self._ask(node, "HMGET", key, "color", "size", "title")
                    documents[key] = {"color": color.decode(), "size": int(size), "title": title.decode()}
        return documents

    def _ask(self, node, *request):
        reply = self.system.operator.complete(self.system.operator.call(node, *request))
        assert not isinstance(reply, ErrorReply), f"{node.name} answers {request} with {reply}"
        return reply
