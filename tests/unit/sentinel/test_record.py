"""A sentinel votes on the record of a group, and follows it."""

import re
from pathlib import Path
from random import Random

import attrs
import pytest

from tests.support.sentinel_harness import MY_ID, OTHER_ID, PRIMARY, REPLICA, SECOND_REPLICA, THIRD_ID, SentinelHarness
from trivet_sentinel.config import state_file
from trivet_sentinel.config.loading import load
from trivet_sentinel.config.options import written_settings
from trivet_sentinel.config.process_options import ConfigError
from trivet_sentinel.machine import record
from trivet_sentinel.machine.events import Effect, Received, SaveState, Transmit
from trivet_sentinel.machine.selection import select_replica
from trivet_sentinel.machine.state import Sentinel
from trivet_wire.connection import ErrorReply
from trivet_wire.process.files import DISK
from trivet_wire.record.messages import PUSH, Ballot, Member, Record, Request, Vote, Watermark, encode, parse_report

FIRST, SECOND, THIRD = (Member(one.host, "data", str(one)) for one in (PRIMARY, REPLICA, SECOND_REPLICA))
FOURTH_ID = "d" * 40


def push(harness: SentinelHarness, request: Request, name: str = "m") -> list[Effect]:
    link = harness.sentinel.groups[name].primary.link
    return harness.step(Received(link.id, [PUSH, name.encode(), encode(request).encode()]))


def decided(harness: SentinelHarness) -> Record:
    found = harness.sentinel.votes["m"].decided
    assert found is not None
    return found


@pytest.fixture
def harness() -> SentinelHarness:
    """The second replica has the highest offset, but is no member. The fourth sentinel is no voter."""
    harness = SentinelHarness()
    harness.add_replicas()
    for offset, member in enumerate((FIRST, SECOND, THIRD)):
        harness.info[member.node] = {
            "role": "master" if member is FIRST else "slave",
            "master_host": PRIMARY.host,
            "master_port": "6379",
            "master_link_status": "up",
            "slave_repl_offset": str(offset),
            "replication_mode": "sync",
            "sync_node_id": member.node,
            "sync_data_id": member.data_id,
        }
    for run_id in (OTHER_ID, THIRD_ID, FOURTH_ID):
        harness.add_peer(run_id, run_id)
        harness.verdicts[run_id] = [b"myself", f"{run_id}-1".encode()]
    harness.run(200)
    voters = (record.voter(harness.sentinel), f"{OTHER_ID}-1", f"{THIRD_ID}-1")
    push(harness, Request(Record("id", 2, FIRST, (FIRST, SECOND), voters)))
    harness.run(2000)
    return harness


def test_a_vote_is_saved_before_any_node_hears_it(harness: SentinelHarness) -> None:
    effects = push(harness, Request(decided(harness), Ballot(3, "n")))
    assert effects[0] == SaveState()
    reports = [parse_report(one.arguments[2]) for one in effects if isinstance(one, Transmit) and one.is_vote]
    assert [report.vote.promised for report in reports] == [Ballot(3, "n")] * 3


def test_a_vote_survives_removal_restart_and_a_new_name(harness: SentinelHarness, tmp_path: Path) -> None:
    present = decided(harness)
    push(harness, Request(present, Ballot(3, "n"), present.successor(SECOND, (SECOND,))))
    vote = harness.sentinel.votes["m"]
    assert harness.command("SENTINEL", "RESET", "m") == 1
    assert harness.command("SENTINEL", "REMOVE", "m") == "OK"
    path = tmp_path / "sentinel.conf"
    path.write_text(state_file.render([], harness.sentinel))
    restarted = Sentinel(MY_ID, Random(2))
    state_file.restore(load(DISK, path, []), restarted)
    assert restarted.votes == {"m": vote}
    assert record.voter(restarted) in present.voters
    assert record.voter(Sentinel(MY_ID, Random(2))) not in present.voters
    harness.command("SENTINEL", "MONITOR", "other", PRIMARY.host, "6379", "2")
    harness.run(200)
    push(harness, Request(present), "other")
    assert harness.sentinel.votes == {"other": vote}


@pytest.mark.parametrize(
    ("pattern", "replacement"),
    [(r"\[3,", "[2,"), (r"(vote m )\w", r"\1_"), (r"sentinel vote other .*", "")],
    ids=["a digit", "the token", "a missing vote"],
)
def test_a_sentinel_refuses_changed_votes(
    harness: SentinelHarness, tmp_path: Path, pattern: str, replacement: str
) -> None:
    push(harness, Request(decided(harness), Ballot(3, "n")))
    harness.sentinel.votes["other"] = Vote()
    path = tmp_path / "sentinel.conf"
    path.write_text(re.sub(pattern, replacement, state_file.render([], harness.sentinel)))
    with pytest.raises(ConfigError, match=r"checksum is wrong.*replace this voter"):
        state_file.restore(load(DISK, path, []), Sentinel(MY_ID, Random(2)))


def test_a_watermark_never_goes_back_and_needs_neither_a_save_nor_a_report(harness: SentinelHarness) -> None:
    present = decided(harness)
    latest = Watermark(2, 50, ("id",))
    for watermark in (Watermark(1, 900, ("id",)), latest, Watermark(2, 40, ("id",)), None):
        assert push(harness, Request(present, watermark=watermark)) == []
    effects = push(harness, Request(present, Ballot(3, "n")))
    reports = [parse_report(one.arguments[2]) for one in effects if isinstance(one, Transmit) and one.is_vote]
    assert {report.watermark for report in reports} == {latest}


@pytest.mark.parametrize(("error", "retries"), [("NOPERM no", 1), ("BUSY now", 1), ("ERR Unrecognized option", 0)])
def test_a_refused_report_is_repeated_if_that_can_help(harness: SentinelHarness, error: str, retries: int) -> None:
    link = harness.group.primary.link
    del harness.info[PRIMARY.host]["sync_node_id"]
    harness.run(1500)
    push(harness, Request(decided(harness), Ballot(3, "n")))
    before = len(harness.sent(link, "REPLCONF"))
    harness.answer(link, ErrorReply(error))
    harness.run(1500)
    assert len(harness.sent(link, "REPLCONF")) == before + retries


def test_the_record_of_another_shard_is_ignored(harness: SentinelHarness) -> None:
    push(harness, Request(attrs.evolve(decided(harness), id="other", version=9)))
    assert decided(harness).version == 2


@pytest.mark.parametrize("has_failed", [True, False])
def test_a_node_that_may_have_joined_is_asked_only_if_the_primary_has_failed(harness, has_failed) -> None:
    current = decided(harness)
    push(harness, Request(current, Ballot(3, "n"), current.successor(FIRST, (FIRST, THIRD))))
    harness.dead |= {REPLICA.host, *[PRIMARY.host] * has_failed}
    harness.run(2000)
    expected = harness.group.replicas[SECOND_REPLICA] if has_failed else None
    assert select_replica(harness.sentinel, harness.group) is expected


def test_a_member_need_not_wait_for_a_replica_that_loads_a_snapshot(harness: SentinelHarness) -> None:
    harness.info[SECOND_REPLICA.host]["master_sync_arrived_offset"] = "1000"
    harness.dead.add(PRIMARY.host)
    harness.run(2000)
    assert select_replica(harness.sentinel, harness.group) is harness.group.replicas[REPLICA]


def test_only_a_member_with_its_data_is_selected(harness: SentinelHarness) -> None:
    harness.dead.add(PRIMARY.host)
    harness.run(2000)
    assert select_replica(harness.sentinel, harness.group) is harness.group.replicas[REPLICA]
    harness.info[REPLICA.host]["sync_data_id"] = "other"
    harness.run(8000)
    assert select_replica(harness.sentinel, harness.group) is None
    assert str(harness.command("SENTINEL", "FAILOVER", "m")).startswith("NOGOODSLAVE")


def test_a_member_is_promoted_although_the_votes_are_split(harness: SentinelHarness) -> None:
    harness.verdicts = {run_id: [1, run_id.encode(), 1] for run_id in harness.verdicts}
    harness.dead.add(PRIMARY.host)
    harness.run(1500)
    assert harness.event_count("+elected-leader") == 0
    assert harness.sent(harness.group.replicas[REPLICA].link, "SLAVEOF") == [("SLAVEOF", "NO", "ONE")]


def test_members_are_found_after_a_reset_without_the_primary(harness: SentinelHarness) -> None:
    harness.dead.add(PRIMARY.host)
    harness.command("SENTINEL", "RESET", "m")
    harness.run(1500)
    assert list(harness.group.replicas) == [REPLICA]
    assert harness.sent(harness.group.replicas[REPLICA].link, "REPLCONF")


def test_it_switches_when_the_records_primary_has_its_role(harness: SentinelHarness) -> None:
    push(harness, Request(decided(harness).successor(SECOND, (SECOND,))))
    harness.run(300)
    assert harness.group.primary.address == PRIMARY
    harness.info[REPLICA.host]["role"] = "master"
    harness.run(100)
    assert harness.group.primary.address == REPLICA
    assert harness.event_count("+sdown") == 0


@pytest.mark.long
@pytest.mark.parametrize("is_reachable", [True, False])
def test_clients_of_the_former_primary_are_closed_after_the_switch(
    harness: SentinelHarness, is_reachable: bool
) -> None:
    former = harness.group.primary
    push(harness, Request(decided(harness).successor(SECOND, (SECOND,))))
    harness.info[PRIMARY.host] |= {"role": "slave", "master_host": REPLICA.host}
    harness.run(300)
    before = len(harness.sent(former.link, "CLIENT"))
    harness.dead |= set() if is_reachable else {PRIMARY.host}
    harness.info[REPLICA.host]["role"] = "master"
    harness.run(200)
    assert harness.group.primary.address == REPLICA
    harness.dead.clear()
    harness.run(15_000)
    kills = [request for request in harness.sent(former.link, "CLIENT")[before:] if request[1] == "KILL"]
    assert kills == 2 * [("CLIENT", "KILL", "TYPE", "normal"), ("CLIENT", "KILL", "TYPE", "pubsub")]


@pytest.mark.parametrize("delay_ms", [0, 150, 300])
def test_a_silent_primary_is_down_soon_after_down_after(harness: SentinelHarness, delay_ms: int) -> None:
    harness.run(delay_ms)
    harness.dead.add(PRIMARY.host)
    harness.run(1250)
    assert harness.event_count("+sdown master") == 1


def test_the_primary_gets_four_pings_within_down_after(harness: SentinelHarness) -> None:
    harness.command("SENTINEL", "SET", "m", "down-after-milliseconds", "4000")
    link = harness.sentinel.groups["m"].primary.link
    before = len(harness.sent(link, "PING"))
    harness.run(4000)
    assert 4 <= len(harness.sent(link, "PING")) - before <= 5


def test_a_primary_without_its_files_is_down(harness: SentinelHarness) -> None:
    harness.info[PRIMARY.host]["sync_node_id"] = "new"
    harness.run(1500)
    assert harness.event_count("+sdown master") == 1


def test_the_record_wins_over_a_hello_message(harness: SentinelHarness) -> None:
    harness.command("PUBLISH", "__sentinel__:hello", f"{OTHER_ID},26379,{OTHER_ID},7,m,{SECOND_REPLICA.host},6379,7")
    assert (harness.group.primary.address, harness.group.config_epoch) == (PRIMARY, 8)


def test_a_sentinel_that_missed_a_switch_is_corrected_after_the_mode_has_ended(harness: SentinelHarness) -> None:
    push(harness, Request(decided(harness).successor(FIRST, ())))
    harness.command("PUBLISH", "__sentinel__:hello", f"{OTHER_ID},26379,{OTHER_ID},0,m,{REPLICA.host},6379,0")
    assert (harness.group.primary.address, harness.group.config_epoch) == (PRIMARY, 1)
    harness.command("PUBLISH", "__sentinel__:hello", f"{OTHER_ID},26379,{OTHER_ID},2,m,{REPLICA.host},6379,2")
    assert harness.group.primary.address == REPLICA


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (("m", "ADD"), "syntax"),
        (("m", "REPLACE", "", FOURTH_ID), "syntax"),
        (("", "RESET"), "No such master"),
        (("m", "ADD", "nobody"), "not a reachable sentinel"),
        (("m", "ADD", OTHER_ID), "voter already"),
        (("m", "REMOVE", FOURTH_ID), "not a voter"),
        (("m", "REMOVE", OTHER_ID), "at least 3"),
        (("m", "REPLACE", "nobody", FOURTH_ID), "not a voter"),
        (("m", "RESET"), "use REPLACE"),
    ],
)
def test_bad_changes_of_voters_are_refused(harness: SentinelHarness, words: tuple[str, ...], error: str) -> None:
    assert error in str(harness.command("SENTINEL", "VOTERS", *words))
    assert (harness.group.wanted_voters, decided(harness).version) == ((), 2)


def test_a_replacement_that_has_happened_already_is_no_error(harness: SentinelHarness) -> None:
    assert harness.command("SENTINEL", "VOTERS", "m", "REPLACE", "former", OTHER_ID) == "OK"
    assert (harness.group.wanted_voters, decided(harness).version) == ((), 2)


def test_voters_change_one_at_a_time(harness: SentinelHarness) -> None:
    assert harness.command("SENTINEL", "VOTERS", "m", "ADD", FOURTH_ID) == "OK"
    assert "not decided yet" in str(harness.command("SENTINEL", "VOTERS", "m", "REPLACE", OTHER_ID, FOURTH_ID))
    wanted = parse_report(harness.sent(harness.group.primary.link, "REPLCONF")[-1][2]).wanted_voters
    push(harness, Request(attrs.evolve(decided(harness), version=3, voters=wanted)))
    assert harness.command("SENTINEL", "VOTERS", "m", "REMOVE", OTHER_ID) == "OK"


@pytest.mark.parametrize(("value", "lines"), [("yes", []), ("no", [["replace-lost-voters", "no"]])])
def test_the_file_has_replace_lost_voters_only_if_it_is_off(
    harness: SentinelHarness, value: str, lines: list[list[str]]
) -> None:
    """Redis refuses a file with this line."""
    assert harness.command("SENTINEL", "SET", "m", "replace-lost-voters", value) == "OK"
    assert [words for words in written_settings(harness.group.settings) if "replace-lost-voters" in words] == lines
