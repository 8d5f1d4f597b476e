"""Draws random programs for redis-py. tests/support/redis_py_comparison.py runs them, and has the names that they call.

A program is Python for asyncio, and its blocking form is the same without `await`. It stays away from the differences
that docs/specification/client.md lists: the keys of a transaction, a script or MSET share a slot, for example.

A `Block` is a list of lines and of further blocks. A program still makes sense without any one of its blocks, which is
how a failing program is shortened. So lines that need each other stand in the same block.
"""

from collections.abc import Iterator
from random import Random
from typing import NamedTuple, TypeAlias

Block: TypeAlias = "list[str | Block]"

# A program gives each argument to all its clients, or to none.
ARGUMENTS = {
    "decode_responses": [True],
    "protocol": [2, 3, 3],
    "encoding": ["utf-8", "latin-1", "ascii"],
    "encoding_errors": ["strict", "strict", "replace", "surrogateescape"],
    "db": [0, 0, 1],
    "client_name": ["worker"],
}
# Only our classes get these arguments, which must change no result.
OWN_ARGUMENTS = {
    "split_transactions": [False, True],
    "key_prefix": ["", "app:", "{app}:", "[é]*?\\:"],
    "db_as_prefix": [False, True],
}
DATABASES = 2

# On three primaries, these slots are on different shards.
TAGS = "abc"
UNDECODABLE = b"\xff\xfe"
VALUES = ["alice", "bob", "é", "€", "", 7, 1.5, b"a\r\nb", "é".encode(), UNDECODABLE, UNDECODABLE, UNDECODABLE]
# The keys {text}, {list}, {hash}, {set} and {zset} mostly have that type. {key} has any type, and {far} any slot.
COMMANDS = [
    *["set({text}, {value})", "get({text})"] * 6,
    "set({text}, {value}, nx=True, ex=1000)",
    "set({text}, {value}, get=True)",
    "set({text}, None)",
    "mset({{{text}: {value}, {key}: {value}}})",
    "append({text}, {value})",
    "getdel({text})",
    "incr({text})",
    "incrbyfloat({text}, 0.5)",
    "rpush({list}, {value}, {value})",
    "lpop({list})",
    "lrange({list}, 0, -1)",
    "hset({hash}, {value}, {value})",
    "hgetall({hash})",
    "hmget({hash}, [{value}, {value}])",
    "sadd({set}, {value}, {value})",
    "smismember({set}, [{value}, {value}])",
    "zadd({zset}, {{{value}: 1.5, {value}: float('inf')}})",
    "zrange({zset}, 0, -1, withscores=True)",
    "zscore({zset}, {value})",
    "zpopmin({zset})",
    "xadd({stream}, {{'field': {value}}}, id='1-*')",
    "xread({{{stream}: 0}})",
    "lmpop(2, {list}, {key}, direction='LEFT')",
    "zmpop(1, [{zset}], min=True)",
    "sunionstore({key}, [{set}, {set}])",
    "copy({key}, {key})",
    "mget({text}, {far}, {far})",
    "delete({key}, {far})",
    "exists({key}, {far}, {far})",
    "rename({key}, {key})",
    "expire({key}, 1000)",
    "type({key})",
    "eval('return {{KEYS[1], ARGV[1], false, 2}}', 1, {key}, {value})",
    "execute_command('get', {text})",
    "execute_command('GET', {text}, NEVER_DECODE=True)",
    "execute_command('SET', {text})",
]
# A transaction in a cluster cannot have these.
WITHOUT_KEYS = ["dbsize()", "ping()", "echo({value})", "client_getname()", "flushdb()", "flushall()"]
ITERATORS = [
    "scan_iter(count=2)",
    "scan_iter(match='*text*')",
    "scan_iter(match='*é')",
    "scan_iter(_type='list')",
    "hscan_iter({hash})",
    "hscan_iter({hash}, match='*b*')",
    "sscan_iter({set}, count=1)",
    "zscan_iter({zset})",
    "zscan_iter({zset}, score_cast_func=str)",
]
SCRIPTS = [
    "return redis.call('GET', KEYS[1])",
    "return {redis.call('APPEND', KEYS[1], ARGV[1]), ARGV[1]}",
    "return redis.error_reply('CUSTOM failure')",
    "return {1, {ARGV[1], {redis.error_reply('CUSTOM failure')}}}",
]


class Program(NamedTuple):
    is_async: bool
    arguments: dict[str, object]
    block: Block

    def lines(self) -> list[str]:
        lines = ["first = connect()", "second = connect()", *_flat(self.block)]
        return lines if self.is_async else [line.replace("await ", "").replace("aclose", "close") for line in lines]

    def shorter(self) -> Iterator["Program"]:
        """Yield the programs that lack one block or one argument."""
        for block in _without_one(self.block):
            yield self._replace(block=block)
        for omitted in self.arguments:
            yield self._replace(arguments={name: value for name, value in self.arguments.items() if name != omitted})


def _flat(block: Block) -> list[str]:
    return [line for part in block for line in ([part] if isinstance(part, str) else _flat(part))]


def _without_one(block: Block) -> Iterator[Block]:
    inner = [(index, part) for index, part in enumerate(block) if not isinstance(part, str)]
    for index, _ in inner:
        yield [*block[:index], *block[index + 1 :]]
    for index, part in inner:
        for rest in _without_one(part):
            yield [*block[:index], rest, *block[index + 1 :]]


def draw_program(seed: int, is_async: bool) -> Program:
    draw = _Draw(seed)
    choices = ARGUMENTS | OWN_ARGUMENTS
    arguments = {name: draw.choice(values) for name, values in choices.items() if draw.random() < 0.6}
    # Each program omits some kinds of blocks, so that a fault in one kind does not hide the faults in the others.
    kinds = [draw.pipeline, draw.transaction, draw.watch, draw.script, draw.iterator, draw.subscription]
    kinds += [draw.change_of_pool, draw.own_connection, draw.close, draw.closed_while_blocked]
    kinds += [draw.cancelled_while_blocked, draw.cancelled_read] if is_async else []
    kinds = [draw.command, draw.command, *draw.sample(kinds, 4)]
    start: Block = [["trace()"]] if draw.random() < 0.3 else []
    start += [[draw.fill(f"await second.set({f'{{{{{tag}}}}}text'!r}, {{value}})")] for tag in TAGS]
    start += [draw.change_of_pool("first")] if draw.random() < 0.2 else []
    blocks = [draw.choice(kinds)(draw.choice(["first", "first", "second"])) for _ in range(16)]
    return Program(is_async, arguments, [*start, *blocks])


class _Draw(Random):
    """Each method that takes the name of a client returns a block for that client."""

    def fill(self, template: str, tag: str = "") -> str:
        """Replace the fields of the template. With a tag, all keys are in its slot."""
        draw, near = self, tag or self.choice(TAGS)

        class Fields(dict[str, str]):
            def __missing__(self, name: str) -> str:
                if name == "value":
                    return repr(draw.choice(VALUES))
                if name in ("key", "far") or draw.random() < 0.05:
                    kind = draw.choice(["text", "text", "list", "hash", "set", "zset"])
                else:
                    kind = name
                key = f"{{{tag or draw.choice(TAGS) if name == 'far' else near}}}{kind}"
                return repr(draw.choices([key, key + "é", key.encode() + UNDECODABLE], [30, 2, 1])[0])

        return template.format_map(Fields())

    def calls(self, start: str, tag: str = "") -> Block:
        commands = COMMANDS if tag else COMMANDS + WITHOUT_KEYS
        return [[f"{start}.{self.fill(self.choice(commands), tag)}"] for _ in range(self.randint(1, 5))]

    def execute(self) -> str:
        return f"await pipe.execute({self.choice(['', 'raise_on_error=False'])})"

    def command(self, client: str) -> Block:
        return self.calls(f"await {client}")

    def pipeline(self, client: str) -> Block:
        return [f"pipe = {client}.pipeline(transaction=False)", *self.calls("pipe"), self.execute()]

    def transaction(self, client: str) -> Block:
        return [f"pipe = {client}.pipeline()", *self.calls("pipe", self.choice(TAGS)), self.execute()]

    def watch(self, client: str) -> Block:
        tag = self.choice(TAGS)
        return [
            f"pipe = {client}.pipeline()",
            self.fill("await pipe.watch({text}, {key})", tag),
            # No reply has text to decode, because redis-py would forget the watch after a UnicodeDecodeError.
            [self.fill(self.choice(["await pipe.strlen({text})", "await pipe.watch({key})"]), tag)],
            *self.calls("await second", tag)[:2],
            self.choice([["pipe.multi()", *self.calls("pipe", tag), self.execute()]] * 4 + [["await pipe.unwatch()"]]),
            "await pipe.reset()",
        ]

    def script(self, client: str) -> Block:
        call = self.fill("await script([{text}], [{value}]")
        in_pipeline = [f"pipe = {client}.pipeline({self.choice([True, False])})", f"{call}, pipe)", self.execute()]
        uses: Block = [[f"{call})"], in_pipeline, [f"await {client}.script_flush()"], [f"{call})"]]
        return [f"script = {client}.register_script({self.choice(SCRIPTS)!r})", *self.sample(uses, 3)]

    def iterator(self, client: str) -> Block:
        tag = self.choice(TAGS)
        writes = ["hset({hash}, {value}, {value})", "sadd({set}, {value}, {value})", "zadd({zset}, {{{value}: 2}})"]
        return [
            *[[self.fill(f"await {client}.{write}", tag)] for write in writes],
            [self.fill(f"await collect({client}.{self.choice(ITERATORS)})", tag)],
            [f"set(await {client}.keys())"],
        ]

    def subscription(self, client: str) -> Block:
        verb, topic = self.choice([("subscribe", "news"), ("psubscribe", "n*")])
        receive = "await pubsub.get_message(timeout=DEADLINE_S)"
        # PUBLISH counts only the subscribers on its own node.
        publish = "_ = await second.publish('news', {!r})".format
        endings: Block = [
            [f"await pubsub.{verb.replace('sub', 'unsub')}()", receive, "pubsub.subscribed"],
            [publish(UNDECODABLE), receive],
        ]
        return [
            f"pubsub = {client}.pubsub()",
            f"await pubsub.{verb}({topic!r})",
            receive,
            ["await pubsub.get_message()"],
            ["await pubsub.subscribe('other')", receive],
            *self.command(client)[:1],
            [publish(b"hello"), receive],
            self.choice(endings),
            "await pubsub.aclose()",
        ]

    def change_of_pool(self, client: str) -> Block:
        name = self.choice(["db", "db", "db", "decode_responses", "encoding", "client_name"])
        value = self.choice({"db": [0, 1, 1], "decode_responses": [False, True]}.get(name, ARGUMENTS[name]))
        pool = f"{client}.connection_pool"
        # The connections that a pool has already made keep their arguments.
        forget = [[f"await {pool}.disconnect()", f"{pool}.reset()"]] if self.random() < 0.5 else []
        return [f"{pool}.connection_kwargs[{name!r}] = {value!r}", *forget]

    def own_connection(self, client: str) -> Block:
        """A client that has one connection, so that it is certain which commands meet that connection's state."""
        change = self.choice(["select(0)", "select(1)", "client_setname('renamed')"])
        return [
            f"third = {self.choice(['connect()', 'connect(single_connection_client=True)'])}",
            [f"await third.{change}"],
            *self.command("third"),
            *self.command(client)[:1],
            self.choice([self.pipeline, self.iterator, self.close])("third"),
            *self.command("third"),
            "await third.aclose()",
        ]

    def close(self, client: str) -> Block:
        return [f"await {client}.{self.choice(['aclose()', 'connection_pool.disconnect()'])}"]

    def closed_while_blocked(self, client: str) -> Block:
        return self._interrupted(client, f"{client}.aclose")

    def cancelled_while_blocked(self, client: str) -> Block:
        return self._interrupted(client, "None")

    def _interrupted(self, client: str, close: str) -> Block:
        jobs = repr(f"{{{self.choice(TAGS)}}}jobs")
        return [
            f"await interrupt(lambda: {client}.blpop({jobs}), close={close})",
            [f"await second.rpush({jobs}, 'job')", f"await second.lpop({jobs})"],
        ]

    def cancelled_read(self, client: str) -> Block:
        read = self.choice(["get({text})", "pipeline(False).get({text}).get({far}).execute()"])
        return [self.fill(f"await cancel({client}.{read}, turns={self.randint(1, 6)})")]
