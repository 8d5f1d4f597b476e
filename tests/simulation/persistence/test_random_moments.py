"""After random writes and events, a restore to a noted moment has the data of that moment.

Clients write all the time. The data are noted from the memory of the primaries, at the end of a millisecond: at random,
and just after steps of failovers, rewrites and slot moves. With all disks, no moment may be refused. Without one, a
moment may be refused, or may come from a replica with a warning. A moment near a step of a clock may be refused, too.
"""

import contextlib
import gc

import attrs
import pytest

from tests.support.amount import scaled
from tests.support.moments import Reports, data_in_memory, history_of, library, now_ms, restored_data, with_history
from trivet_deploy.admin.undo import history as history_module
from trivet_deploy.admin.undo import journal, shards
from trivet_deploy.admin.undo.files import HistoryError
from trivet_deploy.admin.undo.history import Moment
from trivet_deploy.internal.selftest.system import GROUP
from trivet_node.server.failover.roles import PROMOTED
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

SHAPES = (
    with_history(shards=3),
    with_history(replicas=2, sentinels=3),
    with_history(shards=2, sentinels=3, mode="sync"),
    with_history(replicas=2, sentinels=3, mode="sync", appendfsync="always"),
)
STEP_MAX_MS = 8000
TAGS = "abcdef"
# These have keys in a second database, so their slots cannot move key by key.
TAGS_IN_TWO_DATABASES = "ef"
SCRIPT = "redis.call('INCR', KEYS[1]) return redis.call('LPUSH', KEYS[2], redis.call('TIME')[2])"


@pytest.fixture(autouse=True)
def _quick_collections():
    """Each replay ends with a collection of garbage, which need not visit all objects of the test run."""
    gc.freeze()
    yield
    gc.unfreeze()


def random_requests(random, tag):
    key, number = f"{{{tag}}}{random.randrange(2)}", random.randrange(1000)
    common = [
        [("SET", f"{key}text", f"\r\n#ms:{number}\r\n*1\r\n$4\r\nEXEC\r\n")],
        [("SET", f"{key}brief", number, "PX", 1 + 3 * number)],
        [("HSET", f"{key}hash", number % 5, number), ("HPEXPIRE", f"{key}hash", 5 * number, "FIELDS", 1, number % 3)],
        [("SADD", f"{key}set", number, -number), ("SPOP", f"{key}set")],
        [("ZINCRBY", f"{key}zset", 0.1, number % 5)],
        [("XADD", f"{key}stream", "MAXLEN", 3, "*", "number", number)],
        [("JSON.SET", f"{key}json", "$", f"[{number}]")],
        [("DEL", f"{key}text", f"{key}list", f"{key}set")],
        [("MULTI",), ("INCRBY", f"{key}here", number), ("DECRBY", f"{key}there", number), ("EXEC",)],
        [("EVAL", SCRIPT, 2, f"{key}here", f"{key}list")],
        [("SELECT", int(tag in TAGS_IN_TWO_DATABASES)), ("INCR", f"{key}here")],
    ]
    rare = [
        ("FLUSHALL",),
        ("FUNCTION", "LOAD", "REPLACE", library(tag, number)),
        ("FT.CREATE", f"index{number % 3}", "SCHEMA", number % 5, "NUMERIC"),
        ("FT.DROPINDEX", f"index{number % 3}"),
    ]
    return random.choice(common) if random.random() < 0.93 else random.choices(rare, (1, 3, 3, 1))


class Run:
    def __init__(self, system):
        self.system, self.world = system, system.world
        self.random = self.world.random_for("moments")
        self.noted = {}
        # The node of each shard that was promoted last.
        self.primaries = [shard[0] for shard in system.shards]
        self.is_over = False

    def play(self, events=None):
        if events is None:
            events = ["move_atomically", "move_key_by_key"] if self.system.shape.shards else []
            others = ["rewrite", "restart", "crash", "cut_off", "freeze", "hand_over"]
            events += self.random.sample(others, len(others) - len(events))
            self.random.shuffle(events)
        self.world.step_watchers.append(self._see_step)
        self.system.operator.begin(self._keep_writing())
        self.world.run(1000)
        for event in events:
            self.world.note(event, level="fault")
            getattr(self, event)()
            self.system.heal()
            self.system.wait_until_whole()
            self.world.run(200)
        self.is_over = True
        self.world.run(2500)
        return self

    def _see_step(self, node, step):
        if step == PROMOTED:
            self.primaries[self.system.shards.index(self.system.shard_of(node))] = node
        if step.startswith(("role:", "rewrite:", "slot move:", "key move:")) and self.random.random() < 0.4:
            self._note_soon()

    def _note_soon(self):
        scheduler = self.world.scheduler
        scheduler.call_later(999 - scheduler.now_us % 1000, self._note)

    def _note(self):
        at_ms, data = now_ms(self.system), self._data()

        def confirm():
            # A write in this very microsecond can run after the first look.
            if data and not self.is_over and data == self._data():
                self.noted[at_ms] = data

        self.world.scheduler.call_later(1, confirm)

    def _data(self):
        is_loading = any(node.is_up and not node.is_ready for node in self.primaries)
        # A moment is only as exact as the clocks of its primaries.
        is_inexact = any(node.clock.offset_ms for node in self.primaries)
        return None if is_loading or is_inexact else data_in_memory(*self.primaries)

    async def _keep_writing(self):
        while not self.is_over:
            tag = self.random.choice(TAGS)
            slot = key_slot(tag.encode())
            # Deposed primaries get writes, too.
            if nodes := [node for node in self.system.nodes if node.claims(slot)]:
                self.system.operator.begin(self._write(self.random.choice(nodes), random_requests(self.random, tag)))
            await self.system.operator.sleep(self.random.choice((0, 1, 30, 100)))

    async def _write(self, node, requests):
        operator = self.system.operator
        with contextlib.suppress(OSError, TooSlowError), operator.process.fail_after(0.5):
            async with operator.connection(node) as connection:
                for request in requests:
                    if self.random.random() < 0.04:
                        self._note_soon()
                    await connection.call(*request)

    def rewrite(self):
        for node in self.system.nodes:
            self.system.ask(node, "BGREWRITEAOF")
            self.world.run(self.random.randrange(60))

    def restart(self):
        node = self.random.choice(self.system.nodes)
        node.terminate()
        self.system.expect(lambda: not node.is_up, "the shutdown")
        self.world.run(self.random.randrange(500))

    def crash(self):
        node = self.random.choice(self.primaries)
        self.system.ask(node, "BGREWRITEAOF")
        self.world.run(self.random.randrange(200))
        node.kill()
        self._note_soon()
        self.world.run(self.random.choice((50, 3000)))

    def cut_off(self):
        node = self.random.choice(self.primaries)
        self.world.cut([node], self.system.others(node))
        self._outlast(node)

    def freeze(self):
        node = self.random.choice(self.primaries)
        node.pause()
        self._outlast(node)

    def _outlast(self, node):
        self.world.run_until(lambda: node not in self.primaries, 5000)
        self.world.run(500)
        self._note_soon()

    def hand_over(self):
        if self.system.shape.shards:
            replicas = [node for node in self.system.nodes if node not in self.primaries]
            self.system.call(self.random.choice(replicas), "CLUSTER", "FAILOVER")
        else:
            self.system.call(self.system.sentinels[0], "SENTINEL", "FAILOVER", GROUP)
        self.world.run(500)

    def step_clock(self):
        """One node's clock is wrong, and is corrected before or after a failover of its shard."""
        primary = self.random.choice(self.primaries)
        shard = self.system.shard_of(primary)
        node = self.random.choices(shard, [1 if each is primary else 3 for each in shard])[0]
        node.clock.offset_ms = self.random.choice((-1, 1)) * self.random.randrange(1500, STEP_MAX_MS)
        self.world.run(self.random.choice((300, 2000)))
        if self.random.random() < 0.5:
            node.clock.offset_ms = 0
        self.random.choice(
            (primary.kill, primary.pause, lambda: self.world.cut([primary], self.system.others(primary)))
        )()
        self._outlast(primary)
        node.clock.offset_ms = 0

    def outlast_steps(self):
        self.world.run(STEP_MAX_MS + 1000)
        self._note_soon()

    def _choose_move(self, tags=TAGS):
        slot = key_slot(self.random.choice(tags).encode())
        source = next(node for node in self.primaries if node.claims(slot))
        return slot, source, self.random.choice([node for node in self.primaries if node is not source])

    def move_atomically(self):
        slot, source, target = self._choose_move()
        self.system.call(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target.state.myself.id)
        if self.random.random() < 0.4:
            self.world.run(self.random.uniform(0, 15))
            self.random.choice((source, target)).kill()
        self.world.run(300)

    def _insist(self, node, *request):
        self.system.expect(lambda: self.system.call(node, *request) == b"OK", f"OK to {request}", 5000)

    def move_key_by_key(self):
        slot, source, target = self._choose_move(TAGS.removesuffix(TAGS_IN_TWO_DATABASES))
        self._insist(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", source.state.myself.id)
        self._insist(source, "CLUSTER", "SETSLOT", slot, "MIGRATING", target.state.myself.id)
        for key in self.system.call(source, "CLUSTER", "GETKEYSINSLOT", slot, 100):
            assert self.system.call(source, "MIGRATE", target.address, target.port, key, 0, 1000) in (b"OK", b"NOKEY")
        for node in self.random.sample((source, target), 2):
            self._insist(node, "CLUSTER", "SETSLOT", slot, "NODE", target.state.myself.id)
            self._note_soon()
            self.world.run(2)


def check_all_disks(run, directory):
    with history_of(run.system.nodes, directory) as history:
        for at_ms, data in run.noted.items():
            assert restored_data(history, Moment(at_ms), directory) == data, f"other data at {at_ms}"
        # After the last noted moment, a replica's files can end later than its primary's, which is another period.
        first_ms, last_ms = [period for period in history.coverage() if period[0] <= max(run.noted)][-1]
        assert first_ms <= min(run.noted), history.why_uncovered(first_ms - 1)
        assert last_ms >= max(run.noted)


def check_skimming(run, directory):
    """A listing leaves parts of the files out, and must find what it would find in all commands."""
    key = b"{a}0here"

    def needed(changes):
        names = (b"DEL", b"UNLINK", b"FLUSHALL")
        return [each for each in changes if each.arguments[0] in names or key in each.arguments or each.at_ms == at_ms]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(journal, "_PIECE_BYTES", 300)
        patch.setattr(journal, "_PARSED_BYTES", 0)
        with history_of(run.system.nodes, directory) as history:
            everything = list(history.changes(Reports()))
            at_ms = run.random.choice(everything).at_ms
            skimmed = list(history.changes(Reports(), journal.Wanted(key, at_ms)))
    assert needed(skimmed) == needed(everything)
    assert len(skimmed) < len(everything)


def check_lost_disks(run, directory):
    lost = run.random.sample(run.system.nodes, run.random.choice((1, 2)))
    with history_of([node for node in run.system.nodes if node not in lost], directory) as history:
        for at_ms, data in list(run.noted.items())[::2]:
            reports = Reports()
            with contextlib.suppress(HistoryError):
                is_equal = restored_data(history, Moment(at_ms), directory, reports) == data
                assert is_equal or "stands in" in " ".join(reports.notes), f"other data at {at_ms} without {lost}"


@pytest.mark.parametrize("seed", range(scaled(2)))
def test_a_restore_has_the_data_of_its_moment(simulate, tmp_path, seed):
    run = Run(simulate(SHAPES[seed % len(SHAPES)], seed)).play()
    assert len(run.noted) >= 5
    check_all_disks(run, tmp_path)
    check_lost_disks(run, tmp_path)
    check_skimming(run, tmp_path)


@pytest.mark.release
@pytest.mark.parametrize("seed", range(scaled(2)))
def test_after_a_step_of_a_clock_a_restore_has_the_right_data_or_refuses(simulate, tmp_path, seed):
    run = Run(simulate(SHAPES[1 + seed % 3], seed)).play(["step_clock", "outlast_steps"])
    refusals = {}
    with history_of(run.system.nodes, tmp_path) as history:
        for at_ms, data in run.noted.items():
            refusals[at_ms] = history.why_uncovered(at_ms)
            assert refusals[at_ms] or restored_data(history, Moment(at_ms), tmp_path) == data, f"other data at {at_ms}"
    assert refusals[max(refusals)] is None


@pytest.mark.parametrize(
    ("event", "owner", "name", "mistake"),
    [
        ("rewrite", journal.Span, "offset_after", lambda right: lambda span, at_ms: right(span, at_ms + 1)),
        ("move_key_by_key", history_module, "_receivers", lambda _: lambda *_: []),
        (
            "cut_off",
            shards,
            "_first_seen_ms",
            lambda right: lambda term: right(term) + 1000 * term.is_promoted,
        ),
    ],
    ids=["a millisecond too much", "no keys from the target", "the deposed primary counts"],
)
def test_the_property_finds_a_planted_mistake(simulate, tmp_path, monkeypatch, *, event, owner, name, mistake):
    monkeypatch.setattr(owner, name, mistake(getattr(owner, name)))
    shape = SHAPES[1] if event == "cut_off" else attrs.evolve(SHAPES[0], shards=2, replicas=0)

    def check_seeds():
        for seed in range(10):
            check_all_disks(Run(simulate(shape, seed)).play([event]), tmp_path)

    with pytest.raises(AssertionError, match="other data"):
        check_seeds()
