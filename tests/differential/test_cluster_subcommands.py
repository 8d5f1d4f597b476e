"""CLUSTER with right and wrong arguments, in one order, compared with redis-server."""

from pathlib import Path
from typing import Final

import pytest

from tests.support.processes import ServerProcess
from tests.support.servers import trivet_and_redis

pytestmark = pytest.mark.long

_REQUESTS: Final = """
ADDSLOTS
ADDSLOTS abc
ADDSLOTS 16384
ADDSLOTS -1
ADDSLOTS 7 7
ADDSLOTS 1
ADDSLOTS 7 1
ADDSLOTS 7
ADDSLOTS 1 1
ADDSLOTS 8 8 1
ADDSLOTSRANGE 0 3 2 4
ADDSLOTSRANGE 1
ADDSLOTSRANGE 1 2 3
ADDSLOTSRANGE 5 3
ADDSLOTSRANGE 0 16384
ADDSLOTSRANGE 10 12 11 13
ADDSLOTSRANGE 10 12 14 15
DELSLOTS abc
DELSLOTS 100
DELSLOTS 100 100
DELSLOTSRANGE 100 105 103 104
DELSLOTS 10 10
DELSLOTS 10
DELSLOTSRANGE 10 12
DELSLOTSRANGE 11 12
DELSLOTSRANGE 11
DELSLOTSRANGE 12 11
DELSLOTSRANGE 11 12 13
BUMPEPOCH
BUMPEPOCH
BUMPEPOCH x
INFO x
COUNT-FAILURE-REPORTS
COUNT-FAILURE-REPORTS x
COUNT-FAILURE-REPORTS 0123456789012345678901234567890123456789
COUNT-FAILURE-REPORTS {id}
COUNT-FAILURE-REPORTS {ID}
COUNTKEYSINSLOT
COUNTKEYSINSLOT -1
COUNTKEYSINSLOT 16384
COUNTKEYSINSLOT x
COUNTKEYSINSLOT 1
GETKEYSINSLOT 1
GETKEYSINSLOT 1 x
GETKEYSINSLOT x 1
GETKEYSINSLOT 1 -1
GETKEYSINSLOT 16384 1
GETKEYSINSLOT 1 10
FAILOVER
FAILOVER x
FAILOVER FORCE
FAILOVER TAKEOVER
FAILOVER FORCE x
FAILOVER FORCE x y
FORGET
FORGET x
FORGET {id}
KEYSLOT
KEYSLOT a
KEYSLOT a b
LINKS
LINKS x
MEET 127.0.0.1
MEET 127.0.0.1 x
MEET 127.0.0.1 0
MEET 127.0.0.1 99999
MEET 127.0.0.1 5 x
MEET 127.0.0.1 5 0
MEET 127.0.0.1 60000
MEET 127.0.0.1 5 99999
MEET 127.0.0.1 5 6 7
MEET 300.1.1.1 5
MEET a/b 5
MYID x
NODES x
REPLICAS x
REPLICAS
SLAVES x
REPLICAS {id}
SLAVES {id}
REPLICATE
REPLICATE x
REPLICATE {id}
REPLICATE 0123456789012345678901234567890123456789
RESET x
RESET SOFT x
SAVECONFIG
SAVECONFIG x
SET-CONFIG-EPOCH x
SET-CONFIG-EPOCH -1
SET-CONFIG-EPOCH 9
SET-CONFIG-EPOCH 0
SHARDS x
SLOTS x
SETSLOT 1
SETSLOT 1 x
SETSLOT 16384 STABLE
NONSENSE
FLUSHSLOTS x
FLUSHSLOTS
RESET
BUMPEPOCH
RESET SOFT
SET-CONFIG-EPOCH 9
RESET HARD
SET-CONFIG-EPOCH 9223372036854775807
SET-CONFIG-EPOCH 0
RESET HARD
SET-CONFIG-EPOCH 0
SET-CONFIG-EPOCH 12
SET-CONFIG-EPOCH 13
BUMPEPOCH
HELP x
"""


def test_subcommands_reply_as_redis(tmp_path: Path) -> None:
    differing = []
    with trivet_and_redis(tmp_path, "--cluster-enabled", "yes", "--cluster-require-full-coverage", "no") as pair:
        for server in pair:
            assert server.call("CLUSTER", "ADDSLOTS", 1, 2, 5) == b"OK"
        for request in _REQUESTS.split("\n"):
            ours, real = (_reply(server, request) for server in pair)
            if request and ours != real:
                differing.append((request, ours, real))
    assert differing == []


def _reply(server: ServerProcess, request: str) -> str:
    """Return the reply to a subcommand, with a name in place of the node's ID."""
    my_id = server.call("CLUSTER", "MYID").decode()
    words = request.replace("{id}", my_id).replace("{ID}", my_id.upper()).split()
    return str(server.call("CLUSTER", *words)).replace(my_id, "<id>").replace(my_id.upper(), "<ID>")
