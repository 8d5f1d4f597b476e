"""The faults of data: a key of the command is evicted, or expires. If no key can, nothing happens."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Final

from trivet_deploy.testing.chaos.action import Action
from trivet_deploy.testing.chaos.words import command_text, database_text
from trivet_wire.connection import ErrorReply
from trivet_wire.units import MS_PER_S

_KEYS_MAX: Final = 20
_JUMP_MAX_MS: Final = 31 * 24 * 3600 * MS_PER_S
# What PTTL returns for a key without a time to live.
_PERSISTENT: Final = -1
_NO_EVICTION: Final = b"noeviction"


class DataAction(Action):
    def _eviction(self) -> None:
        # A replica refuses the deletion, and so does a node that has just lost the slot.
        with contextlib.suppress(OSError, ErrorReply):
            if (policy := self._eviction_policy()) == _NO_EVICTION:
                return
            lowest_ms = 0 if policy.startswith(b"volatile") else _PERSISTENT
            if keys := [key for key, ttl_ms in self._ttls_ms().items() if ttl_ms >= lowest_ms]:
                key = self._fault.random.choice(keys)

                def tell(has_deleted: bool) -> None:
                    if has_deleted:
                        self._note_removal(key)
                        self._stage.note("fault", f"{self._node.name} evicted the key {self._key_text(key)}")

                with self._told_when_run((b"DEL", key), tell) as tell_otherwise:
                    tell_otherwise(bool(self._call_all(self._exchange, (b"DEL", key))[0]))

    def _eviction_policy(self) -> bytes:
        """Return the policy by which the node could evict. If the test has chosen none, any key can go."""
        names, chosen = ("maxmemory", "maxmemory-policy"), self._stage.chosen_settings
        limit, policy = (bytes(each[1]) for each in self._node.call_all(*(("CONFIG", "GET", name) for name in names)))
        if limit == b"0" and "maxmemory" in chosen:
            return _NO_EVICTION
        is_open = (limit, policy) == (b"0", _NO_EVICTION) and "maxmemory-policy" not in chosen
        return b"allkeys-random" if is_open else policy

    def _note_removal(self, key: bytes) -> None:
        self._stage.story.removed_keys[self._fault.kind.value] += 1
        self._stage.expiries.forget(self._exchange.database, key)

    def _expiry(self) -> None:
        ttls_ms = {}
        with contextlib.suppress(OSError, ErrorReply):
            ttls_ms = {key: ttl_ms for key, ttl_ms in self._ttls_ms().items() if 0 <= ttl_ms <= _JUMP_MAX_MS}
        if not ttls_ms or not self._group.is_whole:
            return
        key = self._fault.random.choice(list(ttls_ms))
        jump_s = (ttls_ms[key] + 1) / MS_PER_S

        def tell(_: bool) -> None:
            self._note_removal(key)
            jump = f"the time of day jumped {jump_s:.3f} s ahead"
            self._stage.note("fault", f"{jump}, past the expiry of {self._key_text(key)}")
            if self._stage.insight is not None:
                self._stage.insight.move_time_of_day(jump_s)

        with self._told_when_run((b"CONFIG", b"SET", b"test-clock-offset-ms"), tell) as tell_otherwise:
            self._group.advance_time(jump_s)
            tell_otherwise(True)

    def _key_text(self, key: bytes) -> str:
        return command_text([[key]]) + database_text(self._exchange.database)

    def _ttls_ms(self) -> dict[bytes, int]:
        keys = list(dict.fromkeys(self._keys(self._exchange)))[:_KEYS_MAX]
        return (
            dict(zip(keys, self._call_all(self._exchange, *((b"PTTL", key) for key in keys)), strict=True))
            if keys
            else {}
        )

    @contextlib.contextmanager
    def _told_when_run(
        self, words: tuple[bytes, ...], tell: Callable[[bool], None]
    ) -> Iterator[Callable[[bool], None]]:
        """Call `tell` when a simulated node runs a request. Yield a function that calls it if that has not happened."""
        expected, name = self._stage.expected, (self._exchange.port, words)

        def tell_otherwise(has_changed: bool) -> None:
            if expected.pop(name, None) is not None:
                tell(has_changed)

        expected[name] = tell
        try:
            yield tell_otherwise
        finally:
            expected.pop(name, None)
