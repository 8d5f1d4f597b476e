"""The scripts of `Cache`.

An entry is one hash. Only the `owner` of its lease can store a loaded value. An invalidation deletes the lease with the
value, so a load that started before it stores nothing. `owner` is the caller's ID and the time at which the lease
began. With the ID alone, a late copy of the caller's READ would restore a lease that an invalidation has deleted.

    value, load_ms                   the value, and how long its loader ran
    fresh_until_ms, stale_until_ms   between the two, the value is served only while a load runs or if it fails
    owner, lease_until_ms            the running load

Several cached functions can use one key. So the fields of such a function end with its identity, as `value:3fa1...`,
and one deletion of the hash invalidates the results of all. Two more fields connect them with get() and set():

    latest    the ending of the value that was stored last; get() returns it if the one without an ending is not fresh
    is_set    equals `fresh_until_ms` if the value without an ending comes from set(); functions return that one too

A reader reloads a fresh value early if its remaining time is less than load_ms times an exponentially distributed
random factor. This method is known as XFetch.
"""

from typing import Final

from trivet_client.recipes.shared.lua import NOW
from trivet_client.recipes.shared.receipts import once

# ARGV starts with the caller's ID, and the ending of its fields.
_FUNCTIONS: Final = (
    NOW
    + """
local key, ending = KEYS[1], ARGV[2]
local value, owner, lease_until = 'value' .. ending, 'owner' .. ending, 'lease_until_ms' .. ending
local fresh_until, stale_until, load = 'fresh_until_ms' .. ending, 'stale_until_ms' .. ending, 'load_ms' .. ending
local entry = redis.call('HMGET', key, owner, lease_until, fresh_until, stale_until, load,
    'is_set', 'fresh_until_ms', 'stale_until_ms')
local is_set = entry[6] and entry[6] == entry[7]
local is_owner, lease_until_ms = string.match(entry[1] or '', '^(.*):') == ARGV[1], tonumber(entry[2] or 0)
local fresh_until_ms, stale_until_ms = tonumber(entry[3] or 0), tonumber(entry[4] or 0)

local function usable_value()
    if now_ms < stale_until_ms then return redis.call('HGET', key, value) end
    return is_set and now_ms < tonumber(entry[8]) and redis.call('HGET', key, 'value')
end
-- Removes the fields that have expired, and lets the hash expire with the last of the others.
local function keep_until(last_ms)
    local until_ms = {}
    for _, field in ipairs(redis.call('HKEYS', key)) do
        local name, of = string.match(field, '^(%a+)_until_ms(.*)')
        if (name == 'stale' or name == 'lease') and of ~= ending then
            until_ms[of] = math.max(until_ms[of] or 0, tonumber(redis.call('HGET', key, field)))
        end
    end
    for of, time_ms in pairs(until_ms) do
        last_ms = math.max(last_ms, time_ms)
        if time_ms <= now_ms then
            redis.call('HDEL', key, 'value' .. of, 'owner' .. of, 'lease_until_ms' .. of,
                'fresh_until_ms' .. of, 'stale_until_ms' .. of, 'load_ms' .. of)
        end
    end
    return redis.call('PEXPIREAT', key, string.format('%d', last_ms))
end
local function lease(ttl_ms)
    local name = is_owner and entry[1] or string.format('%s:%d', ARGV[1], now_us)
    redis.call('HSET', key, owner, name, lease_until, now_ms + ttl_ms)
    keep_until(math.max(stale_until_ms, now_ms + ttl_ms))
    return name
end
local function store(data, ttl_ms, stale_ms, load_ms, ...)
    local until_ms = now_ms + ttl_ms + stale_ms
    redis.call('HSET', key, 'latest', ending)
    redis.call('HDEL', key, owner, lease_until)
    redis.call('HSET', key, value, data, load, load_ms,
        fresh_until, now_ms + ttl_ms, stale_until, string.format('%d', until_ms), ...)
    return keep_until(until_ms)
end
"""
)

# Further ARGV: TTL of the lease, random factor. Returns `owner` if the caller must load, and the value if it is usable.
READ: Final = f"""{_FUNCTIONS}
if ending ~= '' and is_set and now_ms < tonumber(entry[7]) then return {{0, redis.call('HGET', key, 'value')}} end
local is_due = now_ms + (entry[5] or 0) * ARGV[4] >= fresh_until_ms
local must_load = is_owner or (is_due and lease_until_ms <= now_ms)
return {{must_load and lease(ARGV[3]) or 0, usable_value()}}
"""

# No ARGV.
PEEK: Final = f"""{NOW}
for _, ending in ipairs({{'', redis.call('HGET', KEYS[1], 'latest') or ''}}) do
    local fresh_until_ms, value = unpack(redis.call('HMGET', KEYS[1], 'fresh_until_ms' .. ending, 'value' .. ending))
    if now_ms < tonumber(fresh_until_ms or 0) then return value end
end
"""

# Further ARGV: TTL of the lease.
RENEW: Final = f"{_FUNCTIONS} if is_owner then lease(ARGV[3]) end"

# Ends a load that has failed. Returns the value if it is still usable.
RELEASE: Final = f"""{_FUNCTIONS}
if is_owner then redis.call('HDEL', key, owner, lease_until) end
return usable_value()
"""

# Further ARGV: the `owner` that READ has returned, and those of store(). It also ends the lease of a late READ.
STORE: Final = f"""{_FUNCTIONS}
if entry[1] == ARGV[3] then store(unpack(ARGV, 4)) elseif is_owner then redis.call('HDEL', key, owner, lease_until) end
"""

# It empties the hash field by field: while the slot moves, a script cannot use a key that it has deleted.
SET: Final = once(f"""{_FUNCTIONS}
redis.call('HSET', key, 'latest', '')
for _, field in ipairs(redis.call('HKEYS', key)) do
    if field ~= 'latest' then redis.call('HDEL', key, field) end
end
return store(ARGV[3], ARGV[4], ARGV[5], 0, 'is_set', now_ms + ARGV[4])
""")
INVALIDATE: Final = "#!lua flags=allow-oom" + once("return redis.call('DEL', KEYS[1])")
