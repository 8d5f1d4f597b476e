"""Runs the commands of one connection that leave no state on it, and keeps their cursors valid (scan_marks.py)."""

import re
from collections.abc import Sequence
from functools import cached_property
from typing import Any, Final, cast

from attrs import evolve

from trivet_client.core.batch import Policy
from trivet_client.core.calls import Call, TransactionCall
from trivet_client.dispatcher import Dispatcher
from trivet_client.errors import ClusterUnavailable, ConnectionLost, ServerError
from trivet_client.redis_py import scripts
from trivet_client.redis_py.plans import Plan, Words, plan_commands, without_false_announcements
from trivet_client.redis_py.prefixes import FROM_KEYS, KeyPrefix
from trivet_client.redis_py.replies import check_outcomes
from trivet_client.redis_py.settings import Settings
from trivet_client.redis_py.sources import shared_dispatcher
from trivet_client.scan_marks import with_mark, without_mark
from trivet_client.scans import Scan, scan_keys, scan_shard
from trivet_wire.reply_reader import Reply

_CURSOR_POSITIONS: Final = {b"SCAN": 1, b"SSCAN": 2, b"HSCAN": 2, b"ZSCAN": 2}
# The keys that a step of a scan for a prefix looks at. Most of them may have other prefixes.
_STEP_KEYS: Final = 1000
_REMEMBERED_KEYS: Final = 100_000


class KeyIteration:
    """The state of one scan_iter(), which accompanies each of its SCAN commands. No cursor could hold all of it."""

    def __init__(self) -> None:
        self.scan: Scan[bytes] | None = None
        self._seen: set[bytes] = set()

    def unseen(self, page: Words) -> Words:
        """Leave out the keys that have come already, as far as the iteration remembers them.

        One server repeats a key so rarely that programs count the results. But here a failover repeats a whole shard.
        """
        keys = [key for key in page if key not in self._seen]
        if len(self._seen) < _REMEMBERED_KEYS:
            self._seen.update(keys)
        return keys


class Runner:
    """`shared` is the dispatcher of all connections with these settings. `policy` joins each batch of this one."""

    def __init__(self, settings: Settings, shared: Dispatcher, policy: Policy) -> None:
        self.settings = settings
        self.dispatcher = shared.with_policy(policy)
        self._shared = shared
        self._policy = policy

    @cached_property
    def on_primaries(self) -> Dispatcher:
        """The dispatcher whose reads are never old, as WATCH needs them."""
        options = evolve(self.dispatcher.options, read_from_replicas=False, near_cache=None)
        return self.dispatcher.with_options(options)

    async def run(self, commands: Sequence[Words], dispatcher: Dispatcher) -> list[Reply]:
        """Run the commands as one pipeline, and return a reply for each. Raises ClientError if one has got none."""
        plans = await self.plan(commands, dispatcher)
        calls: list[Call] = []
        for plan in plans:
            calls += plan.calls
        if calls:
            await dispatcher.run(calls)
            check_outcomes(calls)
        return await self.replies(commands, plans)

    async def plan(self, commands: Sequence[Words], dispatcher: Dispatcher, in_transaction: bool = False) -> list[Plan]:
        commands = [_without_mark(words) if words[0].upper() in _CURSOR_POSITIONS else words for words in commands]
        planner = plan_commands if self.settings.prefix is None else self.settings.prefix.plan_commands
        steps = planner(cast(Any, dispatcher), commands, self.settings.splits_transactions, in_transaction)
        result = None
        while True:
            try:
                step = steps.send(result)
            except StopIteration as end:
                plans: list[Plan] = end.value
                break
            result = await step
        has_prefix = self.settings.prefix is not None
        for at, words in enumerate(commands):
            if words[0].upper() in scripts.COMMANDS:
                plans[at] = scripts.refusal(words, has_prefix, dispatcher.clustered) or plans[at]
        return plans if in_transaction else without_false_announcements(dispatcher.calls, commands, plans)

    async def replies(self, commands: Sequence[Words], plans: Sequence[Plan]) -> list[Reply]:
        """Return the replies of plans that have run."""
        replies = []
        for words, plan in zip(commands, plans, strict=True):
            reply = plan.reply()
            if type(reply) is list and (position := _CURSOR_POSITIONS.get(words[0].upper())):
                reply = await with_mark(self.dispatcher, words[position], reply, plan.calls[0])
            replies.append(reply)
        return replies

    async def scan(self, words: Words, iteration: KeyIteration | None) -> Reply:
        """Return the reply to SCAN. With an `iteration`, the cursor only tells whether more pages follow."""
        if iteration is None and (not self.dispatcher.clustered or len(words) < 2):
            return (await self.run([words], self.dispatcher))[0]
        prefix, calls = self.settings.prefix, self.dispatcher.calls
        options, slot = (words[2:], None) if prefix is None else (prefix.scan_options(words[2:]), prefix.slot)
        if iteration is not None:
            # The iteration can outlive this connection.
            scan = iteration.scan = iteration.scan or scan_keys(self._shared, [*options], list, slot)
            page = iteration.unseen(await scan.next_page())
            cursor = b"0" if scan.is_done else b"1"
        elif prefix is not None and slot is not None:
            step = TransactionCall(
                [calls.call((words[0], without_mark(words[1]), *options)), prefix.anchor(calls)], slot
            )
            reply = _checked((await self.dispatcher.reply(step))[0])
            cursor, page = await with_mark(self.dispatcher, words[1], reply, step)
        else:
            cursor, page = await scan_shard(self.dispatcher, words[1], tuple(options))
        return [cursor, page if prefix is None else prefix.removed(page)]

    async def over_all_keys(self, words: Words) -> Reply:
        """Return the reply to a command of `prefixes.OVER_ALL_KEYS`. Raises ClientError."""
        prefix, name = self.settings.prefix, words[0].upper()
        assert prefix is not None
        pattern = prefix.pattern_for(words)
        if name in FROM_KEYS:
            keys = {key.removeprefix(prefix.text) async for key in _scan_for(pattern, prefix, self._shared)}
            return FROM_KEYS[name](list(keys))
        databases = [self._shared]
        if name == b"FLUSHALL" and not prefix.has_databases:
            info = _checked((await self.run([[b"INFO", b"keyspace"]], self.dispatcher))[0])
            changes = [{"db": number, "database": None} for number in re.findall(rb"^db(\d+):", info, re.MULTILINE)]
            databases = [await shared_dispatcher(self.settings.changed(each)) for each in changes]
        await self._flush(pattern, prefix, databases)
        return b"OK"

    async def _flush(self, pattern: bytes, prefix: KeyPrefix, databases: Sequence[Dispatcher]) -> None:
        has_deleted = False
        try:
            for shared in databases:
                scan = _scan_for(pattern, prefix, shared)
                while not scan.is_done:
                    keys = filter(prefix.of_any_database.match, await scan.next_page())
                    # A command with several keys would wait while their slot is half moved.
                    if calls := [shared.calls.call((b"UNLINK", key)) for key in keys]:
                        await shared.with_policy(self._policy).run(calls)
                        check_outcomes(calls)
                        has_deleted = True
                        for call in calls:
                            call.reply()
        except ClusterUnavailable as error:
            if has_deleted:
                raise ConnectionLost(f"some keys have been deleted, but {error}") from None
            raise


def _scan_for(pattern: bytes, prefix: KeyPrefix, shared: Dispatcher) -> Scan[bytes]:
    return scan_keys(shared, [b"MATCH", pattern, b"COUNT", _STEP_KEYS], list, prefix.slot)


def _checked(reply: Reply) -> Reply:
    if isinstance(reply, Exception):
        raise ServerError(str(reply))
    return reply


def _without_mark(words: Words) -> Words:
    position = _CURSOR_POSITIONS[words[0].upper()]
    return [without_mark(word) if index == position else word for index, word in enumerate(words)]
