"""Routing decisions: which node receives a call, and how errors are handled. No I/O."""

import random

import pytest

from trivet_client.core.calls import CallMaker, Decision, needs_own_connection
from trivet_client.core.order import decide, is_repeatable
from trivet_client.core.router import BACKOFF_MAX_S, REDIRECTIONS_AT_ONCE, Router, retry_later
from trivet_client.errors import CrossSlotError
from trivet_client.options import Options
from trivet_client.topology import EMPTY, Shard, Topology
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.slots import SLOT_COUNT, key_slot

A, B, C, REPLICA = (Address("h", port) for port in (1, 2, 3, 4))
HALF = SLOT_COUNT // 2
# These keys have the slots 12182 and 5061.
HIGH_KEY, LOW_KEY = "foo", "bar"


def topology(**changes: frozenset[Address]) -> Topology:
    return Topology((Shard(A, (REPLICA,)),) * HALF + (Shard(B),) * HALF, **changes)


def router(topology: Topology, seed: int = 0, clustered: bool = True, **options: object) -> Router:
    return Router(topology, Options(**options), random.Random(seed), clustered)


def make_call(words, clustered=True):
    return CallMaker(clustered).call(tuple(words))


def decision_after_failure(line, retry_lost, was_sent):
    call = make_call(line.split())
    call.decision, call.is_lost = retry_later(call, "reset"), was_sent
    decide([call], retry_lost)
    return call.decision


def test_keys_decide_which_node_receives_a_command() -> None:
    routing = router(topology())
    assert routing.target(make_call(["SET", LOW_KEY, "v"])) == A
    assert routing.target(make_call(["SET", HIGH_KEY, "v"])) == B
    assert make_call(["GET", HIGH_KEY]).slot == key_slot(b"foo")


def test_commands_without_keys_go_to_any_live_primary() -> None:
    routing = router(topology(failed=frozenset({A})))
    assert {routing.target(make_call(["PING"])) for _ in range(20)} == {B}
    routing = router(topology())
    assert {routing.target(make_call(["PING"])) for _ in range(50)} == {A, B}


def test_published_messages_meet_their_subscribers() -> None:
    routing = router(topology())
    assert {routing.target(make_call(["PUBLISH", HIGH_KEY, "x"])) for _ in range(20)} == {B}


def test_keys_of_several_slots_are_refused_as_the_server_would() -> None:
    with pytest.raises(CrossSlotError, match=r"^CROSSSLOT Keys in request don't hash to the same slot$"):
        make_call(["MGET", LOW_KEY, HIGH_KEY])
    assert make_call(["MGET", "{a}1", "{a}2"]).slot == key_slot(b"a")


def test_a_server_out_of_a_cluster_takes_keys_of_any_slots() -> None:
    assert make_call(["MGET", LOW_KEY, HIGH_KEY], False).slot is None


@pytest.mark.parametrize("line", ["MULTI", "watch k", "SELECT 1", "CLIENT REPLY OFF", "client tracking on", "quit"])
def test_commands_about_the_connection_are_refused(line: str) -> None:
    with pytest.raises(ValueError, match="needs a connection of its own"):
        make_call(line.split())


@pytest.mark.parametrize("line", [b"CLIENT LIST", b"CLIENT", b"GET MULTI", b"CONFIG SET a b"])
def test_others_are_not(line: bytes) -> None:
    assert not needs_own_connection(line.split())


def test_no_node_is_asked_while_all_are_down() -> None:
    routing = router(topology(failed=frozenset({A, B})))
    assert routing.target(make_call(["SET", LOW_KEY, "v"])) is None
    assert routing.target(make_call(["PING"])) is None
    assert router(EMPTY).target(make_call(["GET", LOW_KEY])) is None


def test_reads_go_to_replicas_only_if_wished_and_until_one_redirects() -> None:
    wishing = router(topology(), read_from_replicas=True)
    call = make_call(["GET", LOW_KEY])
    assert wishing.replicas_for(call) == (REPLICA,)
    assert (
        wishing.handle_error(call, ErrorReply("MASTERDOWN Link with MASTER is down"), REPLICA) is Decision.RETRY_LATER
    )
    assert wishing.replicas_for(call) == (REPLICA,)
    wishing.handle_error(call, ErrorReply(f"MOVED {call.slot} {A}"), REPLICA)
    wishing.use_topology(topology())
    assert wishing.replicas_for(call) == ()
    assert wishing.replicas_for(make_call(["SET", LOW_KEY, "v"])) == ()
    assert wishing.replicas_for(make_call(["GET", HIGH_KEY])) == ()
    assert router(topology()).target(make_call(["GET", LOW_KEY])) == A


def test_moved_changes_the_map_for_all_calls() -> None:
    routing = router(topology())
    call = make_call(["GET", LOW_KEY])
    assert routing.handle_error(call, ErrorReply(f"MOVED {call.slot} h:3"), A) is Decision.RETRY_NOW
    assert routing.target(call) == C
    assert routing.target(make_call(["SET", LOW_KEY, "v"])) == C


def test_moved_without_a_host_means_the_one_that_said_so() -> None:
    routing = router(topology())
    call = make_call(["GET", LOW_KEY])
    routing.handle_error(call, ErrorReply(f"MOVED {call.slot} :3"), Address("elsewhere", 1))
    assert routing.target(call) == Address("elsewhere", 3)


def test_a_replica_that_redirects_is_not_asked_again() -> None:
    routing = router(topology(), read_from_replicas=True)
    call = make_call(["GET", LOW_KEY])
    assert routing.handle_error(call, ErrorReply(f"MOVED {call.slot} h:1"), REPLICA) is Decision.RETRY_NOW
    assert (routing.replicas_for(call), routing.target(call)) == ((), A)


def test_ask_holds_for_one_attempt_of_one_call() -> None:
    routing = router(topology())
    call = make_call(["GET", LOW_KEY])
    assert routing.handle_error(call, ErrorReply(f"ASK {call.slot} h:3"), A) is Decision.RETRY_NOW
    assert (routing.target(call), call.asking_at) == (C, C)
    assert routing.target(make_call(["GET", LOW_KEY])) == A
    assert routing.handle_error(call, ErrorReply("TRYAGAIN Multiple keys request during rehashing of slot"), C)
    assert (routing.target(call), call.asking_at) == (A, None)


def test_nodes_that_redirect_to_each_other_are_waited_for() -> None:
    routing = router(topology())
    call = make_call(["GET", LOW_KEY])
    decisions = [
        routing.handle_error(call, ErrorReply(f"MOVED {call.slot} h:{3 + turn % 2}"), A)
        for turn in range(REDIRECTIONS_AT_ONCE)
    ]
    assert decisions == [Decision.RETRY_NOW] * (REDIRECTIONS_AT_ONCE - 1) + [Decision.RETRY_LATER]


@pytest.mark.parametrize("text", ["MOVED", "MOVED x h:1", "MOVED 1 nowhere", "ASK 1"])
def test_redirections_that_make_no_sense_are_answers(text: str) -> None:
    routing = router(topology())
    assert routing.handle_error(make_call(["GET", LOW_KEY]), ErrorReply(text), A) is Decision.RETURN


@pytest.mark.parametrize("code", ["CLUSTERDOWN", "TRYAGAIN", "LOADING", "MASTERDOWN", "READONLY", "UNBLOCKED"])
def test_errors_that_pass_are_waited_out(code: str) -> None:
    routing = router(topology())
    call = make_call(["INCR", LOW_KEY])
    assert routing.handle_error(call, ErrorReply(f"{code} for now"), A) is Decision.RETRY_LATER
    assert call.last_cause == f"h:1 answered '{code} for now'"


@pytest.mark.parametrize("text", ["ERR syntax error", "WRONGTYPE x", "OOM x", "NOAUTH x", "NOREPLICAS x", "BUSY x"])
def test_other_errors_are_answers(text: str) -> None:
    routing = router(topology())
    assert routing.handle_error(make_call(["SET", LOW_KEY, "v"]), ErrorReply(text), A) is Decision.RETURN


@pytest.mark.parametrize(
    ("retry_lost", "line", "decision"),
    [
        ("safe", "GET bar", Decision.RETRY_LATER),
        ("safe", "SET bar v", Decision.RETRY_LATER),
        ("safe", "SET bar v NX", Decision.RETURN),
        ("safe", "INCR bar", Decision.RETURN),
        ("always", "INCR bar", Decision.RETRY_LATER),
        ("never", "SET bar v", Decision.RETURN),
        ("never", "GET bar", Decision.RETURN),
    ],
)
def test_a_lost_reply_is_retried_as_the_user_wishes(retry_lost: str, line: str, decision: Decision) -> None:
    assert decision_after_failure(line, retry_lost, True) is decision


@pytest.mark.parametrize("retry_lost", ["safe", "always", "never"])
def test_requests_that_were_never_sent_are_always_retried(retry_lost: str) -> None:
    assert decision_after_failure("INCR k", retry_lost, False) is Decision.RETRY_LATER


@pytest.mark.parametrize(
    ("line", "repeatable"),
    [
        (b"SET k v", True),
        (b"SET k v EX 10 KEEPTTL", True),
        (b"SET nx get", True),
        (b"set k v get", False),
        (b"SET k v nx", False),
        (b"EXPIRE k 10", True),
        (b"EXPIRE k 10 GT", False),
        (b"MSET a nx b xx", True),
        (b"DEL k", False),
        (b"APPEND k v", False),
        (b"PING", True),
        (b"NOSUCH k", False),
    ],
)
def test_only_safe_commands_run_twice(line: bytes, repeatable: bool) -> None:
    assert is_repeatable(line.split()) is repeatable


def test_pauses_double_and_are_capped_and_jittered() -> None:
    routing = router(topology(), seed=7)

    def longest(attempts: int) -> float:
        pauses = [routing.backoff_s(attempts) for _ in range(200)]
        assert min(pauses) < max(pauses) * 0.6
        return max(pauses)

    assert longest(1) < longest(2) < longest(3) < longest(4)
    assert longest(30) <= longest(5000) + 0.01 <= BACKOFF_MAX_S + 0.01


def test_calls_to_all_primaries_follow_the_slots() -> None:
    routing = router(topology(), read_from_replicas=True)
    calls = CallMaker(True).calls_to_primaries(("DBSIZE",), topology())
    assert [routing.target(call) for call in calls] == [A, B]
    routing.use_topology(Topology((Shard(REPLICA),) * HALF + (Shard(B),) * HALF))
    assert [routing.target(call) for call in calls] == [REPLICA, B]


def test_decisions_repeat_from_a_seed() -> None:
    def targets(seed: int) -> list[Address | None]:
        routing = router(topology(), seed)
        return [routing.target(make_call(["PING"])) for _ in range(30)]

    assert targets(1) == targets(1)
    assert targets(1) != targets(2)


def test_a_topology_that_arrives_while_another_thread_reads_the_old_one_is_not_lost(monkeypatch):
    routing, with_moves = router(topology()), Topology.with_moves

    def interrupted(old, moves):
        monkeypatch.undo()
        routing.use_topology(topology(failed=frozenset({B})))
        routing.moves[0] = C
        return with_moves(old, moves)

    routing.moves[0] = C
    monkeypatch.setattr(Topology, "with_moves", interrupted)
    assert not routing.topology.failed
    assert routing.topology.failed == {B}
