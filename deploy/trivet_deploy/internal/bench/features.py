"""`trivet bench --features`: what each feature costs through each interface that users call, beside the best peer.

A feature is some calls of redis-py's methods, which our clients have too. It runs on a small input and on one ten times
as large. A *side* runs it in one way, and counts the CPU time of only the processes that differ from its peers.
"""

import asyncio
import inspect
import json
import tempfile
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, nullcontext, suppress
from functools import partial
from importlib.util import find_spec
from itertools import groupby
from operator import truediv
from pathlib import Path
from pkgutil import resolve_name
from statistics import geometric_mean, median
from typing import Any, Final, TypeVar

import attrs

from trivet_client.sync import recipes
from trivet_deploy.internal.bench.cases import COUNTER_SCRIPT
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth.run import confirmed
from trivet_deploy.internal.bench.growth.verdict import FACTOR, RATIO_MAX, Row
from trivet_deploy.internal.bench.proxy import running_haproxy, running_proxy
from trivet_deploy.internal.bench.replication import synchronous_primary
from trivet_deploy.internal.bench.servers import Server, node_command, running
from trivet_deploy.network import LOOPBACK
from trivet_deploy.testing.in_process.embedded.helper import Helper
from trivet_deploy.testing.standalone import LocalServer

# A collection of the smaller size has its compact encoding, and one of the larger size mostly has not.
SIZE: Final = 60
EMBEDDED: Final = "embedded servers"
_TURN_S: Final = 0.01
_TIMEOUT_S: Final = 5
_OURS: Final = "trivet"
_REDIS_PY: Final = "redis:Redis"
_ASYNC_REDIS_PY: Final = "redis.asyncio:Redis"
_LIMIT: Final = 1_000_000
_READ_ALL: Final = "local all = {} for i, key in ipairs(KEYS) do all[i] = redis.call('GET', key) end return all"
_LIBRARY: Final = f"#!lua name=bench\nredis.register_function('read', function(KEYS) {_READ_ALL} end)"


class Input:
    """The arguments of one size. `store` creates the keys with these members, and `connect` a further client."""

    def __init__(self, size: int, connect: Callable[[int], Any]) -> None:
        self.size = size
        self.connect = connect
        self.names = [f"user:{number}" for number in range(size)]
        self.fields = {name: f"{name}@example.org" for name in self.names}
        self.scores = {name: 1.7e9 + number / 8 for number, name in enumerate(self.names)}
        self.text = json.dumps({"mails": self.fields, "seen": list(self.scores.values())})

    def store(self, client: Any) -> None:
        """Replace the data of a server. It may lack JSON or functions, and then fails only in those features."""
        pipeline = client.pipeline(transaction=False).flushall().mset(self.fields).set("text", self.text)
        pipeline.hset("hash", mapping=self.fields).rpush("list", *self.names).sadd("set", *self.names)
        pipeline.sadd("half", *self.names[::2]).zadd("zset", self.scores).pfadd("visitors", *self.names)
        for number, name in enumerate(self.names):
            pipeline.geoadd("places", (number * 0.618034 % 1, number * 0.414214 % 1, name))
            pipeline.xadd("events", {"user": name, "action": "login"})
        pipeline.xgroup_create("events", "busy", 0).xreadgroup("busy", "worker", {"events": ">"})
        pipeline.xgroup_create("jobs", "workers", 0, mkstream=True).function_load(_LIBRARY, replace=True)
        pipeline.execute_command("JSON.SET", "document", "$", self.text).execute(raise_on_error=False)


# It gets a client, and returns one call, or a tuple or generator of calls. Async calls are awaited in turn.
Feature = Callable[[Any, Input], object]
_Use = Callable[[Input], object]
_T = TypeVar("_T")


def _each(method: str, *arguments: object, transaction: bool = False) -> Feature:
    """Return the feature of a pipeline that calls a method for each name."""

    def feature(client: Any, given: Input) -> object:
        pipeline = client.pipeline(transaction=transaction)
        for name in given.names:
            getattr(pipeline, method)(name, *arguments)
        return pipeline.execute()

    return feature


def _command(text: str) -> Feature:
    # With a name in bytes, redis-py leaves the reply as it is.
    return lambda client, given: client.execute_command(*text.encode().split())


def _watch(client: Any, given: Input) -> object:
    def change(transaction: Any) -> None:
        transaction.multi()
        transaction.set("text", given.text)

    return client.transaction(change, "text")


def _messages(client: Any, given: Input) -> Iterator[object]:
    if hasattr(client, "pubsub"):
        subscriber = client.pubsub()
        receive = partial(subscriber.get_message, timeout=_TIMEOUT_S)
        yield from (subscriber.psubscribe("user:*"), receive())
    else:
        subscriber = client.subscribe(patterns=["user:*"])
        receive = partial(subscriber.get_message, _TIMEOUT_S)
        yield (getattr(subscriber, "__aenter__", None) or subscriber.__enter__)()
    yield _each("publish", "hello")(client, given)
    yield from (receive() for _ in given.names)
    yield _close(subscriber)


def _new_client(client: Any, given: Input) -> Iterator[object]:
    # No other client has this database, so the new one cannot share a connection.
    client = given.connect(1)
    yield from (client.get("text"), _close(client))


def _close(opened: Any) -> object:
    return opened.aclose() if hasattr(opened, "aclose") else opened.close()


def _consume(client: Any, given: Input) -> Iterator[object]:
    pipeline = client.pipeline(transaction=False)
    ids = [f"{time.time_ns()}-{number}" for number in range(given.size)]
    for each in ids:
        pipeline.xadd("jobs", {"task": "send", "to": each}, each, given.size)
    yield pipeline.execute()
    yield client.xreadgroup("workers", "worker", {"jobs": ">"})
    yield client.xack("jobs", "workers", *ids)


_AREA: Final = {"longitude": 0.5, "latitude": 0.5, "radius": 40, "unit": "km"}
FEATURES: Final[dict[str, Feature]] = {
    "GET": lambda client, given: client.get("text"),
    "SET with a TTL": lambda client, given: client.set("page", given.text, ex=3600),
    "MGET": lambda client, given: client.mget(given.names),
    "MSET": lambda client, given: client.mset(given.fields),
    "a pipeline of GET": _each("get"),
    "a transaction of EXPIRE": _each("expire", 3600, transaction=True),
    "a transaction with WATCH": _watch,
    "HGETALL": lambda client, given: client.hgetall("hash"),
    "HMGET": lambda client, given: client.hmget("hash", given.names),
    "HSET, DEL": lambda client, given: (client.hset("new", mapping=given.fields), client.delete("new")),
    "HEXPIRE": lambda client, given: client.hexpire("hash", 3600, *given.names),
    "LRANGE": lambda client, given: client.lrange("list", 0, -1),
    "RPUSH, LPOP": lambda client, given: (client.rpush("list", *given.names), client.lpop("list", given.size)),
    "LPUSH, BRPOP": lambda client, given: (client.lpush("queue", given.text), client.brpop(["queue"], 1)),
    "SMEMBERS": lambda client, given: client.smembers("set"),
    "SADD, SREM": lambda client, given: (client.sadd("new", *given.names), client.srem("new", *given.names)),
    "SINTER, SUNION": lambda client, given: (client.sinter(["set", "half"]), client.sunion(["set", "half"])),
    "ZRANGE": lambda client, given: client.zrange("zset", 0, -1, withscores=True),
    "ZADD, ZPOPMIN": lambda client, given: (client.zadd("new", given.scores), client.zpopmin("new", given.size)),
    "ZUNIONSTORE": lambda client, given: client.zunionstore("union", ["zset", "half"]),
    "PFADD": lambda client, given: client.pfadd("visitors", *given.names),
    "GEOSEARCH": lambda client, given: client.geosearch("places", **_AREA, withdist=True, withcoord=True),
    "XRANGE": lambda client, given: client.xrange("events"),
    "XADD, XREADGROUP, XACK": _consume,
    "PSUBSCRIBE, PUBLISH": _messages,
    "EVAL that counts": lambda client, given: client.eval(COUNTER_SCRIPT, 1, "count", 60_000),
    "EVALSHA that reads keys": lambda client, given: client.register_script(_READ_ALL)(given.names),
    "FCALL that reads keys": lambda client, given: client.fcall("read", given.size, *given.names),
    "JSON.SET": lambda client, given: client.execute_command("JSON.SET", "document", "$", given.text),
    "JSON.GET": _command("JSON.GET document $.mails"),
    "SCAN": lambda client, given: client.scan_iter("user:1*", 100),
    "HSCAN": lambda client, given: client.hscan_iter("hash", count=100),
    "KEYS": lambda client, given: client.keys("user:1*"),
    "DUMP": lambda client, given: client.dump("zset"),
    "a new client": _new_client,
}
# What libraries send when they connect, and what dashboards poll. Clients only pass these on.
_POLLED: Final = (
    *("PING", "INFO", "DBSIZE", "ROLE", "CONFIG GET maxmemory", "CONFIG GET *", "CLIENT LIST", "CLIENT INFO"),
    *("COMMAND", "COMMAND DOCS", "COMMAND INFO get", "SLOWLOG GET", "LATENCY LATEST", "LATENCY HISTOGRAM"),
    *("MEMORY STATS", "MEMORY USAGE hash", "ACL WHOAMI", "ACL LIST", "ACL GETUSER default", "PUBSUB CHANNELS"),
    *("XINFO STREAM events", "XINFO GROUPS events", "XPENDING events busy", "FUNCTION LIST"),
)
_OF_SERVERS: Final = FEATURES | {text: _command(text) for text in _POLLED}


@attrs.frozen
class _Side:
    """`connect` takes a database. `store` is a blocking client for the data of `client`, which may need a `loop`."""

    connect: Callable[[int], Any]
    client: Any
    store: Any
    cpu_s: Callable[[], float] = time.process_time
    loop: asyncio.AbstractEventLoop | None = None

    def cost_us(self, feature: Feature, given: Input) -> float:
        """Return the CPU time of one use of the feature."""
        start_s, deadline, count = self.cpu_s(), time.monotonic() + _TURN_S, 0

        def uses() -> Iterator[object]:
            nonlocal count
            while count < 2 or time.monotonic() < deadline:
                count += 1
                result = feature(self.client, given)
                yield from result if isinstance(result, tuple | Iterator) else [result]

        if self.loop is None:
            deque(uses(), 0)
        else:
            self.loop.run_until_complete(_await_each(uses()))
        return max(self.cpu_s() - start_s, 1e-9) * 1e6 / count


async def _await_each(calls: Iterator[Any]) -> None:
    for call in calls:
        if isinstance(call, AsyncIterator):
            _ = [each async for each in call]
        elif inspect.isawaitable(call):
            await call


@attrs.frozen
class _Stage:
    """Starts the servers and clients of an interface, which end with `stack`."""

    python: str
    peers: Mapping[str, list[str]]
    folder: Path
    stack: ExitStack

    def start(self, server: AbstractContextManager[_T]) -> _T:
        return self.stack.enter_context(server)

    def side(self, port: int, kind: str = _REDIS_PY, cpu_s: Callable[[], float] = time.process_time) -> _Side:
        """Return a side whose client is of the class `kind`."""

        def connect(database: int) -> Any:
            return resolve_name(kind).from_url(f"redis://{LOOPBACK}:{port}/{database}")

        client, store = connect(0), self.start(resolve_name(_REDIS_PY)(LOOPBACK, port))
        if hasattr(client, "aclose"):
            loop = self.start(closing(asyncio.new_event_loop()))
            self.stack.callback(lambda: loop.run_until_complete(client.aclose()))
            return _Side(connect, client, store, loop=loop)
        return _Side(connect, self.start(client), store, cpu_s)

    def node(self) -> Server:
        """Return a primary with the defaults of `trivet up`."""
        return _durable(self.start(synchronous_primary(self.python, self.folder)))


def _durable(primary: Server) -> Server:
    for node in filter(None, (primary, primary.replica)):
        node.call("CONFIG", "SET", "appendonly", "yes", "appendfsync", "always", "auto-aof-rewrite-percentage", 0)
    primary.wait_until_idle()
    return primary


# The features of an interface, and its sides by name. Ours is the first.
_Contest = tuple[Mapping[str, Feature], dict[str, _Side]]


def _nodes(stage: _Stage) -> _Contest:
    def side(primary: Any) -> _Side:
        return stage.side(primary.port, cpu_s=lambda: primary.cpu_s() + primary.replica.cpu_s())

    peers = {name: stage.start(running(name, each, stage.folder, "replica")) for name, each in stage.peers.items()}
    return _OF_SERVERS, {_OURS: side(stage.node())} | {name: side(_durable(each)) for name, each in peers.items()}


def _proxies(stage: _Stage) -> _Contest:
    node = stage.start(running("node", node_command(stage.python), stage.folder))
    fronts = map(stage.start, (running_proxy(stage.python, node, stage.folder), running_haproxy(node, stage.folder)))
    return _OF_SERVERS, {front.name: stage.side(front.port, cpu_s=front.cpu_s) for front in fronts}


def _clients(ours: str, peer: str, stage: _Stage) -> _Contest:
    port = stage.node().port
    return FEATURES, {_OURS: stage.side(port, ours), "redis-py": stage.side(port, peer)}


def _either(ours: _Side, own: _Use, other: _Use) -> Feature:
    """Return a feature for which our side and the peer have different code."""
    return lambda client, given: own(given) if client is ours.client else other(given)


def _enter(block: AbstractContextManager[object]) -> None:
    with block:
        pass


def _embedded(stage: _Stage) -> _Contest:
    server, helper = stage.start(LocalServer(server="embedded")), Helper.running()
    ours = stage.side(server.port, cpu_s=lambda: time.process_time() + helper.processor_time_s())
    fake = resolve_name("fakeredis:FakeRedis")
    peer = _Side(lambda database: fake(db=database), client := fake(), client)
    starts = {
        "start and end": _either(ours, lambda _: _enter(LocalServer(server="embedded")), lambda _: fake().ping()),
        "a clean start": _either(ours, lambda _: server.clean(), lambda _: client.flushall()),
    }
    return FEATURES | starts, {_OURS: ours, "fakeredis": peer}


def _recipes(stage: _Stage) -> _Contest:
    """The peer is redis-py's lock, the library `limits`, or redis-py with the plain commands for such data."""

    def limiter(ours: Callable[..., Any], strategy: str) -> tuple[_Use, _Use]:
        hit = ours(client, strategy, limit=_LIMIT, period_s=3600).hit
        other = limits.strategies.STRATEGIES[strategy](limits.storage.storage_from_string(f"redis://{LOOPBACK}:{port}"))
        return lambda _: hit("user"), lambda _: other.hit(limits.RateLimitItemPerHour(_LIMIT), strategy)

    def job(given: Input) -> None:
        queue.enqueue(given.text)
        if taken := queue.take(_TIMEOUT_S):
            queue.ack(taken)

    def plain_job(given: Input) -> None:
        entry = peer.xadd("jobs", {"data": given.text})
        peer.xreadgroup("workers", "worker", {"jobs": ">"})
        peer.pipeline().xack("jobs", "workers", entry).xdel("jobs", entry).execute()

    port, limits = stage.node().port, resolve_name("limits")
    sides = {_OURS: stage.side(port, "trivet_client.sync:Client"), "redis-py": stage.side(port)}
    client, peer = (side.client for side in sides.values())
    lock, queue = recipes.Lock(client, "lock"), recipes.WorkQueue(client, "queue")
    cache = recipes.Cache(client, "cache", ttl_s=3600)
    pairs: dict[str, tuple[_Use, _Use]] = {
        "Lock": (lambda _: _enter(lock), lambda _: _enter(peer.lock("lock", timeout=30))),
        "FixedWindow": limiter(recipes.FixedWindow, "fixed-window"),
        "SlidingWindow": limiter(recipes.SlidingWindow, "moving-window"),
        "TokenBucket": limiter(recipes.TokenBucket, "sliding-window-counter"),
        "Cache": (
            lambda given: cache.get_or_load(given.size, partial(json.loads, given.text)),
            lambda _: json.loads(peer.get("text")),
        ),
        "WorkQueue": (job, plain_job),
    }
    return {name: _either(sides[_OURS], *pair) for name, pair in pairs.items()}, sides


INTERFACES: Final[dict[str, Callable[[_Stage], _Contest]]] = {
    "nodes": _nodes,
    "proxy": _proxies,
    "blocking client": partial(_clients, "trivet_client.sync:Client", _REDIS_PY),
    "async client": partial(_clients, "trivet_client:Client", _ASYNC_REDIS_PY),
    "blocking classes for redis-py": partial(_clients, "trivet_client.redis_py:Redis", _REDIS_PY),
    "async classes for redis-py": partial(_clients, "trivet_client.redis_py.asyncio:Redis", _ASYNC_REDIS_PY),
    "recipes": _recipes,
    EMBEDDED: _embedded,
}


def measure_features(python: str, peers: Mapping[str, list[str]], rounds: int, only: str) -> Iterator[Row]:
    """Yield a row for each feature and interface with `only` in one of their names. Raises BenchError."""
    if not all(map(find_spec, ("redis", "limits", "fakeredis"))):
        raise BenchError("this measurement needs other libraries: pip install 'trivet[bench]'")
    whole = [interface for interface in INTERFACES if only in interface]
    for interface in whole or INTERFACES:
        with tempfile.TemporaryDirectory(prefix="trivet-bench-") as path, ExitStack() as stack:
            features, sides = INTERFACES[interface](_Stage(python, peers, Path(path), stack))
            if names := [name for name in features if whole or only in name]:
                yield from confirmed(names, partial(_measure, interface, features, sides, rounds))


def _measure(
    interface: str, features: Mapping[str, Feature], sides: Mapping[str, _Side], rounds: int, names: Sequence[str]
) -> list[Row]:
    costs: dict[str, dict[str, list[float]]] = {name: {} for name in names}
    for size in (SIZE, SIZE * FACTOR):
        runs = {name: (side, Input(size, side.connect)) for name, side in sides.items()}
        for side, given in runs.values():
            given.store(side.store)
        for name in names:
            for side_name, cost_us in _medians_us(features[name], runs, rounds).items():
                costs[name].setdefault(side_name, []).append(cost_us)
    rows = []
    for name, by_side in costs.items():
        (_, ours), *peers = ((side_name, (both[0], both[-1])) for side_name, both in by_side.items())
        rows.append(Row(name, interface, SIZE, 1, ours, dict(peers)))
    return rows


def _medians_us(feature: Feature, runs: Mapping[str, tuple[_Side, Input]], rounds: int) -> dict[str, float]:
    """The sides take turns. A first round connects and loads scripts, and leaves out peers that lack the feature."""
    costs_us: dict[str, list[float]] = {}
    for name, (side, given) in runs.items():
        with suppress(resolve_name("redis:ResponseError")) if costs_us else nullcontext():
            side.cost_us(feature, given)
            costs_us[name] = []
    for number in range(rounds):
        for name in reversed(costs_us) if number % 2 else costs_us:
            side, given = runs[name]
            costs_us[name].append(side.cost_us(feature, given))
    # The speed of the machine changes between rounds, and hardly within one. So the ratios come from single rounds.
    ours = next(iter(costs_us.values()))
    return {name: median(ours) * median(map(truediv, each, ours)) for name, each in costs_us.items()}


def feature_cells(rows: Sequence[Row]) -> list[tuple[str, str, str]]:
    """Return the headings, and for each interface its mean ratio and the features above the limit, worst first."""
    cells = [("interface", "mean ratio", f"more than {RATIO_MAX:.0f} times the best peer's CPU time")]
    for interface, same in groupby(rows, lambda row: row.scene):
        compared = sorted((row for row in same if row.peers_us), key=lambda row: -row.ratio)
        listed = "; ".join(f"{row.case}: {row.ratio:.1f}" for row in compared if row.ratio > RATIO_MAX)
        if compared:
            cells.append((interface, f"{geometric_mean(row.ratio for row in compared):.1f}", listed))
    return cells
