"""Locks with fencing tokens.

A lock expires, so its holder can lose it without knowing. Each holder gets a token, a number higher than all before.
The resource that the lock protects refuses a write with a lower token than it has seen.
"""

import random

import trio

from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.workers.store import Store
from trivet_deploy.drills.workers.worker import Worker
from trivet_deploy.histories.operations import Kind

_EXPIRES_AFTER_S = 0.2
_OVERSTAY_SHARE = 0.1

# KEYS: the lock, its last token. ARGV: the time until it expires, in ms.
_LOCK = """
if redis.call('EXISTS', KEYS[1]) == 1 then return false end
local token = redis.call('INCR', KEYS[2])
redis.call('SET', KEYS[1], token, 'PX', ARGV[1])
return token
"""
# KEYS: the lock. ARGV: the token of its holder.
_UNLOCK = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"
# KEYS: the resource. ARGV: the token of the writer.
_GUARDED_WRITE = """
if tonumber(ARGV[1]) < tonumber(redis.call('GET', KEYS[1]) or 0) then return 0 end
redis.call('SET', KEYS[1], ARGV[1])
return 1
"""


class LockUser(Worker):
    """Takes a lock, writes to the resource and releases the lock. Sometimes it writes after the lock has expired.

    `resource` should be on another shard than `lock`, so that one failover does not affect both.
    """

    def __init__(
        self, name: str, store: Store, rng: random.Random, recorder: Recorder, *, lock: str, resource: str
    ) -> None:
        super().__init__(name, store, rng, recorder)
        self._lock = lock
        self._token_key = f"{recorder.recording.key_prefix}{{{lock}}}:token"
        self._resource = resource

    async def step(self) -> None:
        expires_ms = round(_EXPIRES_AFTER_S * 1000)
        command = ("EVAL", _LOCK, 2, self._lock, self._token_key, expires_ms)
        token = (await self.perform(Kind.LOCK, self._lock, None, *command)).result
        if token is None:
            return
        if self.rng.random() < _OVERSTAY_SHARE:
            await trio.sleep(2 * _EXPIRES_AFTER_S)
        await self.perform(Kind.GUARDED_WRITE, self._resource, token, "EVAL", _GUARDED_WRITE, 1, self._resource, token)
        await self.perform(Kind.UNLOCK, self._lock, token, "EVAL", _UNLOCK, 1, self._lock, token)
