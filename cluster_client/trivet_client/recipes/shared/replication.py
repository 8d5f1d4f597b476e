"""What a primary knows of its replicas. It learns of a new or a dead one long before the topology shows that."""

from functools import cache


def disconnected_replicas(cluster_nodes: bytes, only_own: bool = False) -> set[bytes]:
    """Return the IDs of the replicas to which the sender of CLUSTER NODES has no link, and that have not failed yet."""
    rows = [row for row in map(bytes.split, cluster_nodes.splitlines()) if len(row) >= 8]
    primaries = {row[0] for row in rows if b"myself" in row[2] or not only_own}
    return {
        node_id
        for node_id, _, flags, primary, _, _, _, link, *_ in rows
        if primary in primaries and link == b"disconnected" and b"fail" not in flags.split(b",")
    }


@cache
def counting_replicas(source: str) -> str:
    """Return a script that replies {live replicas, the reply of `source`, members, history, uptime}, or its error.

    The members are those of synchronous replication, with the primary. Without it, there are 0.
    The history is the replication ID if the primary continues an earlier history, as after a promotion or a restart.
    The uptime is in seconds. For another primary, they are empty and 0.
    A replica reports each second. A primary lists a silent one for a minute, so only a lag of up to 2 seconds counts.
    One that still loads the snapshot can be online, with the offset 0. If the server refuses INFO, the number is 0.
    A search for plain text comes before each pattern, because it takes a tenth of the time.
    """
    flags, body = source.split("\n", 1) if source.startswith("#!") else ("", source)
    return f"""{flags}
local reply = (function() {body}
end)()
if type(reply) == 'table' and reply.err then return reply end
local info, live, members, history, uptime = redis.pcall('INFO', 'replication'), 0, 0, '', 0
if type(info) == 'string' then
    local function has(text) return string.find(info, text, 1, true) end
    if has('sync_state:active') then
        members = tonumber(string.match(info, 'sync_members:(%d+)'))
    end
    if not has('second_repl_offset:-1') and string.find(info, 'second_repl_offset:%d') then
        history = string.match(info, 'master_replid:(%x+)')
        uptime = tonumber(string.match(redis.call('INFO', 'server'), 'uptime_in_seconds:(%d+)'))
    end
    if has('state=online') then
        for lag in string.gmatch(info, 'state=online,offset=[1-9]%d*,lag=(%d+)') do
            if tonumber(lag) <= 2 then live = live + 1 end
        end
    end
end
return {{live, reply or false, members, history, uptime}}
"""
