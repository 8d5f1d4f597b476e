"""What the fuzzer calls with its bytes. Only the errors that callers expect are caught.

FakeHost turns each internal error of a node into an exception.
"""

import io
from collections.abc import Callable
from typing import Final

from tests.fuzz import aggregations, json_documents, search
from tests.support.newer_snapshots import VALUES_WITH_NAMES, WITH_TEMPLATES
from tests.support.node import TestNode
from tests.support.snapshots import snapshot_of
from trivet_node.config.settings import Config
from trivet_node.persistence.aof_writer import AofWriter
from trivet_node.persistence.crc64 import crc64
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.persistence.rdb_reader import RdbReader
from trivet_node.server.persistence.aof_loading import AofError, AofLoader
from trivet_wire.connection import encode_request

# One value of each type and encoding, and what people do with it.
_COMMANDS: Final = """
SET text hello EX 100|SET number -12|APPEND text !|GETRANGE text 1 -2|INCRBYFLOAT number 1.5|BITFIELD b SET u8 #1 200
SETBIT b 77 1|BITCOUNT b 0 -1|PFADD sketch a b c|PFCOUNT sketch|RPUSH list a 1 -1000 70000|LINSERT list BEFORE a x
LPOS list a RANK -1|LMPOP 1 list LEFT COUNT 2|SADD numbers 1 2 70000 -5000000000|SADD words a b 1
SINTERCARD 2 numbers words|HSET hash field value 1 2|HINCRBY hash 1 5|HRANDFIELD hash -3 WITHVALUES
ZADD ranks 1 a 2.5 b -inf c|ZRANGE ranks (1 +inf BYSCORE|ZADD ranks GT CH 7 a|GEOADD places 13.36 38.11 P
GEOSEARCH places FROMLONLAT 15 37 BYRADIUS 200 km ASC|XADD stream 5-1 a 1 b 2|XADD stream * a 2
XGROUP CREATE stream group 0|XREADGROUP GROUP group me COUNT 1 STREAMS stream >|XAUTOCLAIM stream group you 0 0
XTRIM stream MAXLEN ~ 1|SORT list ALPHA LIMIT 0 2|COPY list copy|RENAME copy other|SCAN 0 MATCH * COUNT 5
OBJECT ENCODING hash|MULTI|EXPIRE text 5|EXEC|CLIENT LIST|ACL SETUSER u +@read ~a* on|CONFIG GET max*|COMMAND DOCS get
SUBSCRIBE c|HELLO 3
"""
# As Redis 8 writes them to its append-only file.
_CHANGES_OF_INDEXES: Final = (
    "_FT._CREATEIFNX i SCHEMA n NUMERIC|_FT._ALTERIFNX i SCHEMA ADD t TAG|_FT._ALIASADDIFNX a i|FT.ALIASUPDATE a i|"
    "_FT._ALIASDELIFX a|FT.DICTADD d word|_FT._DROPINDEXIFX i _FORCEKEEPDOCS"
)
Target = Callable[[bytes], None]


def new_node() -> TestNode:
    return TestNode(Config(enable_debug_command="yes", maxmemory=100_000_000))


def feed_requests(data: bytes) -> None:
    """Send bytes to a node as a client."""
    node = new_node()
    node.connect().send(data)
    node.tick(1000)


def restore_value(data: bytes) -> None:
    """RESTORE a payload with a correct checksum. If the node accepts it, use the value."""
    node = new_node()
    body = data + b"\x0a\x00"
    if node.call("RESTORE", "key", 0, body + crc64(body).to_bytes(8, "little")) != b"OK":
        return
    for command in (
        "DUMP key",
        "COPY key copy",
        "DEBUG DIGEST-VALUE key",
        "OBJECT ENCODING key",
        "SORT key",
        "DEL key",
    ):
        node.run(command)


def load_snapshot(data: bytes) -> None:
    """Load a snapshot whose checksum is not verified."""
    node = new_node()
    reader = RdbReader(io.BytesIO(data).read, node.keyspace, node.server.encoding_limits, verify_checksum=False)
    try:
        while reader.step(100):
            pass
    except RdbError:
        return
    node.run("DEBUG DIGEST")


def load_commands(data: bytes) -> None:
    """Load an append-only file."""
    node = new_node()
    loader = AofLoader(node.server, "fuzz.aof", io.BytesIO(data).read)
    try:
        while loader.step(100):
            pass
    except AofError:
        return
    node.run("DEBUG DIGEST")


FUNCTIONS: Final[dict[str, Target]] = {
    "requests": feed_requests,
    "restore": restore_value,
    "snapshots": load_snapshot,
    "append-only": load_commands,
    "json": json_documents.parse_and_use,
    "queries": search.run_search,
    "indexes": search.create_index,
    "aggregations": aggregations.parse_and_run,
}


def examples(target: str) -> list[bytes]:
    """Return valid inputs of a target, from which the fuzzer starts."""
    if target in ("json", "aggregations"):
        return json_documents.EXAMPLES if target == "json" else aggregations.EXAMPLES
    if target in ("queries", "indexes"):
        return search.search_examples() if target == "queries" else search.create_examples()
    lines = [line for row in _COMMANDS.strip().splitlines() for line in row.split("|")]
    requests = [encode_request(line.split()) for line in lines]
    node = new_node()
    for request in requests[: requests.index(encode_request(["MULTI"]))]:
        node.connect().send(request)
    if target == "requests":
        return [*requests, b"".join(requests), "\r\n".join(lines).encode()]
    if target == "restore":
        return [node.call("DUMP", key)[:-10] for key in node.run("KEYS *")] + VALUES_WITH_NAMES
    if target == "snapshots":
        return [snapshot_of(node.server), WITH_TEMPLATES, WITH_TEMPLATES.replace(b"REDIS0015", b"REDIS0016")]
    changes = b"".join([encode_request(line.split()) for line in _CHANGES_OF_INDEXES.split("|")])
    return [b"".join(AofWriter(node.keyspace).chunks()), snapshot_of(node.server), b"".join(requests[:9]), changes]
