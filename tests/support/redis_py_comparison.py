"""Runs a program on plain redis-py with one server, and on our classes with a cluster, and compares what it has seen.

    python -m tests.support.redis_py_comparison FIRST_SEED COUNT SERVER_URL PRIMARY_URL...

prints the shortest program of each seed that differs. Tests use this command for other versions of redis-py. It empties
the servers, and the cluster needs `cluster-databases`.
"""

import ast
import asyncio
import inspect
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from unittest import mock

import redis
import redis.asyncio

from tests.support.redis_py_programs import DATABASES, OWN_ARGUMENTS, Program, draw_program
from trivet_client import redis_py
from trivet_client.redis_py import asyncio as async_redis_py

DEADLINE_S = 20
# A call that hangs would cost the whole deadline in each of the many runs that shorten its program.
SHORT_DEADLINE_S = 0.3
# A key without a prefix, and keys that a careless pattern for one of the prefixes would match.
_NEIGHBOURS = ["{a}text", "app2:{a}text", "{app}2:text", "éx:{a}text", "dbx:{a}text", "db1x:{a}text"]
_READS = {
    b"string": ("GET",),
    b"list": ("LRANGE", 0, -1),
    b"hash": ("HGETALL",),
    b"set": ("SMEMBERS",),
    b"zset": ("ZRANGE", 0, -1, "WITHSCORES"),
    b"stream": ("XRANGE", "-", "+"),
}


class Servers:
    """One server, or the primaries of a cluster. Plain redis-py looks at them, so no fault of our classes hides."""

    def __init__(self, urls):
        self.url = urls[0]
        self._nodes = [[redis.Redis.from_url(url, db=db, protocol=2) for url in urls] for db in range(DATABASES)]

    def clear(self):
        for node in self._nodes[0]:
            node.pipeline(transaction=False).flushall().script_flush().execute()

    def is_blocking(self):
        return any(node.info("clients")["blocked_clients"] for node in self._nodes[0])

    def unblock(self):
        for node in self._nodes[0]:
            for client in node.client_list():
                if "b" in client["flags"]:
                    node.client_unblock(client["id"])

    def add_neighbours(self, arguments):
        """Store keys that a client with a prefix must neither see nor change. Return the data that they make."""
        if arguments.get("key_prefix") or arguments.get("db_as_prefix"):
            for name in _NEIGHBOURS:
                for node in self._nodes[0]:
                    with suppress(redis.ResponseError):  # The key belongs to another primary.
                        node.set(name, "neighbour")
        return self.data(arguments)

    def data(self, arguments):
        """Return the value of each database and key, and whether it expires. `arguments` are those of the clients."""
        data = {}
        for db, nodes in enumerate(self._nodes):
            for node in nodes:
                for key in node.keys("*"):
                    kind, ttl = node.pipeline(transaction=False).type(key).ttl(key).execute()
                    command, *words = _READS[kind]
                    data[_as_seen(db, key, arguments)] = _text(node.execute_command(command, key, *words)), ttl > 0
        return dict(sorted(data.items()))

    def close(self):
        for nodes in self._nodes:
            for node in nodes:
                node.close()


def _as_seen(db, key, arguments):
    """Return the database and the key as the program knows them. A key outside its prefix has a negative database."""
    common = re.escape(arguments.get("key_prefix", "").encode())
    if not arguments.get("db_as_prefix"):
        found = re.match(common, key)
        return (db, key[found.end() :]) if found else (-1 - db, key)
    found = re.match(common + rb"db(\d):", key)
    return (int(found[1]), key[found.end() :]) if found and db == 0 else (-1 - db, key)


def _text(value):
    """Return a text that is equal only for equal results of equal types."""
    if isinstance(value, Exception):
        # Ours may be a subclass. And which of several undecodable keys comes first depends on the shards.
        kind = next(each for each in type(value).__mro__ if not each.__module__.startswith("trivet_client"))
        return kind.__name__ if isinstance(value, UnicodeError) else f"{kind.__name__}({str(value)!r})"
    if isinstance(value, list | tuple):
        return f"{type(value).__name__}({', '.join(map(_text, value))})"
    if isinstance(value, set):
        return f"set({', '.join(sorted(map(_text, value)))})"
    return "a client" if isinstance(value, redis.Redis | redis.asyncio.Redis) else repr(value)


class _Run:
    """One run of a program. The program can call the methods in `names`."""

    def __init__(self, client_class, servers, arguments, deadline_s):
        self._class, self._servers, self._arguments = client_class, servers, arguments
        self._deadline_s = deadline_s
        self._is_async = issubclass(client_class, redis.asyncio.Redis)
        self._clients, self._traced, self._patches = [], [], ExitStack()
        self._names = {"DEADLINE_S": deadline_s, "connect": self._connect, "trace": self._trace, "cancel": _cancel}
        self._names["collect"] = _collect if self._is_async else set
        self._names["interrupt"] = self._interrupt_task if self._is_async else self._interrupt_thread

    async def outcomes(self, lines):
        """Return a text for each line, and one for the final data."""
        self._servers.clear()
        neighbours = self._servers.add_neighbours(self._arguments)
        with self._patches:
            try:
                outcomes = [await self._outcome(line) for line in lines]
                # A neighbour counts only if it has changed or is missing.
                return [*outcomes, repr(sorted(self._servers.data(self._arguments).items() ^ neighbours.items()))]
            finally:
                for client in self._clients:
                    await client.aclose() if self._is_async else client.close()

    async def _outcome(self, line):
        mode = "eval" if isinstance(ast.parse(line).body[0], ast.Expr) else "exec"
        code = compile(line, "<program>", mode, ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
        self._traced.clear()
        try:
            result = eval(code, self._names)
            if code.co_flags & inspect.CO_COROUTINE:
                result = await result
        except Exception as error:
            result = error
        return _text(result) + (f", traced as {self._traced}" if self._traced else "")

    def _connect(self, single_connection_client=False):
        client = self._class.from_url(
            self._servers.url, single_connection_client=single_connection_client, **self._arguments
        )
        self._clients.append(client)
        return client

    def _trace(self):
        """Wrap the methods of redis-py that OpenTelemetry's instrumentation wraps."""
        module = redis.asyncio.client if self._is_async else redis.client

        def wrap(owner, name, commands_of):
            original = getattr(owner, name)

            def traced(target, *words, **options):
                if any(target.connection_pool is client.connection_pool for client in self._clients):
                    self._note(commands_of(target, words))
                return original(target, *words, **options)

            self._patches.enter_context(mock.patch.object(owner, name, traced))

        wrap(module.Redis, "execute_command", lambda _, words: words)
        wrap(module.Pipeline, "immediate_execute_command", lambda _, words: words)
        wrap(module.Pipeline, "execute", lambda pipe, _: ("pipeline", *[words for words, _ in pipe.command_stack]))

    def _note(self, words):
        # A scan has other cursors and more steps in a cluster. A registered script needs no SCRIPT LOAD and no repeat.
        if words[0].endswith("SCAN"):
            words = words[:1]
        is_repeat = words in self._traced and words[0].endswith(("SCAN", "EVALSHA"))
        if not is_repeat and words[0] != "SCRIPT LOAD":
            self._traced.append(words)

    async def _interrupt_task(self, call, close):
        """When the call has blocked, close its client, or cancel it if `close` is None. Return whether it has ended."""
        task = asyncio.ensure_future(call())
        await self._until(lambda: task.done() or self._servers.is_blocking())
        await close() if close else task.cancel()
        has_ended = await self._until(lambda: task.done() and not self._servers.is_blocking())
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        return "the call has ended" if has_ended else "the call still waits"

    def _interrupt_thread(self, call, close):
        def until(condition):
            return threads.submit(asyncio.run, self._until(condition)).result()

        with ThreadPoolExecutor(2) as threads:
            future = threads.submit(call)
            until(lambda: future.done() or self._servers.is_blocking())
            if self._class is redis.Redis:
                # Plain redis-py can hang if another thread closes the socket that it reads. Ours must end by itself.
                self._servers.unblock()
                until(future.done)
            close()
            has_ended = until(lambda: future.done() and not self._servers.is_blocking())
            self._servers.unblock()
        return "the call has ended" if has_ended else "the call still waits"

    async def _until(self, condition):
        deadline = time.monotonic() + self._deadline_s
        while not condition():
            if time.monotonic() > deadline:
                return False
            await asyncio.sleep(0.002)
        return True


async def _collect(iterator):
    return {each async for each in iterator}


async def _cancel(call, turns):
    """Cancel a call after this many turns of the event loop. Whether it has ended by then is left to chance."""
    task = asyncio.ensure_future(call)
    for _ in range(turns):
        await asyncio.sleep(0)
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


def difference(program: Program, server: Servers, cluster: Servers, deadline_s: float) -> str | None:
    """Return the program with both outcomes of each line that differs, or None if none does."""
    theirs, ours = (redis.asyncio, async_redis_py) if program.is_async else (redis, redis_py)
    common = {name: value for name, value in program.arguments.items() if name not in OWN_ARGUMENTS}
    lines = program.lines()
    expected = asyncio.run(_Run(theirs.Redis, server, common, deadline_s).outcomes(lines))
    found = asyncio.run(_Run(ours.Redis, cluster, program.arguments, deadline_s).outcomes(lines))
    if found == expected:
        return None
    report = [f"# redis-py {redis.__version__}; connect() calls {ours.__name__}.Redis.from_url, {program.arguments}"]
    for line, right, wrong in zip([*lines, "# the final data"], expected, found, strict=True):
        report += [line] if right == wrong else [line, f"#   redis-py: {right}", f"#   ours:     {wrong}"]
    return "\n".join(report)


def shortest_difference(program: Program, server: Servers, cluster: Servers) -> str | None:
    """Like `difference`, but omit all blocks and arguments without which there is still a difference."""
    if (report := difference(program, server, cluster, DEADLINE_S)) is None:
        return None
    # After a success, the search continues at the same place. It ends after a whole round without success.
    place = failures = 0
    while failures < len(candidates := list(program.shorter())):
        place %= len(candidates)
        if difference(candidates[place], server, cluster, SHORT_DEADLINE_S):
            program, failures = candidates[place], 0
        else:
            place, failures = place + 1, failures + 1
    return difference(program, server, cluster, DEADLINE_S) or report


def differences_of_seeds(seeds, server, cluster):
    """Yield a report for each seed that differs. Even seeds use the blocking classes, and odd ones asyncio."""
    for seed in seeds:
        if report := shortest_difference(draw_program(seed, is_async=seed % 2 == 1), server, cluster):
            yield f"# seed {seed}\n{report}"


if __name__ == "__main__":
    first, count, server_url, *primaries = sys.argv[1:]
    seeds = range(int(first), int(first) + int(count))
    for report in differences_of_seeds(seeds, Servers([server_url]), Servers(primaries)):
        sys.stdout.write(f"{report}\n\n")
    sys.stdout.write(f"compared {count} programs on redis-py {redis.__version__}\n")
