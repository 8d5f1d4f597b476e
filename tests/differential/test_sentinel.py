"""The replies of our sentinel, compared with those of redis-sentinel 7.0. test_sentinel_7_4.py has the newer ones."""

from collections.abc import Iterator

import pytest

from tests.differential.harness.conversations import converse
from tests.differential.harness.replies import with_sorted_rules
from tests.support.processes import HOST, ServerProcess, require_redis_server, start_redis_sentinel, start_sentinel

pytestmark = pytest.mark.long

Pair = tuple[ServerProcess, ServerProcess]
# While the tests run, neither sentinel finds the primary down.
_MONITORING = (f"sentinel monitor m {HOST} 1 2", "sentinel down-after-milliseconds m 3600000")


@pytest.fixture(scope="module")
def sentinels(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """A sentinel of ours and a redis-sentinel. The primary that they monitor does not exist."""
    require_redis_server()
    directory = tmp_path_factory.mktemp("sentinels")
    with (
        start_sentinel(directory, *_MONITORING, "sentinel resolve-hostnames no") as ours,
        start_redis_sentinel(directory, *_MONITORING) as redis,
    ):
        yield ours, redis


# All of one line go through one connection.
_CONVERSATIONS = """
SENTINEL | SENTINEL foo | SENTINEL MASTER x | SENTINEL MASTER | SENTINEL masters a | SENTINEL REPLICAS m
SENTINEL SLAVES x
SENTINEL SENTINELS m | SENTINEL GET-MASTER-ADDR-BY-NAME m | SENTINEL GET-MASTER-ADDR-BY-NAME x | SENTINEL CKQUORUM m
SENTINEL CONFIG | SENTINEL CONFIG GET *e-* | SENTINEL CONFIG SET foo bar
SENTINEL CONFIG SET announce-port x | SENTINEL CONFIG SET Resolve-Hostnames x | SENTINEL CONFIG SET announce-port 7
SENTINEL CONFIG GET a* | SENTINEL CONFIG SET announce-port 0
SENTINEL SET m | SENTINEL SET m quorum | SENTINEL SET m foo 1 | SENTINEL SET m quorum 0 | SENTINEL SET m quorum x
SENTINEL SET m rename-command A | SENTINEL SET m rename-command '' B | SENTINEL SET m rename-command PING PING
SENTINEL SET m notification-script /nowhere | SENTINEL SET x quorum 1
SENTINEL SET m quorum 3 down-after-milliseconds 7200000
SENTINEL SET m master-reboot-down-after-period -1 | SENTINEL SET m parallel-syncs 2 | SENTINEL SET m quorum 2
SENTINEL MONITOR m 127.0.0.1 1 1 | SENTINEL MONITOR n 127.0.0.1 x 1 | SENTINEL MONITOR n 127.0.0.1 70000 1
SENTINEL MONITOR n 127.0.0.1 1 0 | SENTINEL MONITOR n 127.0.0.1 1 x | SENTINEL MONITOR n host 1 1
SENTINEL MONITOR n 127.0.0.1 2 1 | SENTINEL REMOVE n | SENTINEL REMOVE n | SENTINEL RESET [ln]
SENTINEL DEBUG foo | SENTINEL DEBUG foo 1 | SENTINEL DEBUG ping-period 0 | SENTINEL DEBUG ask-period 900 tilt-trigger x
SENTINEL SIMULATE-FAILURE foo | SENTINEL SIMULATE-FAILURE HELP | SENTINEL SIMULATE-FAILURE | SENTINEL PENDING-SCRIPTS
SENTINEL INFO-CACHE | SENTINEL INFO-CACHE m m x | SENTINEL FAILOVER m | SENTINEL FAILOVER x | SENTINEL FLUSHCONFIG
SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 0 * | SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 x 0 *
ROLE a | SUBSCRIBE | GET | COMMAND foo | SENTINEL RESET y* | SENTINEL SET m auth-pass a b | CLIENT KILL 1.1.1.1:1
INFO nothing | ROLE | GET a | PUBLISH a b | PING a b | PING a | ECHO a
CLIENT | CLIENT foo | CLIENT LIST TYPE x | CLIENT LIST x | CLIENT KILL x | CLIENT KILL ID 0 | CLIENT KILL USER x
CLIENT KILL TYPE x | CLIENT KILL ID | CLIENT UNBLOCK 3 | CLIENT UNBLOCK 3 x | CLIENT PAUSE x | CLIENT PAUSE -1
CLIENT PAUSE 0 x | CLIENT PAUSE 0 | CLIENT UNPAUSE | CLIENT NO-EVICT on | CLIENT NO-EVICT x | CLIENT GETREDIR
CLIENT TRACKINGINFO | CLIENT TRACKING on | CLIENT TRACKINGINFO | CLIENT TRACKING on BCAST | CLIENT GETREDIR
CLIENT CACHING yes | CLIENT TRACKING off | CLIENT CACHING yes | CLIENT REPLY x | CLIENT GETNAME | CLIENT SETNAME a
CLIENT REPLY SKIP | PING skipped | PING answered | CLIENT REPLY OFF | PING skipped | CLIENT REPLY ON | PING answered
COMMAND COUNT | COMMAND GETKEYS get a | COMMAND GETKEYS ping a | COMMAND LIST x
COMMAND LIST FILTERBY x y | COMMAND LIST FILTERBY MODULE x | COMMAND LIST FILTERBY PATTERN pin* | COMMAND INFO x
HELLO 02 | HELLO -1 | CLIENT KILL ID 007 | CLIENT LIST ID -1 | CLIENT UNBLOCK --1 | CLIENT PAUSE 00 | CLIENT PAUSE --1
HELLO 4 | HELLO x | HELLO 3 AUTH | AUTH a | AUTH a b | AUTH a b c | AUTH default b | SHUTDOWN x
ACL WHOAMI | ACL USERS | ACL LIST | ACL GETUSER default | ACL GETUSER x | ACL CAT | ACL CAT x | ACL CAT a b | ACL LOG x
ACL GENPASS 0 | ACL GENPASS x | ACL GENPASS 1 2 | ACL LOAD | ACL SAVE | ACL DELUSER default | ACL DELUSER x
ACL DRYRUN x ping | ACL DRYRUN default x | ACL DRYRUN default ping | ACL DRYRUN default auth | ACL SETUSER 'a b'
ACL SETUSER u | ACL GETUSER u | ACL SETUSER u >p on +ping +subscribe &news.* +@connection | ACL GETUSER u | ACL LIST
ACL DRYRUN u subscribe news.1 | ACL DRYRUN u subscribe x | ACL DRYRUN u psubscribe news.1 | ACL DRYRUN u role
ACL SETUSER u +foo | ACL SETUSER u +@foo | ACL SETUSER u foo | ACL SETUSER u #12 | ACL SETUSER u <x
ACL SETUSER u '(+ping'
ACL SETUSER u ~a ~* ~b | ACL SETUSER u &* &b | ACL SETUSER u %RR~a | ACL SETUSER u +acl|whoami|x | ACL SETUSER u +ping|
ACL SETUSER u reset | ACL LIST | ACL SETUSER u ~a %R~b %W~c %RW~d (+role ~x) ( +ping &y ) | ACL GETUSER u | ACL LIST
ACL SETUSER u clearselectors nopass on skip-sanitize-payload +@all -@dangerous | ACL LIST | ACL SETUSER u -client|kill
ACL LIST | ACL SETUSER u nocommands +@pubsub -publish | ACL LIST | ACL SETUSER u nocommands +shutdown|now | ACL LIST
AUTH u x | ACL WHOAMI | PING | ROLE | CLIENT ID x | SHUTDOWN | AUTH default x | ACL WHOAMI
ACL DELUSER u x | ACL USERS | SUBSCRIBE a | SENTINEL MASTERS | PING | UNSUBSCRIBE
"""


@pytest.mark.parametrize("line", _CONVERSATIONS.strip().splitlines())
def test_conversations(sentinels: Pair, line: str) -> None:
    requests = line.split(" | ")
    ours, redis = (list(map(with_sorted_rules, converse(server, requests))) for server in sentinels)
    for number, request in enumerate(requests):
        assert ours[number : number + 1] == redis[number : number + 1], request
    assert ours == redis
