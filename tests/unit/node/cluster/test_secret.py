"""The proof of `cluster-secret` between the two ends of a link."""

import itertools
import random

import pytest

from trivet_node.cluster.secret import NONCE_BYTES, PROOF_TIMEOUT_MS, SecretCheck
from trivet_node.config.loading import ConfigError, load_config
from trivet_wire.replies import encode_command
from trivet_wire.requests import RequestParser

OLD, NEW = b"the old secret", b"the new secret"
# The secrets, and whether one is required, while a secret is introduced, changed and removed.
STEPS = [([OLD], False), ([OLD], True), ([NEW, OLD], True), ([NEW], True), ([NEW], False), ([], False)]
LIMIT = 10_000
_nonces = itertools.count()


class End:
    """Drives a SecretCheck as the bus does."""

    def __init__(self, is_initiator, secrets, is_required=True):
        self.check = SecretCheck(is_initiator, next(_nonces).to_bytes(NONCE_BYTES))
        self.check.configure(secrets, is_required, 0)
        self.wire = RequestParser()
        self.sent, self.handled = [], []

    def send(self, word):
        self.wire.feed(self.check.take_output())
        (self.wire.feed if self.check.is_open else self.check.hold)(encode_command([word]))

    def output(self):
        self.wire.feed(self.check.take_output())
        messages = list(iter(self.wire.next, None))
        self.sent += messages
        return messages

    def receive(self, messages):
        for message in messages:
            if self.check.passes(message):
                self.handled.append(message)
            else:
                self.check.receive(message, 0)
                self.handled += self.check.take_messages()


def talk(initiator, acceptor):
    initiator.send(b"PING")
    acceptor.send(b"PONG")
    for _ in range(4):
        acceptor.receive(initiator.output())
        initiator.receive(acceptor.output())


def test_messages_pass_only_with_a_common_secret_or_if_none_is_required():
    settings = list(itertools.product([[], [OLD], [NEW], [NEW, OLD]], [True, False]))
    for first, second in itertools.product(settings, repeat=2):
        initiator, acceptor = End(True, *first), End(False, *second)
        talk(initiator, acceptor)
        is_asked = first[1] or second[1]
        is_admitted = not is_asked or bool(set(first[0]) & set(second[0]))
        assert acceptor.handled + initiator.handled == ([[b"PING"], [b"PONG"]] if is_admitted else []), (first, second)
        assert any(end.check.problem(0, LIMIT) for end in (initiator, acceptor)) != is_admitted
        assert "secret" not in repr(initiator.sent + acceptor.sent)
        assert is_asked or initiator.sent + acceptor.sent == [[b"PING"], [b"PONG"]]


@pytest.mark.parametrize("order", [1, -1])
def test_introduction_rotation_and_removal_lose_no_message(order):
    ends = End(True, [], False), End(False, [], False)
    for step, end in itertools.product(STEPS, ends[::order]):
        end.check.configure(*step, 0)
        talk(*ends)
    assert [len(end.handled) for end in ends] == [12, 12]


@pytest.mark.parametrize("first_step", [0, 2])
def test_proofs_that_are_outdated_when_they_arrive_close_no_link(first_step):
    """The steps follow each other faster than messages travel, on an open link or on one that is just opening."""
    steps = [([], False), *STEPS]
    for seed in range(200):
        rng = random.Random(seed)
        ends = End(True, *steps[first_step]), End(False, *steps[first_step])
        in_flight, words = ([], []), ([], [])
        for step in steps[first_step + 1 : rng.randint(5, 7)]:
            for changed in rng.sample(ends, 2):
                changed.check.configure(*step, 0)
                for side in rng.choices([0, 1], k=rng.randrange(5)):
                    words[side].append([b"%d" % len(words[side])])
                    ends[side].send(*words[side][-1])
                    in_flight[side].extend(ends[side].output())
                    for _ in range(rng.randint(0, len(in_flight[side]))):
                        ends[1 - side].receive([in_flight[side].pop(0)])
        ends[1].receive(in_flight[0])
        ends[0].receive(in_flight[1])
        talk(*ends)
        assert [end.check.problem(PROOF_TIMEOUT_MS, LIMIT) for end in ends] == ["", ""], seed
        assert [end.handled for end in ends] == [[*words[1], [b"PONG"]], [*words[0], [b"PING"]]], seed


def test_a_wrong_proof_after_a_change_passes_nothing_and_the_link_closes():
    initiator, acceptor = End(True, [OLD], False), End(False, [])
    acceptor.check.configure([NEW], True, 0)
    talk(initiator, acceptor)
    assert acceptor.handled == initiator.handled == []
    assert acceptor.check.problem(PROOF_TIMEOUT_MS, LIMIT)
    acceptor.check.receive(initiator.sent[-1], PROOF_TIMEOUT_MS)
    assert "another secret" in acceptor.check.problem(PROOF_TIMEOUT_MS, LIMIT)


def test_an_open_link_closes_when_its_secret_is_withdrawn():
    initiator, acceptor = End(True, [OLD], False), End(False, [NEW, OLD])
    talk(initiator, acceptor)
    acceptor.check.configure([NEW], True, 5)
    talk(initiator, acceptor)
    assert len(initiator.handled) == len(acceptor.handled) == 1
    assert acceptor.check.problem(PROOF_TIMEOUT_MS, LIMIT) == ""
    assert "in time" in acceptor.check.problem(PROOF_TIMEOUT_MS + 5, LIMIT)


def test_a_proof_holds_only_for_its_link_and_direction():
    initiator, other = End(True, [OLD]), End(False, [OLD])
    talk(initiator, End(False, [OLD]))
    other.receive(initiator.sent)
    assert other.handled == []
    assert other.output()[1:] == [[b"PROOF"]]
    echoed = End(True, [OLD])
    for _ in range(2):
        echoed.receive(echoed.output())
    assert "another secret" in echoed.check.problem(0, LIMIT)


@pytest.mark.parametrize(
    "messages",
    [[[b"PROOF", b"x"]], [[b"CHALLENGE"]], [[b"CHALLENGE", b"short"]], [[b"CHALLENGE", bytes(32)]] * 2, [[b""]] * 100],
)
def test_bad_messages_close_the_link(messages):
    end = End(False, [OLD])
    end.receive(messages)
    assert end.check.problem(0, LIMIT)
    assert end.handled == []


def test_an_error_in_the_configuration_does_not_show_the_secret():
    with pytest.raises(ConfigError, match=r"'cluster-secret \(redacted\)'"):
        load_config(["--cluster-secret", "two", "words"], lambda _: [])
