"""Which IDs a node keeps after a start, and its state file."""

import json

import attrs
import pytest

from trivet_node.persistence.aux_fields import ANNOTATED_IDS_MAX, HistoryPoint
from trivet_node.server.synchronous.machine.identity import Change, SavedState, Start, encode_state, judge, parse_state
from trivet_wire.record.messages import Member, Record, Watermark


def point(offset, earlier_ids=0):
    """The earlier IDs have ended at offset 110, and the first is called "old"."""
    result = HistoryPoint(b"history", offset, 0)
    result.earlier_ids = [(b"old" + b"er" * count, 111) for count in range(earlier_ids)]
    return result


A, B = Member("a", "1", "host:1"), Member("b", "1", "host:2")
BOTH = Record("id", 5, A, (A, B), ("x", "y", "z"))
ALONE = BOTH.successor(A, (A,))
REMOVED = BOTH.successor(B, (B,))
SAVED = SavedState("a", "1", BOTH, compares_from=5, boot_id="boot", offset=100)
START = Start(SAVED, "boot", has_files=True, point=point(120, 1))
MANY_IDS = {"point": point(120, ANNOTATED_IDS_MAX)}
DURABLE, REBOOT = {"is_durable": True}, {"boot_id": "later"}
AHEAD = Watermark(5, 121, ("history",))
NONE, DATA_ID, BOTH_IDS = Change


def change(saved, found, record=BOTH, watermark=None):
    result, reason = judge(attrs.evolve(START, saved=attrs.evolve(SAVED, **saved), **found), record, watermark)
    assert bool(reason) == (result is not NONE)
    return result


@pytest.mark.parametrize(
    ("saved", "found", "expected"),
    [
        ({}, {}, NONE),
        (DURABLE, REBOOT, NONE),
        ({}, REBOOT, DATA_ID),
        ({"boot_id": ""}, {"boot_id": ""}, DATA_ID),
        ({}, {"has_files": False}, BOTH_IDS),
        ({}, {"point": point(99)}, BOTH_IDS),
        ({"history_id": "other"}, {}, BOTH_IDS),
        ({"history_id": "history"}, {}, NONE),
        ({"history_id": "old"}, {}, NONE),
        ({}, {"point": None}, BOTH_IDS),
        ({"offset": 0}, {"point": None}, NONE),
        ({}, {"point": None, "was_repaired": True}, BOTH_IDS),
        (DURABLE, {"was_repaired": True}, DATA_ID),
        ({}, {"was_edited": True, "point": None, **REBOOT}, NONE),
        ({"record": attrs.evolve(BOTH, primary=B)}, {"was_edited": True}, BOTH_IDS),
        ({"record": None}, {"was_edited": True}, BOTH_IDS),
        (DURABLE, {"was_torn": True}, DATA_ID),
        (DURABLE, {"was_torn": True, **REBOOT}, NONE),
    ],
)
def test_what_the_own_files_show(saved, found, expected):
    assert change(saved, found) is expected


@pytest.mark.parametrize(
    ("found", "watermark", "is_behind"),
    [
        ({}, Watermark(5, 120, ("history",)), False),
        ({}, AHEAD, True),
        ({}, Watermark(4, 121, ("history",)), False),
        ({}, Watermark(6, 120, ("later", "history")), False),
        ({}, Watermark(6, 115, ("old",)), True),
        ({}, Watermark(5, 10, ("other",)), True),
        (MANY_IDS, Watermark(5, 110, ("dropped",)), False),
        (MANY_IDS, Watermark(5, 111, ("other",)), True),
        (MANY_IDS, Watermark(6, 10, ("edited",)), True),
        ({"point": None}, AHEAD, False),
        ({"point": None}, Watermark(6, 1, ("history",)), True),
        ({"was_edited": True}, AHEAD, False),
    ],
)
def test_which_watermarks_a_member_is_behind(found, watermark, is_behind):
    assert change({"offset": 0}, found, BOTH, watermark) is (BOTH_IDS if is_behind else NONE)


@pytest.mark.parametrize(
    ("saved", "found", "record", "expected"),
    [
        (DURABLE, REBOOT, BOTH, BOTH_IDS),
        (DURABLE, {"was_repaired": True}, BOTH, BOTH_IDS),
        ({}, REBOOT, BOTH, DATA_ID),
        ({}, REBOOT, ALONE, BOTH_IDS),
        ({"data_id": "2"}, {}, BOTH, DATA_ID),
        ({"data_id": "2"}, {}, ALONE, BOTH_IDS),
        (DURABLE, {}, REMOVED, DATA_ID),
    ],
)
def test_a_node_that_is_behind_keeps_its_node_id_if_a_power_failure_or_its_removal_explains_that(
    saved, found, record, expected
):
    assert change(saved, found, record, AHEAD) is expected


def test_no_changed_character_of_the_state_file_changes_what_a_node_relies_on():
    text = encode_state(SAVED)
    refused = 0
    for index, character in enumerate(text):
        try:
            assert parse_state(text[:index] + chr(ord(character) ^ 1) + text[index + 1 :]) == SAVED
        except ValueError:
            refused += 1
    assert refused > len(text) * 0.9


def test_the_addresses_in_the_state_file_can_be_replaced():
    assert parse_state(encode_state(SAVED).replace("host:", "other:")).record.primary.address == "other:1"


def test_a_state_file_without_a_checksum_is_read_whole_or_not_at_all():
    fields = attrs.asdict(SAVED) | {"files_id": "7", "stamp": "1:2"}
    del fields["compares_from"], fields["is_edited"]
    text = json.dumps(fields)
    assert parse_state(text) == SAVED
    for damaged in ("[]", text.replace("100", '"100"'), text.replace("voters", "other")):
        with pytest.raises(ValueError, match="not valid"):
            parse_state(damaged)
