"""ACL: users, their rules and what they may do, compared with redis-server."""

import pytest

from tests.differential.harness.conversations import converse
from tests.differential.harness.replies import with_sorted_rules
from tests.support.processes import ServerProcess

pytestmark = pytest.mark.long

# All requests of one line go through one connection. The user `u` is new in each line. These words stand for others.
_WORDS = {"USER": "ACL SETUSER u on nopass", "LOGIN": "AUTH u x"}
_CONVERSATIONS = """
ACL WHOAMI | ACL USERS | ACL LIST | ACL GETUSER default | ACL GETUSER u | ACL CAT x | ACL LOG x | ACL LOAD
ACL SAVE | ACL DELUSER default | ACL DELUSER u | ACL GENPASS 0 | ACL SETUSER 'a b' | ACL SETUSER u | ACL LIST
ACL SETUSER u on >p ~a* +@read | ACL LIST | ACL GETUSER u | LOGIN | AUTH u p | GET a | GET b | SET a 1 | MGET a b
USER %R~r* %W~w* +@all -@admin | ACL LIST | LOGIN | COPY r1 w1 | COPY w1 r1 | GET w1 | SET w1 1
USER +@all ~k -keys | ACL LIST | LOGIN | SORT k | SORT k BY x* | SORT k GET x* | SORT k STORE b
USER +@all ~k ~* | USER +@all %R~* %W~k | LOGIN | SORT k GET x* | SORT k STORE b
USER +@all ~k | LOGIN | EVAL "return redis.call('get','b')" 0 | EVAL "return redis.call('get','k')" 0
USER +eval ~k | LOGIN | EVAL "return redis.call('get','k')" 0 | EVAL "return 1" 1 b | EVAL "return 1" 1 k
USER +@all &c* | LOGIN | PUBLISH c1 x | PUBLISH d x | SPUBLISH d x | SUBSCRIBE d | PSUBSCRIBE c1
USER +@all &c* | LOGIN | EVAL "return redis.call('publish','d','x')" 0 | ACL DRYRUN u GET k
ACL DRYRUN u GET k | ACL DRYRUN default GET | ACL DRYRUN default FOO | ACL DRYRUN default GET k
USER +select|0 +get ~* | ACL LIST | LOGIN | SELECT 0 | SELECT 1 | GET a | INFO
USER +@all ~* | LOGIN | MULTI | SET k 1 | ACL SETUSER u -set | SET k 2 | EXEC
USER +@all ~* | LOGIN | MULTI | SET k 1 | GET k | ACL SETUSER u -set | EXEC
USER +@all ~* | LOGIN | MULTI | ACL SETUSER u -@keyspace | GET k | EXEC
USER -@all +@hash -hdel (+get ~a) (+set %W~b) | ACL LIST | ACL GETUSER u | LOGIN | GET a | SET a 1 | SET b 1
USER +@all ~* -@dangerous | ACL LIST | LOGIN | KEYS * | CONFIG GET port | ACL WHOAMI
ACL SETUSER u +@all -@scripting -@blocking | ACL LIST | CLIENT KILL USER nobody
USER ~* +migrate +xread +zunionstore +eval | LOGIN | XREAD STREAMS a 0 | ZUNIONSTORE a 1 b | LPUSH a b
USER ~a +migrate +xread +zunionstore | LOGIN | XREAD STREAMS a b 0 0 | ZUNIONSTORE a 1 b | ZUNIONSTORE b 1 a
CONFIG SET requirepass s | ACL LIST | AUTH x | AUTH s | ACL SETUSER default nopass | CONFIG SET requirepass ''
"""


@pytest.mark.parametrize("line", _CONVERSATIONS.strip().splitlines())
def test_conversations(pair: tuple[ServerProcess, ServerProcess], line: str) -> None:
    requests = [" ".join(_WORDS.get(word, word) for word in request.split(" ")) for request in line.split(" | ")]
    for server in pair:
        for command in ("ACL DELUSER u", "ACL LOG RESET", "FLUSHALL"):
            server.call(*command.split())
    ours, redis = (list(map(with_sorted_rules, converse(server, [*requests, "AUTH default x"]))) for server in pair)
    for number, request in enumerate(requests):
        assert ours[number : number + 1] == redis[number : number + 1], request
    assert ours == redis
    # All but the age and the description of the client.
    logs = [[entry[:10] for entry in server.call("ACL", "LOG")] for server in pair]
    assert logs[0] == logs[1]


def test_every_category_has_the_same_commands(pair: tuple[ServerProcess, ServerProcess]) -> None:
    ours, real = pair
    known = _commands(ours).keys() & _commands(real)
    assert len(known) > 350
    categories = real.call("ACL", "CAT")
    assert ours.call("ACL", "CAT") == [*categories, b"json", b"search"]
    for category in categories:
        members = [{name for name in server.call("ACL", "CAT", category) if name in known} for server in pair]
        assert members[0] == members[1], category


# Users that may run everything, but use only some keys or channels; and users of one kind of command.
_RULES = (
    "+@all",
    "+@all %R~a",
    "+@all %W~a",
    "+@all ~a",
    "+@all ~a allchannels",
    "+@read ~*",
    "+@write ~*",
    "+@fast ~*",
)


@pytest.mark.release
@pytest.mark.parametrize("rules", _RULES)
def test_every_command_needs_the_same_permissions(pair: tuple[ServerProcess, ServerProcess], rules: str) -> None:
    for server in pair:
        server.call("ACL", "DELUSER", "u")
        server.call("ACL", "SETUSER", "u", *rules.split())
    differing = []
    ours = _commands(pair[0])
    for name, arity in _commands(pair[1]).items():
        if name not in ours:
            continue
        for further in range(3):
            arguments = ["a"] * (abs(arity) - len(name.split(b"|")) + (further if arity < 0 else 0))
            replies = [str(server.call("ACL", "DRYRUN", "u", *name.split(b"|"), *arguments)) for server in pair]
            # Redis finds no key in PFMERGE without sources, and so permits it to everybody.
            if replies[0] != replies[1] and (name, arguments) != (b"pfmerge", ["a"]):
                differing.append((name, arguments, replies))
    assert differing == []


def test_the_categories_are_those_of_redis_and_its_modules(pair: tuple[ServerProcess, ServerProcess]) -> None:
    ours, real = (server.call("ACL", "CAT") for server in pair)
    assert ours == [*real, b"json", b"search"]


def _commands(server: ServerProcess) -> dict[bytes, int]:
    """Return the arity of each command and subcommand. The names of subcommands contain a `|`."""
    rows = server.call("COMMAND")
    return {row[0]: row[1] for command in rows for row in (command, *command[9])}
