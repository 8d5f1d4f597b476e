"""One run of the client with random options, callers and faults. Each check names a promise of docs/client.md.

No fault undoes a write of these servers, so their data show what has run. Each pipeline has keys of its own, and
each write leaves its tag in them.
"""

import itertools
import random
from contextlib import suppress
from functools import partial
from time import monotonic

import anyio

from tests.simulation.client.applications import connect, machine_of, refusing_only, repeatedly, together
from trivet_client import ClientError, ClusterUnavailable, ConnectionLost, NearCache, ServerError
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer

OPTIONS = {
    "retry_lost": ("safe", "always", "never"),
    "read_from_replicas": (False, True),
    "retry_timeout_s": (0, 0.02, 0.5, 3, 3),
    "response_timeout_s": (0.3, 5),
    "max_connections_per_node": (2, 1024),
    "near_cache": (None, NearCache(max_entries=6)),
}
FORMS = ("SET A #", "SET A #", "MSET A # B #", "APPEND A #", "APPEND A #", "GET A", "GET A", "MGET A B")
# A held request could run after its repetition, and so break any order.
KINDS = {LocalServer: ["lost_reply", "lost_request", "pause"]}
KINDS[LocalSentinels] = [*KINDS[LocalServer], "kill", "partition", "lag", "failover"]
KINDS[LocalCluster] = [*KINDS[LocalSentinels], "slot_move"]
TOPICS = ("news", "{a}", "{b}")
TRUSTED_SILENCE_S = 2
TTL_S = 0.2


class Run:
    def __init__(self, shell, servers, **options):
        self.shell, self.servers = shell, servers
        self.options = {name: random.choice(values) for name, values in OPTIONS.items()} | options
        self.options["protocol"] = 3 if self.options["near_cache"] else random.choice((2, 3))
        self._numbers = itertools.count()
        # The commands and the outcomes of each pipeline.
        self._ended = []
        # For each counter, the values that writers have got, and when. The same for the key with a TTL.
        self._counted = {"near:{a}": [], "near:{b}": []}
        self._own_counts = dict.fromkeys(self._counted, 0)
        self._expires_at = {}
        self._published = {topic: [] for topic in TOPICS}

    async def run(self):
        shell, servers = self.shell, self.servers
        kinds = KINDS[type(servers)]
        async with connect(shell, servers, retry_lost="never") as self.other:
            async with connect(shell, servers, client_name="app", **self.options) as self.client:
                patient = self.client.with_options(retry_timeout_s=10)
                async with patient.subscribe(TOPICS[0], shard_channels=TOPICS[1:]) as messages:
                    await together(partial(self._listen, messages), partial(self._work, kinds, messages))
                self._check_leaks()
            await anyio.sleep(0.1)
            listings = [server.call("CLIENT", "LIST") for server in servers.servers]
            assert not any(b"name=app" in each for each in listings), "leak: a connection after close()"
            for commands, outcomes in self._ended:
                await self._check_pipeline(commands, outcomes)

    async def _work(self, kinds, messages):
        steps = [(self._call, 8, 4), (self._read, 10, 2), (self._write, 8, 1), (self._publish, 10, 1)]
        async with self.servers.chaos(kinds=kinds):
            await together(*(partial(repeatedly, *each) for each in steps), partial(repeatedly, self._refuse, 5, 1))
        # The client finds the present primaries and subscribes again.
        await self.other.refresh_topology()
        await self.client.with_options(retry_timeout_s=10).refresh_topology()
        await anyio.sleep(2)
        for key in ("{a}", "{b}"):
            await self.client.with_options(retry_timeout_s=0.1).incr(key)
        await self._publish()
        await anyio.sleep(0.1)
        messages.close()

    async def _refuse(self):
        async with refusing_only(self.servers, *random.sample(("set", "mset", "append", "get", "mget"), 2)):
            await anyio.sleep(random.choice((0.05, 0.3)))

    # Pipelines.

    async def _call(self):
        kind = random.choice(("plain",) * 5 + ("blocking", "wait", "transaction"))
        slots = random.choice("ab") if kind in ("wait", "transaction") else "ab"
        number, commands = next(self._numbers), []
        for index, form in enumerate(random.choices(random.sample(FORMS, 3), k=random.choice((1, 2, 3, 8)))):
            slot = random.choice(slots)
            first, second = random.sample([f"{{{slot}}}{number}:1", f"{{{slot}}}{number}:2"], 2)
            words = {"A": first, "B": second, "#": f"{number}.{index},"}
            commands.append([words.get(word, word) for word in form.split()])
        block_s = {"blocking": random.choice((0.1, 1)), "wait": 0.6}.get(kind, 0)
        if kind == "blocking":
            commands.insert(random.randrange(len(commands)), ["BLPOP", f"{{{random.choice(slots)}}}none", block_s])
        pipeline = self.client.pipeline(transaction=kind == "transaction")
        for command in commands:
            pipeline.command(*command)
        if kind == "wait":
            pipeline.wait(random.choice((1, 2)), 600)
        outcomes = [ConnectionLost("cancelled")] * len(commands)
        started_at, timeout_s = monotonic(), self.options["retry_timeout_s"]
        with anyio.move_on_after(random.choice((0.0001, 0.1)) if random.random() < 0.15 else 60):
            try:
                outcomes = await pipeline.execute(raise_on_error=False)
            except ClientError as error:
                outcomes = [error] * len(commands)
        # After a long block, a new fault gets the whole timeout again.
        limit_s = block_s + timeout_s * (2 if block_s else 1) + 0.01 if timeout_s else 59
        assert monotonic() - started_at <= limit_s, "deadline: a call ends late"
        self._ended.append((commands, outcomes[: len(commands)]))

    async def _check_pipeline(self, commands, outcomes):
        keys = sorted({word for command in commands if command[0] != "BLPOP" for word in _keys(command)})
        final = {key: (await self.other.get(key) or b"").decode() for key in keys}
        told = f"{self.options}: {list(zip(commands, outcomes, strict=True))}, then {final}"
        for command, outcome in zip(commands, outcomes, strict=True):
            assert not isinstance(outcome, ServerError), told
            if command[0] in ("SET", "MSET", "APPEND"):
                runs = final[command[1]].count(command[-1])
                assert not (runs and isinstance(outcome, ClusterUnavailable)), f"a failed call has run: {told}"
                assert runs <= 1 or self.options["retry_lost"] == "always", f"a call has run twice: {told}"
        if self.options["retry_lost"] == "always":
            _check_repeated(commands, outcomes, final, told)
        else:
            assert final in _possible_ends(commands, outcomes, keys), f"order: {told}"

    # The near cache.

    async def _write(self):
        key, client = random.choice(list(self._counted)), random.choice((self.client, self.other))
        with suppress(ClusterUnavailable, ConnectionLost):
            count = await client.incr(key)
            self._counted[key].append((count, monotonic()))
            if client is self.client:
                self._own_counts[key] = count
            await self.other.set("near:ttl", number := next(self._numbers), px=round(1000 * TTL_S))
            self._expires_at[b"%d" % number] = monotonic() + TTL_S + 0.002
            await self.client.get("near:ttl")

    async def _read(self):
        client = self.client.with_options(read_from_replicas=False)
        key, now = random.choice(list(self._counted)), monotonic()
        own = self._own_counts[key]
        old = max((count for count, at in self._counted[key] if at < now - TRUSTED_SILENCE_S), default=0)
        with suppress(ClusterUnavailable, ConnectionLost):
            count = int(await client.get(key) or 0)
            assert count >= own, "stale: the client misses its own write"
            assert count >= old, "stale: the key has changed"
            now = monotonic()
            assert now <= self._expires_at.get(await client.get("near:ttl"), now), "stale: the key has expired"

    # Subscriptions.

    async def _publish(self):
        for topic in TOPICS:
            with suppress(ClusterUnavailable, ConnectionLost):
                publish = self.other.publish if topic == TOPICS[0] else self.other.spublish
                await publish(topic, number := next(self._numbers))
                self._published[topic].append(number)

    async def _listen(self, messages):
        received = []
        while True:
            with suppress(ClusterUnavailable):
                if (message := await messages.get_message()) is None:
                    break
                received.append((message.channel.decode(), int(message.data), messages.gaps))
        for topic, numbers in self._published.items():
            places = [(numbers.index(n), gaps) for channel, n, gaps in received if channel == topic and n in numbers]
            assert len(numbers) - 1 in dict(places), "a topic is not subscribed again"
            is_cluster = isinstance(self.servers, LocalCluster)
            if is_cluster and topic == TOPICS[0]:
                # Between two nodes, a message to an ordinary channel can be lost or overtaken.
                assert len(set(places)) == len(places), "a message has come twice without a gap"
                continue
            latest, latest_gaps = -1, 0
            for place, gaps in places:
                if place <= latest:
                    # The subscription has moved, and its new node has got the message late from the former one.
                    assert is_cluster and gaps, f"a message to {topic} has come late"
                    continue
                assert place == latest + 1 or gaps > latest_gaps, f"a gap is not reported: {topic}"
                latest, latest_gaps = place, gaps

    def _check_leaks(self):
        machine = machine_of(self.client)
        assert not machine.jobs and not machine.parked and not machine.shards.awaited, "leak: a job"
        assert all(node.lent <= node.spare.keys() for node in machine.nodes._nodes.values()), "leak: a connection"


def _keys(command):
    return [word for word in command if str(word).startswith("{")]


def _apply(command, state):
    """Return the reply to a command, and the values after it."""
    name, keys, tag = command[0], _keys(command), command[-1]
    if name in ("SET", "MSET"):
        return b"OK", state | dict.fromkeys(keys, tag)
    if name == "APPEND":
        return len(state[keys[0]] + tag), state | {keys[0]: state[keys[0]] + tag}
    values = [state.get(key, "").encode() or None for key in keys]
    return values if name == "MGET" else values[0], state


def _possible_ends(commands, outcomes, keys):
    """Return the values that the commands can leave with these outcomes, if they run in order and at most once."""
    states = [dict.fromkeys(keys, "")]
    for command, outcome in zip(commands, outcomes, strict=True):
        results = [_apply(command, state) for state in states]
        if isinstance(outcome, ConnectionLost):
            states += [state for _, state in results if state not in states]
        elif not isinstance(outcome, ClusterUnavailable):
            states = [state for reply, state in results if reply == outcome]
    return states


def _check_repeated(commands, outcomes, final, told):
    """Writes can run again. But a read sees no later write, and no write runs after the last run of a later one."""
    views = [(len(commands), key, value) for key, value in final.items()]
    for index, (command, outcome) in enumerate(zip(commands, outcomes, strict=True)):
        if command[0] in ("GET", "MGET") and not isinstance(outcome, ClientError):
            values = outcome if command[0] == "MGET" else [outcome]
            views += [(index, key, (value or b"").decode()) for key, value in zip(_keys(command), values, strict=True)]
    for index, key, value in views:
        writes = [
            (command[-1], outcome)
            for command, outcome in zip(commands[:index], outcomes, strict=False)
            if command[0] in ("SET", "MSET", "APPEND") and key in command
        ]
        assert {f"{tag}," for tag in value.split(",")[:-1]} <= dict(writes).keys(), f"order: {told}"
        answered = [place for place, (_, outcome) in enumerate(writes) if not isinstance(outcome, ClientError)]
        assert not answered or value.endswith(tuple(tag for tag, _ in writes[answered[-1] :])), f"order: {told}"
