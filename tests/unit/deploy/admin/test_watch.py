"""The sentences of `trivet watch`, and the order in which it writes them."""

import time

import pytest

from trivet_deploy.admin.watch.event_writer import EventWriter
from trivet_deploy.admin.watch.observers import Watched, changes
from trivet_deploy.admin.watch.sentences import SentinelSentences, order_of_step, timeline_sentence
from trivet_deploy.model.cluster_nodes import parse_nodes
from trivet_wire.addresses import Address

NAMES = {Address("127.0.0.1", 7000): "node-7000", Address("127.0.0.1", 7003): "node-7003"}
GROUP = "trivet-1 127.0.0.1 7000"


@pytest.mark.parametrize(
    ("event", "text", "expected"),
    [
        ("+sdown", f"master {GROUP}", "node-7000 does not answer"),
        ("+odown", f"master {GROUP} #quorum 2/2", "node-7000 is down: enough sentinels agree"),
        ("+try-failover", f"master {GROUP}", "one asks for votes"),
        ("+selected-slave", f"slave 127.0.0.1:7003 127.0.0.1 7003 @ {GROUP}", "node-7003 is chosen, the replica"),
        ("+switch-master", f"{GROUP} 127.0.0.1 7003", "node-7003 is the new primary, in place of node-7000"),
        ("+sdown", f"sentinel {'a' * 40} 10.0.0.1 26380 @ {GROUP}", "10.0.0.1:26380 does not answer"),
        ("+slave", f"slave 127.0.0.1:7003 127.0.0.1 7003 @ {GROUP}", ""),
        ("+new-epoch", "4", ""),
    ],
)
def test_events_of_sentinels_become_sentences(event: str, text: str, expected: str) -> None:
    sentence = SentinelSentences(NAMES, 3).sentence("one", event, text)
    assert sentence.startswith(expected)
    assert bool(sentence) == bool(expected)
    assert len(sentence) < 68, "it fits a terminal of 80 columns"


def test_the_votes_for_a_leader_are_counted() -> None:
    sentences = SentinelSentences(NAMES, 3)
    for sentinel, vote in (("one", "id-1 5"), ("two", "id-2 5"), ("three", "id-2 5")):
        sentences.note_vote(sentinel, "+vote-for-leader", vote)
    assert sentences.sentence("two", "+elected-leader", f"master {GROUP}") == "two leads, 2 of 3 votes"


def test_steps_of_a_cluster_without_sentinels_become_sentences() -> None:
    assert timeline_sentence("elected", "a", "b", "epoch 5, 2 votes") == "b is elected, 2 votes"
    assert timeline_sentence("promoted", "a", "b", "epoch 5") == "b is the new primary, in place of a"
    assert timeline_sentence("voted", "a", "b", "epoch 5") == ""
    steps = ["promoted", "elected", "suspected", "votes-requested"]
    assert sorted(steps, key=order_of_step) == ["suspected", "votes-requested", "elected", "promoted"]


def test_events_are_written_in_order_without_repetitions() -> None:
    lines: list[str] = []
    writer = EventWriter(lines.append)
    for second, text in [(1001.5, "second"), (1000.0, "first"), (1001.7, "second"), (1002.0, ""), (1030.0, "first")]:
        writer.add(second, lambda text=text: text)
    writer.write_until(1001.6)
    assert lines == [time.strftime("%H:%M:%S  first", time.localtime(1000)), " +1.50 s  second"]
    writer.write_until(1031.0)
    assert lines[2:] == [time.strftime("%H:%M:%S  first", time.localtime(1030))], (
        "after a long time it is a first event again"
    )


def test_servers_are_named_by_their_announced_addresses() -> None:
    server = ("node-7000", Address("127.0.0.1", 7000))
    assert Watched([server], []).names() == {Address("127.0.0.1", 7000): "node-7000"}
    assert Watched([server], [], announced_host="here").names() == {Address("here", 7000): "node-7000"}


def test_a_new_record_names_its_members() -> None:
    sentences = SentinelSentences({Address("h", 1): "a", Address("h", 2): "b"}, 3)
    texts = [
        f"master members h 1 #version 2 primary h:1 members {each} voters 3" for each in ("h:1,h:2", "h:2", "none")
    ]
    assert [sentences.sentence("s", "+record", text) for text in texts] == [
        "a and b are in sync",
        "b continues with one copy",
        "a replicates asynchronously",
    ]


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (("master -", "slave a"), ("master -", "slave a"), []),
        (
            ("master -", "slave a"),
            ("master,fail? -", "slave,noaddr a"),
            [("suspected", "a", ""), ("replaced", "b", "")],
        ),
        (("master,fail? -", "slave a"), ("master,fail -", "master -"), [("failed", "a", ""), ("promoted", "a", "b")]),
        (("master,fail -", "master -"), ("slave b", "master -"), [("answers-again", "a", ""), ("demoted", "a", "")]),
        (("myself,master -", "slave a"), ("myself,slave b", "master -"), [("demoted", "a", "")]),
    ],
)
def test_steps_between_two_replies_to_cluster_nodes(before, after, expected):
    def view(roles):
        lines = [
            f"{name} :1@2 {role} 0 1 1 connected {'0-9' * ('master' in role)}"
            for name, role in zip("ab", roles, strict=True)
        ]
        return {node.id: node for node in parse_nodes("\n".join(lines).encode(), Address("127.0.0.1", 1))}

    assert list(changes(view(before), view(after))) == expected
