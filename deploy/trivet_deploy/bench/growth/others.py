"""The cases that depend on the server's keys, clients or databases, and the commands that cannot be measured."""

import hashlib
from typing import Final

from trivet_deploy.bench.growth import scenes
from trivet_deploy.bench.growth.case import Case, Operation, linear
from trivet_wire.slots import key_slot

_DROP: Final = "DEL $new"
_MAKE: Final = "SET $new 1000"
_SHA: Final = hashlib.sha1(scenes.SCRIPT.encode(), usedforsecurity=False).hexdigest()
_LOAD_SCRIPT: Final = f'SCRIPT LOAD "{scenes.SCRIPT}"'
_LOAD_LIBRARY: Final = "FUNCTION LOAD \"#!lua name=lib$i\nredis.register_function('f$i', function() return 1 end)\""
_WITH_HELP: Final = (
    "ACL CLIENT COMMAND CONFIG DEBUG FUNCTION HOTKEYS LATENCY MEMORY MODULE OBJECT PUBSUB SCRIPT SLOWLOG"
)
_START_HOT_KEYS: Final = "HOTKEYS START METRICS 1 CPU"


def _each(texts: str) -> list[Case]:
    return [Case(text.strip()) for text in texts.split(",")]


_KEYS: Final = (
    *(
        Case(run, _DROP, _MAKE)
        for run in (
            *("INCR $new", "DECR $new", "INCRBY $new -70000", "DECRBY $new 7", "INCRBYFLOAT $new -0.37"),
            *("INCREX $new BYINT 2 UBOUND 5000 EX 100", "INCREX $new BYFLOAT 0.37", "DEL $new", "UNLINK $new"),
            *("EXPIRE $new 100", "PEXPIRE $new 100000 NX", "EXPIREAT $new 4000000000", "PEXPIREAT $new 4000000000000"),
        )
    ),
    Case("PERSIST $new", _DROP, "SET $new value EX 100"),
    Case("RENAMENX $new $new:2", "DEL $new:2", _MAKE),
    Case("MOVE $new 1", "SELECT 1 ; DEL $new ; SELECT 0", _MAKE),
    Case("RESTORE-ASKING $new 0 $reply", _DROP, "DUMP key:1"),
    Case("SORT $new", _DROP, "RPUSH $new 3.5 -1 20 7.25 -0.5 11 2 19 4 8"),
    *_each("TTL session:1, PTTL session:1, EXPIRETIME session:1, PEXPIRETIME session:1, EXISTS key:$i, TOUCH key:$i"),
    *_each("TYPE key:$i, OBJECT IDLETIME key:$i, OBJECT REFCOUNT key:$i, RANDOMKEY, DBSIZE, SELECT 0, SCAN 0"),
    Case("SCAN 0 MATCH key:1* COUNT 100 TYPE string"),
    Case("SELECT 1 ; SET $new value ; FLUSHDB ; SELECT 0"),
    linear("SWAPDB 0 1 ; SWAPDB 0 1"),
    linear("KEYS session:*"),
    linear("SAVE"),
)

_CONNECTIONS: Final = (
    *_each("PING, ECHO hello, HELLO 2, RESET, CLIENT ID, CLIENT INFO, CLIENT GETNAME, CLIENT SETNAME bench"),
    *_each("CLIENT SETINFO LIB-NAME bench, CLIENT NO-EVICT OFF, CLIENT NO-TOUCH OFF, CLIENT REPLY ON, CLIENT GETREDIR"),
    *_each("CLIENT TRACKINGINFO, CLIENT UNBLOCK 999999999, CLIENT PAUSE 0 WRITE ; CLIENT UNPAUSE"),
    Case("CLIENT TRACKING ON OPTIN ; CLIENT CACHING YES ; CLIENT TRACKING OFF"),
    Case("AUTH default secret"),
    linear("CLIENT LIST"),
    linear("CLIENT KILL ID 999999999"),
    *_each("MULTI ; SET key:$i value ; GET key:$i ; EXEC, MULTI ; GET key:$i ; DISCARD, WATCH key:$i ; UNWATCH"),
    *(Case(f"{kind}SUBSCRIBE $new ; {kind}UNSUBSCRIBE $new") for kind in ("", "P", "S")),
    *_each("PUBLISH $new hello, SPUBLISH $new hello, PUBSUB NUMPAT, PUBSUB NUMSUB idle:1, PUBSUB SHARDNUMSUB idle:2"),
    linear("PUBSUB CHANNELS"),
    linear("PUBSUB SHARDCHANNELS"),
)

_SCRIPTS: Final = (
    *(Case(f'{name} "{scenes.SCRIPT}" 1 key:$i', label=f"{name} (one GET)") for name in ("EVAL", "EVAL_RO")),
    *(Case(f"{name} {_SHA} 1 key:$i", label=f"{name} (one GET)") for name in ("EVALSHA", "EVALSHA_RO")),
    *_each("FCALL get 1 key:$i, FCALL_RO get 1 key:$i, FUNCTION LIST, FUNCTION STATS, FUNCTION DUMP"),
    Case(f"SCRIPT EXISTS {_SHA}", label="SCRIPT EXISTS"),
    Case("SCRIPT LOAD 'return $reply'", before="INCR scripts"),
    Case("SCRIPT FLUSH", _LOAD_SCRIPT),
    Case(_LOAD_LIBRARY, "FUNCTION DELETE lib$i", label="FUNCTION LOAD"),
    Case("FUNCTION DELETE lib$i", before=_LOAD_LIBRARY),
    Case("FUNCTION RESTORE $reply REPLACE", before="FUNCTION DUMP"),
    Case("FUNCTION FLUSH ; FUNCTION RESTORE $reply", before="FUNCTION DUMP"),
)

_SERVER: Final = (
    Case("", operation=Operation.IDLE_SECOND, label="an idle second"),
    *_each("INFO, INFO everything, INFO clients, INFO memory, INFO keyspace, INFO replication, TIME, LASTSAVE, ROLE"),
    *_each("CONFIG GET maxmemory, CONFIG GET *, CONFIG SET maxmemory-samples 5, CONFIG RESETSTAT, LOLWUT"),
    *_each("COMMAND, COMMAND COUNT, COMMAND LIST, COMMAND INFO get, COMMAND DOCS get, COMMAND GETKEYS SET a b"),
    *_each("COMMAND GETKEYSANDFLAGS SET a b, MODULE LIST, DEBUG OBJECT key:1, WAIT 0 0, WAITAOF 0 0 0"),
    *_each("LATENCY DOCTOR, LATENCY HISTOGRAM get, LATENCY HISTORY command, LATENCY LATEST, LATENCY RESET"),
    *_each("MEMORY DOCTOR, MEMORY STATS, SLOWLOG RESET, SLOWLOG GET, SLOWLOG LEN"),
    linear("MEMORY MALLOC-STATS"),
    linear("MEMORY PURGE"),
    *_each("REPLICAOF NO ONE, SLAVEOF NO ONE, REPLCONF listening-port 0"),
    *_each("ACL CAT, ACL CAT string, ACL DRYRUN default GET a, ACL GENPASS, ACL GETUSER default, ACL LIST, ACL LOG"),
    *_each("ACL USERS, ACL WHOAMI"),
    Case("ACL SETUSER user$i on >secret ~app:* +@read", "ACL DELUSER user$i"),
    linear("ACL SETUSER user$i +get", "ACL DELUSER user$i", before="ACL SETUSER user$i"),
    linear("ACL DELUSER user$i", before="ACL SETUSER user$i"),
    Case(f"{_START_HOT_KEYS} ; GET key:1 ; HOTKEYS STOP ; HOTKEYS GET ; HOTKEYS RESET", label="HOTKEYS (a session)"),
    *(Case(f"{name} HELP") for name in (*_WITH_HELP.split(), "XGROUP", "XINFO")),
)

_LARGE_SLOT: Final = key_slot(b"large")
_CLUSTER: Final = (
    Case("KEYS {tag}*"),
    Case("SCAN $reply MATCH {tag}* COUNT 1000", operation=Operation.WHOLE_SCAN, label="a whole SCAN for {tag}*"),
    Case(f"CLUSTER GETKEYSINSLOT {_LARGE_SLOT} 10"),
    Case(f"CLUSTER GETKEYSINSLOT {key_slot(b'tag')} 10"),
    Case(f"CLUSTER COUNTKEYSINSLOT {_LARGE_SLOT}"),
    Case("SET $new value", _DROP),
    *_each("GET key:$i, MGET {tag}:1 {tag}:2 {tag}:3, RANDOMKEY, SCAN 0, DBSIZE, INFO keyspace"),
    *_each("ASKING, READONLY, READWRITE, CLUSTER KEYSLOT key:$i, CLUSTER SETSLOT 1 STABLE, CLUSTER BUMPEPOCH"),
    *(
        Case(f"CLUSTER {name}")
        for name in (
            *("INFO", "LINKS", "MYID", "MYSHARDID", "NODES", "SHARDS", "SHARD-IDS", "SLOTS", "TIMELINE", "HELP"),
            *("GETSLOTMIGRATIONS", "SAVECONFIG", "SLOT-STATS SLOTSRANGE 0 99", "SLOT-STATS ORDERBY KEY-COUNT LIMIT 10"),
        )
    ),
    *(
        Case(f"CLUSTER {name} $reply", before="CLUSTER MYID")
        for name in ("REPLICAS", "SLAVES", "COUNT-FAILURE-REPORTS")
    ),
    # Last, because a server may refuse keys for a while afterwards.
    Case("CLUSTER DELSLOTS 1 ; CLUSTER ADDSLOTS 1"),
    Case("CLUSTER DELSLOTSRANGE 1 100 ; CLUSTER ADDSLOTSRANGE 1 100"),
)

_EXPIRE: Final = "DEBUG SET-ACTIVE-EXPIRE 1"
_HOLD: Final = "DEBUG SET-ACTIVE-EXPIRE 0"

CROWD_CASES: Final = (*_KEYS, *_CONNECTIONS, *_SCRIPTS, *_SERVER)
CASES_BY_SCENE: Final[dict[scenes.Scene, tuple[Case, ...]]] = {
    scenes.LIST_WAITERS: (Case("LPUSH jobs job"),),
    scenes.ZSET_WAITERS: (Case("ZADD jobs 1.5 job"),),
    scenes.STREAM_WAITERS: (Case("XADD jobs MAXLEN 100 * job $i"),),
    scenes.SUBSCRIBERS: tuple(Case(f"{name} news hello", power=1, pipeline=16) for name in ("PUBLISH", "SPUBLISH")),
    scenes.PATTERNS: (linear("PUBLISH user:1:login hello"), Case("PUBSUB NUMPAT")),
    scenes.EXPIRING_KEYS: (Case(_EXPIRE, before=_HOLD, operation=Operation.EXPIRY, label="expiry of a key"),),
    scenes.EXPIRING_FIELDS: (Case(_EXPIRE, before=_HOLD, operation=Operation.EXPIRY, label="expiry of a field"),),
    scenes.EVICTION: (
        Case(f"SET cached:$reply {'v' * 2000} EX 9000", before="INCR key:count", label="SET that evicts"),
        Case("OBJECT FREQ key:$i"),
    ),
    scenes.CLUSTER: _CLUSTER,
}

_REASONS: Final = {
    "It concerns a session, and no key.": (
        "receipts|open receipts|ack receipts|resume receipts|close receipts|bookmarks receipts|since receipts|help"
    ),
    "It ends the connection or the server, or turns the connection into a feed.": "quit shutdown monitor sync psync",
    "It needs a second server.": (
        "migrate failover cluster|meet cluster|forget cluster|replicate cluster|failover cluster|migrateslots "
        "cluster|syncslots cluster|cancelslotmigrations"
    ),
    "It removes the whole scene, or works only on an empty server.": (
        "flushall cluster|reset cluster|flushslots cluster|set-config-epoch"
    ),
    "Other processes do its work after the reply.": "bgsave bgrewriteaof",
    "It needs a file that the server was started with.": "config|rewrite acl|load acl|save",
    "It needs a script that hangs, or a spike of latency.": "script|kill function|kill latency|graph",
    "Trivet has no modules, so it always fails.": "module|load module|loadex module|unload",
    "It is refused in a pipeline.": "script|debug",
    "It is a test that runs for seconds.": "pfselftest",
}
# Why a command has no case, by its name in COMMAND LIST.
UNMEASURED: Final = {name: reason for reason, names in _REASONS.items() for name in names.split()}
