"""nodes.conf: it is written and read as by Redis, and invalid files are refused."""

import random
import re

import pytest

from trivet_node.cluster.config_file import ConfigFileError, decode_config, encode_config
from trivet_node.cluster.nodes import FAIL, MYSELF, PRIMARY, REPLICA, ClusterNode
from trivet_node.cluster.options import ClusterOptions
from trivet_node.cluster.slots import range_of_slots
from trivet_node.cluster.state import ClusterState, new_state

ME = "1" * 40
OTHER = "2" * 40
SHARD = "c" * 40
MY_LINE = f"{ME} 127.0.0.1:7001@17001,,shard-id={SHARD} myself,master - 0 0 3 connected 0-100"
VARS = "vars currentEpoch 5 lastVoteEpoch 4"


def decode(text: str) -> ClusterState:
    return decode_config(text, ClusterOptions(), random.Random(1))


def test_there_and_back() -> None:
    state = new_state(ClusterOptions(), random.Random(1), ME, SHARD)
    state.myself.host = "::1"
    state.myself.port = 7001
    state.myself.bus_port = 17001
    state.table.assign(range_of_slots(0, 100) | range_of_slots(200, 200), state.myself)
    state.myself.config_epoch = 9
    replica = ClusterNode(OTHER, REPLICA | FAIL)
    replica.host = "10.0.0.2"
    replica.port = 7002
    replica.bus_port = 30000
    replica.hostname = "two.example"
    replica.shard_id = SHARD
    replica.primary_id = ME
    replica.metadata = {"external": "127.0.0.1:7002"}
    state.nodes[OTHER] = replica
    state.current_epoch = 11
    state.last_vote_epoch = 10

    again = decode(encode_config(state))
    assert encode_config(again) == encode_config(state)
    assert again.myself.id == ME
    assert again.myself.flags == MYSELF | PRIMARY
    assert (again.myself.host, again.myself.slots, again.myself.config_epoch) == ("::1", state.myself.slots, 9)
    assert (again.current_epoch, again.last_vote_epoch) == (11, 10)
    other = again.nodes[OTHER]
    assert (other.host, other.port, other.bus_port, other.hostname) == ("10.0.0.2", 7002, 30000, "two.example")
    assert (other.flags, other.primary_id, other.shard_id) == (REPLICA | FAIL, ME, SHARD)
    assert other.metadata == {"external": "127.0.0.1:7002"}
    assert again.table.owners[200] is again.myself
    assert again.restored


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        (f"{MY_LINE}\n{OTHER} 127.0.0.1:7002", "line 2: a node has at least 8 fields"),
        (f"rubbish\n{VARS}", "line 1"),
        (f"{MY_LINE}\nvars currentEpoch x lastVoteEpoch 1", "line 2: 'x' is not a number"),
        (f"{MY_LINE}\nvars epoch 5", "line 2: unknown variable 'epoch'"),
        (MY_LINE.replace("myself,master", "myself,boss"), "line 1: unknown flag 'boss'"),
        (MY_LINE.replace("myself,master", "myself,master,slave"), "either a master or a slave"),
        (MY_LINE.replace("0-100", "abc"), "line 1: 'abc' is not a range of slots"),
        (MY_LINE.replace("0-100", "0-"), "line 1: '0-' is not a range of slots"),
        (f"{MY_LINE}\nvars currentEpoch", "line 2: variable 'currentEpoch' has no value"),
        (MY_LINE.replace("0-100", "0-16384"), "line 1: '0-16384' is not a range of slots"),
        (MY_LINE.replace("myself,master", "myself,slave"), "line 1: a slave owns slots"),
        (MY_LINE.replace("127.0.0.1:7001@17001", "nowhere"), "line 1: 'nowhere"),
        (MY_LINE.replace("myself,", "") + f"\n{VARS}", "0 nodes are marked as myself"),
        (f"{MY_LINE}\n{MY_LINE}\n{VARS}", "2 nodes are marked as myself"),
        (f"{MY_LINE}\n{MY_LINE.replace('myself,', '').replace(ME, OTHER)}\n{VARS}", "slots 0-100 have two owners"),
        (MY_LINE, "the last line, which begins with 'vars', is missing"),
        (f"{MY_LINE}\nvars", "line 2: variable 'currentEpoch' is missing"),
        (VARS, "0 nodes are marked as myself"),
    ],
)
def test_invalid_files_are_refused(text: str, complaint: str) -> None:
    with pytest.raises(ConfigFileError, match=complaint.replace("(", r"\(")):
        decode(text)


def saved_text() -> str:
    other = f"{OTHER} 127.0.0.1:7002@17002,,shard-id={OTHER},replaced=1,proven=1 master - 0 0 2 connected 200-300"
    ledger = f"{SHARD}/0-100/{OTHER}=7///"
    return encode_config(
        decode(f"{MY_LINE} [7->-{OTHER}]\n{other}\n{VARS} slotLedger {ledger} lostSlots 200 fenceNumber 7\n")
    )


def test_no_changed_or_missing_character_alters_more_than_an_address() -> None:
    text = saved_text()
    addresses = [range(*found.span()) for found in re.finditer(r"127\S*?,,", text)]
    for place in (each for each in range(len(text) - 1) if not any(each in span for span in addresses)):
        for damaged in (text[:place] + chr(ord(text[place]) ^ 2) + text[place + 1 :], text[:place]):
            with pytest.raises(ConfigFileError):
                decode(damaged)


def test_addresses_may_be_edited_and_all_else_without_the_checksum() -> None:
    moved = decode(saved_text().replace("127.0.0.1:7002@17002,", "10.0.0.2:1@2,name,plain-port=3") + "\n\n")
    assert (moved.nodes[OTHER].host, moved.nodes[OTHER].metadata) == ("10.0.0.2", {"plain-port": "3"})
    edited = re.sub(r"checksum \w+ ", "", saved_text()).replace("lastVoteEpoch 4", "lastVoteEpoch 5")
    assert decode(edited).last_vote_epoch == 5


def test_the_last_complete_save_counts() -> None:
    state = new_state(ClusterOptions(), random.Random(1), ME, SHARD)
    texts = []
    for epoch in range(3):
        state.last_vote_epoch = epoch
        texts.append(encode_config(state))
    for length in range(len(texts[2])):
        restored = decode("".join(texts[:2]) + texts[2][:length])
        assert restored.last_vote_epoch == 1
    assert decode("".join(texts)).last_vote_epoch == 2
    with pytest.raises(ConfigFileError, match="line 3"):
        decode(texts[0] + "garbage\n" + texts[1])
