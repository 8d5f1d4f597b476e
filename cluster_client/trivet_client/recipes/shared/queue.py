"""The scripts and results of a work queue.

    queue:{name}           a stream of the jobs that are due or taken, with the consumer group `workers`
    queue:{name}:dead      a stream of the dead letters
    queue:{name}:delayed   a sorted set of the new jobs that are not yet due, by their time
    queue:{name}:retries   the same for failed jobs with long or growing delays
    queue:{name}:wake      a list that gets an element for each job. Each element wakes one idle worker
    queue:{name}:alarm     the one idle worker that waits for the time of the next delayed job
    queue:{name}:ID        the job that enqueue() has added for one call or idempotency key, while that can be repeated

A member of the sorted sets is "ID attempts data". A job's ID is that of its entry in the stream. If the job comes
from a sorted set, the entry has the further fields `job` and `attempts`.

Each delivery has a consumer of its own. So a repeated step finds its job again, and a worker cannot finish a job that
another has taken over, or one that got the same ID from another primary. A job leaves the stream when it is finished,
and nothing else trims the stream.
"""

from typing import Final

from attrs import Factory, field, frozen

from trivet_client.recipes.shared.lua import NOW

# A worker that nothing wakes looks this often for overdue jobs, and for stop().
LOOK_EVERY_MS: Final = 1000


@frozen
class Receipt:
    """The ID of a new job, and how many replicas have confirmed it."""

    id: str
    replicas: int


@frozen
class Job:
    """One delivery of a job. `id` is the same in each `attempt`, which counts from 1."""

    id: str
    data: bytes
    attempt: int
    # The name under which the stream knows this delivery.
    consumer: bytes = field(repr=False)
    # The ID of the job's current entry in the stream.
    entry_id: str = field(default=Factory(lambda job: job.id, takes_self=True), repr=False)


@frozen
class DeadLetter:
    """A job that has used all its attempts. `reason` is that of the last one."""

    id: str
    job_id: str
    data: bytes
    attempts: int
    reason: str


@frozen
class QueueCounts:
    """The number of jobs in each state."""

    waiting: int
    # The jobs that workers have, and those that wait for a retry.
    taken: int
    dead: int
    # The new jobs whose time has not come.
    delayed: int = 0


# The KEYS of all scripts that start with this: jobs, dead letters, delayed, retries, wake, alarm.
_QUEUE: Final = f"""
local jobs, dead, delayed, retries, wake, alarm = unpack(KEYS)

local function wake_a_worker()
    if redis.call('LLEN', wake) < 1000 then redis.call('RPUSH', wake, '') end
    redis.call('PEXPIRE', wake, {2 * LOOK_EVERY_MS})
end

local function postpone(set, due_ms, id, attempts, data)
    local member = id .. ' ' .. attempts .. ' ' .. data
    redis.call('ZADD', set, string.format('%d', due_ms), member)
    -- No worker waits for this time yet.
    if redis.call('ZRANK', set, member) == 0 then wake_a_worker() end
end
"""

# Further KEYS: the call. ARGV: data, how long to remember the call, the delay in ms, the Unix time in ms.
ENQUEUE: Final = f"""{_QUEUE}{NOW}
local id, due_ms = redis.call('GET', KEYS[7]), math.max(now_ms + ARGV[3], tonumber(ARGV[4]))
if not id and due_ms > now_ms then
    id = string.format('%d-%s', now_us, string.sub(KEYS[7], -12))
    postpone(delayed, due_ms, id, 0, ARGV[1])
elseif not id then
    id = redis.call('XADD', jobs, '*', 'data', ARGV[1])
    wake_a_worker()
end
redis.call('SET', KEYS[7], id, 'PX', ARGV[2])
return id
"""

# ARGV: consumer, ... A delivery is {entry's ID, consumer, idle time, attempt}.
_DELIVERIES: Final = """
local jobs, consumer = KEYS[1], ARGV[1]

-- Returns the data and the ID of the job.
local function job_of(entry_id)
    local entry = redis.call('XRANGE', jobs, entry_id, entry_id)[1]
    if entry then return entry[2][2], entry[2][4] or entry_id end
end

local function drop_consumer(name) redis.call('XGROUP', 'DELCONSUMER', jobs, 'workers', name) end

local function finish(delivery)
    redis.call('XACK', jobs, 'workers', delivery[1])
    redis.call('XDEL', jobs, delivery[1])
    drop_consumer(delivery[2])
end

-- A full server lets a script add data only after its first write, and workers must go on. This deletes nothing.
local function allow_growth() redis.call('XDEL', jobs, '0-0') end

local function dead_letter(delivery, reason)
    local data, id = job_of(delivery[1])
    allow_growth()
    if data then
        redis.call('XADD', KEYS[2], '*', 'data', data, 'job', id, 'attempts', delivery[4], 'reason', reason)
    end
    finish(delivery)
end

local function assign(delivery, to, idle_ms, attempt)
    redis.call('XCLAIM', jobs, 'workers', to, 0, delivery[1], 'IDLE', idle_ms, 'RETRYCOUNT', attempt, 'JUSTID')
    if to ~= delivery[2] then drop_consumer(delivery[2]) end
end

local pending = redis.pcall('XPENDING', jobs, 'workers', '-', '+', 1, consumer)
if pending.err and not string.find(pending.err, 'NOGROUP') then return pending end
local mine = pending[1]
"""

# ARGV: consumer, visibility in ms, the most attempts, the waiting caller. Returns {ID, data, attempt, entry's ID},
# {the longest wait in ms}, or {} if the caller should ask again.
TAKE: Final = f"""{_QUEUE}{NOW}{_DELIVERIES}
local next_due_ms, moved = math.huge, 0
for _, set in ipairs({{retries, delayed}}) do
    local first = redis.call('ZRANGE', set, 0, 0, 'WITHSCORES')
    while first[1] and tonumber(first[2]) <= now_ms and moved < 100 do
        local id, attempts, data = string.match(first[1], '^(%S+) (%d+) (.*)')
        redis.call('ZREM', set, first[1])
        redis.call('XADD', jobs, '*', 'data', data, 'job', id, 'attempts', attempts)
        if moved > 0 then wake_a_worker() end
        first, moved = redis.call('ZRANGE', set, 0, 0, 'WITHSCORES'), moved + 1
    end
    next_due_ms = math.min(next_due_ms, tonumber(first[2]) or math.huge)
end
local alarm_ms, alarmed = string.match(redis.call('GET', alarm) or '0 ', '^(%d+) (.*)')
local is_soon = next_due_ms - now_ms < {LOOK_EVERY_MS}

local function deliver(entry_id, attempt)
    if alarmed == ARGV[4] then
        -- Another worker must wait for the next delayed job.
        redis.call('DEL', alarm)
        if is_soon then wake_a_worker() end
    end
    local data, id = job_of(entry_id)
    return {{id, data, attempt, entry_id}}
end

if redis.call('XLEN', jobs) > 0 then
    if pending.err then
        allow_growth()
        redis.call('XGROUP', 'CREATE', jobs, 'workers', '0')
    end
    local due = mine or redis.call('XPENDING', jobs, 'workers', 'IDLE', ARGV[2], '-', '+', 1)[1]
    if due then
        local attempt = due[4] + (mine and 0 or 1)
        if not job_of(due[1]) or attempt > tonumber(ARGV[3]) then
            dead_letter(due, 'the worker did not report in time')
            return {{}}
        end
        assign(due, consumer, 0, attempt)
        return deliver(due[1], attempt)
    end
    local new = redis.call('XREADGROUP', 'GROUP', 'workers', consumer, 'COUNT', 1, 'STREAMS', jobs, '>')
    if new then
        local entry = new[1][2][1]
        local attempt = (entry[2][6] or 0) + 1
        if attempt > 1 then assign({{entry[1], consumer}}, consumer, 0, attempt) end
        return deliver(entry[1], attempt)
    end
    drop_consumer(consumer)
end
redis.call('DEL', wake)
if is_soon and (tonumber(alarm_ms) ~= next_due_ms or alarmed == ARGV[4]) then
    redis.call('SET', alarm, string.format('%d %s', next_due_ms, ARGV[4]), 'PX', {LOOK_EVERY_MS})
    return {{math.max(1, next_due_ms - now_ms)}}
end
return {{{LOOK_EVERY_MS}}}
"""

# ARGV: consumer, entry's ID, ... A delayed copy of TAKE can have given the consumer another job.
_REPORT: Final = f"""{_DELIVERIES}
if not mine or mine[1] ~= ARGV[2] then return 0 end
"""

# KEYS of these two: jobs.
ACK: Final = f"{_REPORT} finish(mine)"
EXTEND: Final = f"{_REPORT} assign(mine, consumer, 0, mine[4]) return 1"

# Further ARGV: the idle time that leaves the delay or -1, the most attempts, reason, the delay in ms.
FAIL: Final = f"""{_QUEUE}{NOW}{_REPORT}
local data, id = job_of(mine[1])
if not data or mine[4] >= tonumber(ARGV[4]) then
    dead_letter(mine, ARGV[5])
elseif ARGV[3] ~= '-1' then
    -- The job keeps its place before the newer ones, and is due when its visibility ends.
    assign(mine, consumer .. ':failed', ARGV[3], mine[4])
    if ARGV[6] == '0' then wake_a_worker() end
else
    allow_growth()
    postpone(retries, now_ms + ARGV[6], id, mine[4], data)
    finish(mine)
end
"""

# ARGV: the letter's ID.
REQUEUE: Final = f"""{_QUEUE}
local letter = redis.call('XRANGE', dead, ARGV[1], ARGV[1])[1]
if letter then
    redis.call('XADD', jobs, '*', 'data', letter[2][2])
    redis.call('XDEL', dead, letter[1])
    wake_a_worker()
end
"""

COUNTS: Final = f"""{_QUEUE}{NOW}
local taken = redis.pcall('XPENDING', jobs, 'workers')[1] or 0
local stored = redis.call('XLEN', jobs) + redis.call('ZCARD', retries) + redis.call('ZCARD', delayed)
local future = string.format('(%d', now_ms)
local retrying, not_due = redis.call('ZCOUNT', retries, future, '+inf'), redis.call('ZCOUNT', delayed, future, '+inf')
return {{stored - taken - retrying - not_due, taken + retrying, redis.call('XLEN', dead), not_due}}
"""
