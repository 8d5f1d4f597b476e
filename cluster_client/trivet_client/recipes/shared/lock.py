"""The scripts and errors of locks.

    lock:{name}          the owner, with the lock's TTL
    lock:{name}:token    the latest fencing token
    lock:{name}:wanted   exists while callers may wait
    lock:{name}:wake     a list that then gets one element at a release, for the longest waiter

A token is the server's time in microseconds, or the latest token plus one if that is greater. So tokens grow if either
the latest token survives a failover or the clocks agree. It is kept until the clock has passed it by `remember_s`.
"""

from typing import Final

from trivet_client.errors import ClientError
from trivet_client.recipes.shared.lua import NOW

# A waiter tries again after this time, because a wake-up is lost if its receiver crashes.
_LONGEST_WAIT_MS: Final = 2000


class LockTimeout(ClientError, TimeoutError):
    """The lock could not be acquired within the timeout."""


class LockLost(ClientError):
    """The lock has expired or vanished before its release, so another caller may have held it meanwhile."""


# KEYS: lock. ARGV: owner, TTL. Returns 1 or 0.
CLAIM: Final = """
local owner = redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2], 'GET')
return (not owner or owner == ARGV[1]) and 1 or 0
"""

_JOIN_WAITERS: Final = f"""
    local left_ms = redis.call('PTTL', KEYS[1])
    redis.call('SET', KEYS[3], '', 'PX', {2 * _LONGEST_WAIT_MS})
    return -math.min({_LONGEST_WAIT_MS}, left_ms < 0 and math.huge or left_ms + 1)
"""

# KEYS: as for ACQUIRE. Returns 0 if the lock is free, or minus the ms to wait.
LOOK: Final = f"if redis.call('EXISTS', KEYS[1]) == 1 then{_JOIN_WAITERS}end return 0"

# KEYS: lock, token, wanted. ARGV: owner, TTL, how long to keep the token.
# Returns a new token, also when repeated, or minus the ms to wait.
ACQUIRE: Final = f"""
local owner = redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2], 'GET')
if owner == ARGV[1] then
    redis.call('PEXPIRE', KEYS[1], ARGV[2])
elseif owner then{_JOIN_WAITERS}end
{NOW}
local function store(token)
    local until_ms = string.format('%d', token / 1000 + ARGV[3])
    return tonumber(redis.call('SET', KEYS[2], string.format('%d', token), 'PXAT', until_ms, 'GET')) or 0
end
local latest = store(now_us)
if latest < now_us then return now_us end
store(latest + 1)
return latest + 1
"""

# KEYS: lock. ARGV: owner, TTL. Returns 1 or 0.
RENEW: Final = """
return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('PEXPIRE', KEYS[1], ARGV[2]) or 0
"""

# KEYS: lock, and optionally wanted and wake. ARGV: owner. Returns 1 or 0. A free lock also wakes a waiter, because the
# caller may be a cancelled waiter that has taken the element.
RELEASE: Final = f"""
local owner, wanted = unpack(redis.call('MGET', unpack(KEYS)))
if owner and owner ~= ARGV[1] then return 0 end
redis.call('DEL', KEYS[1])
if wanted and redis.call('LLEN', KEYS[3]) == 0 then
    redis.call('RPUSH', KEYS[3], '')
    redis.call('PEXPIRE', KEYS[3], {_LONGEST_WAIT_MS})
end
return owner and 1 or 0
"""
