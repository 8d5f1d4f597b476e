"""The tap pairs the requests of a connection with their replies, and holds or loses what its observer says."""

import pytest

from trivet_deploy.faults.conversation import Conversation
from trivet_deploy.faults.exchanges import Verdict
from trivet_deploy.faults.tap import Tap
from trivet_wire.replies import encode_command


class Recorder:
    def __init__(self, of_requests=Verdict.PASS, of_replies=Verdict.PASS):
        self.verdicts = of_requests, of_replies
        self.exchanges = []
        self.seen = []

    def sent(self, exchange):
        self.exchanges.append(exchange)
        return self.verdicts[0]

    def answered(self, exchange, reply):
        self.seen.append((b"; ".join(map(b" ".join, exchange.requests)), reply))
        return self.verdicts[1]

    def broken(self, exchange, by_client):
        self.seen.append((exchange.requests[0][0], "client" if by_client else "server"))


def new_tap(observer, released=lambda: None):
    tap = Tap(7000, Conversation(lambda *_: False), released)
    tap.observer = observer
    return tap


def requests(*texts):
    return b"".join(encode_command(text.encode().split()) for text in texts)


def in_pieces(function, data, size):
    return b"".join(function(data[start : start + size]) for start in range(0, len(data), size))


@pytest.mark.parametrize("size", [1, 7, 1000])
def test_each_reply_is_paired_with_its_request_and_all_bytes_pass(size):
    pairs = [
        (b"GET a", b"$8\r\n*1\r\n-x\r\n\r\n"),
        (b"GET b", b"$-1\r\n"),
        (b"HGETALL c", b"%1\r\n$1\r\nf\r\n*2\r\n:1\r\n_\r\n"),
        (b"BLPOP d 1", b"*-1\r\n"),
        (b"GET e", b"|1\r\n+a\r\n+b\r\n$0\r\n\r\n"),
        (b"SMEMBERS f", b"~0\r\n"),
    ]
    push = b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\na\r\n"
    sent = requests("AUTH secret", *(words.decode() for words, _ in pairs), "MULTI", "INCR a", "EXEC")
    received = b"+OK\r\n" + push.join(reply for _, reply in pairs) + b"+OK\r\n+QUEUED\r\n*1\r\n:1\r\n" + push
    tap = new_tap(recorder := Recorder())
    assert in_pieces(tap.from_client, sent, size) == sent
    assert in_pieces(tap.from_server, received, size) == received
    assert recorder.seen == [*pairs, (b"MULTI; INCR a; EXEC", b"*1\r\n:1\r\n")]


@pytest.mark.parametrize("size", [1, 1000])
def test_an_observer_that_comes_in_the_middle_of_a_reply_gets_the_later_ones(size):
    tap = new_tap(None)
    tap.from_client(requests("LRANGE a 0 1"))
    assert tap.from_server(b"*2\r\n$1\r\n") == b"*2\r\n$1\r\n"
    tap.observer = recorder = Recorder()
    marker = tap.from_client(requests("INCR b")).removesuffix(requests("INCR b")).split()[-1]
    rest = b"x\r\n$1\r\ny\r\n"
    assert in_pieces(tap.from_server, rest + b"-ERR unknown '%s'\r\n:5\r\n" % marker, size) == rest + b":5\r\n"
    assert recorder.seen == [(b"INCR b", b":5\r\n")]


@pytest.mark.parametrize("command", ["SUBSCRIBE a b", "MONITOR", "CLIENT REPLY OFF"])
@pytest.mark.parametrize("is_observed_before", [False, True])
def test_nothing_is_observed_once_requests_and_replies_are_no_pairs(command, is_observed_before):
    recorder = Recorder(Verdict.HOLD)
    tap = new_tap(recorder if is_observed_before else None)
    assert tap.from_client(requests(command)) == requests(command)
    tap.observer = recorder
    assert tap.from_client(requests("GET a")) == requests("GET a")
    assert tap.from_server(b"*3\r\n$7\r\nmess") == b"*3\r\n$7\r\nmess"
    assert recorder.exchanges == []


def test_a_held_request_holds_those_behind_it_and_runs_after_the_client_has_left():
    releases = []
    tap = new_tap(recorder := Recorder(Verdict.HOLD), lambda: releases.append(1))
    assert tap.from_client(requests("PING", "INCR a", "PING")) == requests("PING")
    tap.ended(by_client=True)
    recorder.exchanges[0].release(Verdict.PASS)
    assert releases == [1]
    assert tap.from_client(b"") == requests("INCR a", "PING")
    tap.from_server(b"+PONG\r\n:1\r\n")
    assert recorder.seen == [(b"INCR", "client"), (b"INCR a", b":1\r\n")]


def test_the_replies_before_a_lost_one_arrive():
    tap = new_tap(recorder := Recorder(of_replies=Verdict.CLOSE))
    tap.from_client(requests("PING", "INCR a", "DECR b"))
    assert tap.from_server(b"+PONG\r\n:1\r\n:-1\r\n") == b"+PONG\r\n"
    assert tap.is_lost
    tap.ended(by_client=False)
    assert recorder.seen == [(b"INCR a", b":1\r\n"), (b"INCR", "server"), (b"DECR", "server")]
