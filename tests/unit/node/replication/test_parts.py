"""The parts of replication one by one: backlog, history, snapshot transfer, handshake and the link to the primary."""

import random

import pytest

from tests.support.amount import scaled
from trivet_node.replication.backlog import SMALLEST_BYTES, Backlog
from trivet_node.replication.handshake import (
    FULL_RESYNC,
    NOT_ANSWERED,
    PARTIAL_RESYNC,
    Handshake,
    HandshakeError,
    ReplicaIdentity,
)
from trivet_node.replication.history import NO_ID, History, new_replication_id
from trivet_node.replication.primary_link import PrimaryLinkState
from trivet_node.replication.snapshot_parser import SnapshotError, SnapshotParser
from trivet_wire.replies import encode_command
from trivet_wire.server_secret import login_requests


@pytest.mark.parametrize("seed", range(scaled(3)))
def test_backlog_holds_the_last_bytes_of_the_stream(seed: int) -> None:
    rng = random.Random(seed)
    backlog = Backlog(SMALLEST_BYTES, 101)
    stream = b""
    for _ in range(200):
        data = rng.randbytes(rng.choice((0, 1, 100, 5000, SMALLEST_BYTES - 1, SMALLEST_BYTES, 40_000)))
        stream += data
        backlog.append(data)
        kept = min(len(stream), SMALLEST_BYTES)
        assert backlog.length == kept
        assert backlog.next_offset == 101 + len(stream)
        assert backlog.since(backlog.first_offset()) == stream[len(stream) - kept :]
        wanted = rng.randint(0, kept)
        assert backlog.has(101 + len(stream) - wanted)
        assert backlog.since(101 + len(stream) - wanted) == stream[len(stream) - wanted :]
        assert not backlog.has(backlog.first_offset() - 1)
        assert not backlog.has(backlog.next_offset + 1)


@pytest.mark.parametrize("seed", range(3))
def test_backlog_keeps_the_order_of_short_and_long_commands(seed: int) -> None:
    rng = random.Random(seed)
    backlog, stream = Backlog(SMALLEST_BYTES, 1), b""
    for _ in range(20):
        for _ in range(rng.randrange(60)):
            data = rng.randbytes(rng.choice((30, 30, 30, 900, 4096, 4097)))
            stream += data
            backlog.append(data)
        assert backlog.since(backlog.first_offset()) == stream[-SMALLEST_BYTES:]


@pytest.mark.parametrize("size", [SMALLEST_BYTES, 20_000, 100_000])
def test_a_resized_backlog_keeps_the_newest_bytes(size: int) -> None:
    backlog = Backlog(50_000, 1)
    stream = random.Random(1).randbytes(70_000)
    backlog.append(stream)
    backlog.resize(size)
    kept = min(size, 50_000)
    assert backlog.since(backlog.first_offset()) == stream[-kept:]
    backlog.append(b"more")
    assert backlog.next_offset == 70_005
    assert backlog.since(70_001) == b"more"


def test_a_history_serves_replicas_up_to_its_branch() -> None:
    history = History(b"a" * 40)
    history.offset = 100
    assert history.can_continue(b"a" * 40, 5000)
    history.branch(b"b" * 40)
    history.offset = 200
    assert history.can_continue(b"b" * 40, 201)
    assert history.can_continue(b"A" * 40, 101)
    assert not history.can_continue(b"a" * 40, 102)
    assert not history.can_continue(NO_ID, 1)


def test_a_new_history_serves_no_other_replicas() -> None:
    history = History(b"a" * 40)
    history.offset = 100
    history.branch(b"b" * 40)
    history.start_new(b"c" * 40)
    assert not history.can_continue(b"a" * 40, 1)
    assert not history.can_continue(b"b" * 40, 1)
    assert history.offset == 100


def test_replication_ids_are_forty_digits() -> None:
    assert len(new_replication_id(random.Random(1))) == 40
    assert new_replication_id(random.Random(1)) != new_replication_id(random.Random(2))


SNAPSHOT = b"REDIS0010 and so on \r\n$5\r\n" * 20
MARK = b"m" * 39 + b"!"


@pytest.mark.parametrize("step", [1, 2, 7, 39, 40, 41, 1000])
@pytest.mark.parametrize(
    ("data", "rest"),
    [
        (b"\n\n\n$%d\r\n%s" % (len(SNAPSHOT), SNAPSHOT), b""),
        (b"$%d\r\n%s*1\r\n" % (len(SNAPSHOT), SNAPSHOT), b"*1\r\n"),
        (b"\n$EOF:%s\r\n%s%s" % (MARK, SNAPSHOT, MARK), b""),
    ],
)
def test_a_snapshot_in_any_fragments(data: bytes, rest: bytes, step: int) -> None:
    payload = SnapshotParser()
    received = b""
    position = 0
    while not payload.is_complete:
        received += payload.feed(data[position : position + step])
        position += step
    assert received == SNAPSHOT
    assert payload.received == len(SNAPSHOT)
    assert payload.rest + data[position:] == rest


@pytest.mark.parametrize("data", [b"-ERR no\r\n", b"+OK\r\n", b"$-1\r\n", b"$EOF:short\r\n", b"x" * 2000])
def test_invalid_snapshot_headers_are_refused(data: bytes) -> None:
    with pytest.raises(SnapshotError):
        SnapshotParser().feed(data)


def run_handshake(handshake: Handshake, answers: dict[bytes, bytes]) -> list[bytes]:
    requests = []
    while handshake.outcome == NOT_ANSWERED:
        request = handshake.next_request()
        requests.append(request)
        word = request.split(b"\r\n")[2]
        handshake.handle_reply(answers.get(word, b"+OK"))
    return requests


def test_handshake_for_everything() -> None:
    handshake = Handshake(ReplicaIdentity([], 7001, ""), b"?", -1)
    requests = run_handshake(handshake, {b"PING": b"+PONG", b"PSYNC": b"+FULLRESYNC %s 77" % (b"f" * 40)})
    assert requests == [
        encode_command([b"PING"]),
        encode_command([b"REPLCONF", b"listening-port", b"7001"]),
        encode_command([b"REPLCONF", b"capa", b"eof", b"capa", b"psync2"]),
        encode_command([b"REPLCONF", b"version", b"9.0.0"]),
        encode_command([b"PSYNC", b"?", b"-1"]),
    ]
    assert (handshake.outcome, handshake.replication_id, handshake.offset) == (FULL_RESYNC, b"f" * 40, 77)


def test_handshake_with_password_and_address() -> None:
    handshake = Handshake(ReplicaIdentity(login_requests("", "me", "secret"), 7001, "host"), b"a" * 40, 12)
    requests = run_handshake(
        handshake, {b"PING": b"-NOAUTH Authentication required.", b"PSYNC": b"+CONTINUE " + b"b" * 40}
    )
    assert requests[1] == encode_command([b"AUTH", b"me", b"secret"])
    assert requests[3] == encode_command([b"REPLCONF", b"ip-address", b"host"])
    assert requests[-1] == encode_command([b"PSYNC", b"a" * 40, b"12"])
    assert (handshake.outcome, handshake.replication_id) == (PARTIAL_RESYNC, b"b" * 40)


def test_a_replica_of_a_cluster_checks_the_id_of_its_primary() -> None:
    identity = ReplicaIdentity([], 7001, "", "c" * 40)
    requests = run_handshake(Handshake(identity, b"?", -1), {b"PSYNC": b"+FULLRESYNC %s 77" % (b"f" * 40)})
    assert requests[2] == encode_command([b"REPLCONF", b"primary-id", b"c" * 40])
    with pytest.raises(HandshakeError, match="has been replaced"):
        run_handshake(Handshake(identity, b"?", -1), {b"REPLCONF": b"-WRONGNODE this address"})


def test_an_old_primary_continues_without_an_id() -> None:
    handshake = Handshake(ReplicaIdentity([], 1, ""), b"a" * 40, 12)
    run_handshake(handshake, {b"REPLCONF": b"-ERR unknown command", b"PSYNC": b"+CONTINUE"})
    assert (handshake.outcome, handshake.replication_id) == (PARTIAL_RESYNC, b"a" * 40)


@pytest.mark.parametrize(
    "answers",
    [
        {b"PING": b"-LOADING Redis is loading"},
        {b"AUTH": b"-WRONGPASS no"},
        {b"PSYNC": b"-NOMASTERLINK Can't SYNC"},
        {b"PSYNC": b"-ERR unknown command"},
        {b"PSYNC": b"+FULLRESYNC"},
        {b"PSYNC": b"garbage"},
    ],
)
def test_a_primary_that_does_not_serve_us(answers: dict[bytes, bytes]) -> None:
    with pytest.raises(HandshakeError):
        run_handshake(Handshake(ReplicaIdentity(login_requests("", "", "x"), 1, ""), b"?", -1), answers)


@pytest.mark.parametrize("seed", range(10))
def test_the_link_forwards_applied_bytes_unchanged(seed: int) -> None:
    rng = random.Random(seed)
    stream = rng.randbytes(5000)
    primary_link = PrimaryLinkState("host", 1)
    received = applied = 0
    passed = b""
    while applied < len(stream):
        count = rng.randint(1, 400)
        primary_link.receive(stream[received : received + count])
        received = min(len(stream), received + count)
        applied = rng.randint(applied, received) if received < len(stream) else len(stream)
        primary_link.set_applied(applied)
        assert primary_link.unforwarded_bytes() == applied - len(passed)
        passed += primary_link.take_applied()
        assert passed == stream[:applied]
