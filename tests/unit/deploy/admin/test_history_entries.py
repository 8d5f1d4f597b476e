"""The entries of a history, and the times of `trivet restore --until`."""

import time
from types import SimpleNamespace

import pytest

from trivet_deploy.admin.backup.layout import ALL_SLOTS
from trivet_deploy.admin.files.entries import changes_of_key, find_entry, flushes_and_bursts, keys_ended_apart
from trivet_deploy.admin.files.times import describe_time, parse_time
from trivet_deploy.admin.undo.journal import Change

# 2026-12-30T16:00:00Z
NOW_MS = 1_798_646_400_000


@pytest.fixture
def in_berlin(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


def change(after_ms, command, shard="a", *, database=0, migrating=0):
    return Change(
        at_ms=NOW_MS + after_ms,
        database=database,
        arguments=command.encode().split(),
        position=SimpleNamespace(offset=after_ms),
        flush=None,
        state=SimpleNamespace(shard_id=shard, slots=ALL_SLOTS, migrating=migrating, importing=0),
    )


def deletes(keys_per_s, **options):
    return [change(at * 1000, "DEL" + " key" * keys, **options) for at, keys in enumerate(keys_per_s) if keys]


def starts(changes):
    entries = flushes_and_bursts(changes)
    return [{shard: first.at_ms - NOW_MS for shard, first in entry.firsts.items()} for entry in entries]


@pytest.mark.parametrize(
    ("ago_ms", "texts"),
    [
        (0, ["now", "1798646400", "2026-12-30T16:00:00Z", "20261230T160000Z", "2026-12-30 17:00", "17:00", "16:00Z"]),
        (999, ["1798646399.001", "1798646399001", "2026-12-30T10:59:59.001-05:00", "999ms ago"]),
        (0, ["16:00 UTC", "2026-12-30 16:00:00 utc", "20261230170000", "202612301700", "2026-12-30 11:00 -0500"]),
        (0, ["Dec 30 17:00:00", "Wed 2026-12-30 17:00:00 CET", "2026-12-30T17:00:00+0100", "1798646400000000"]),
        (0, ["Wed Dec 30 16:00:00 UTC 2026", "Wed, 30 Dec 2026 16:00:00 GMT", "@1798646400"]),
        (999, ["30 Dec 2026 16:59:59.001", "71:M 30 Dec 2026 16:59:59.001", "Dec 30 16:59:59.001000"]),
        (475 * 60_000, ["9:05", "8:05 UTC", "2026-12-30 9:05:00"]),
        (17 * 3_600_000, ["20261230", "2026-12-30", "2026-12-30+01:00"]),
        (5_400_000, ["90m ago", "1h30m ago", "1.5h ago", "1 hour 30 minutes ago"]),
    ],
)
def test_the_forms_of_a_time(in_berlin, ago_ms, texts):
    assert {text: NOW_MS - parse_time(text, NOW_MS) for text in texts} == dict.fromkeys(texts, ago_ms)


def test_a_log_line_without_a_year_can_be_of_the_last_one(in_berlin):
    assert parse_time("Dec 30 17:00:00", NOW_MS + 3 * 86_400_000) == NOW_MS


@pytest.mark.parametrize(
    "text",
    [
        *("", "10m", "10 ago", "3 months ago", "-5", "nan", "9" * 30, "99999d ago", "25:00", "2026-10-25 02:30"),
        *("905", "2026", "20261330", "179864640", "20261230117", "9:05 PM", "9:05 CST", "Feb 30 10:00:00"),
    ],
)
def test_an_unclear_time_is_refused(in_berlin, text):
    with pytest.raises(ValueError, match=r"no time|units|range|clocks change"):
        parse_time(text, NOW_MS)


def test_a_time_is_also_shown_as_local_time_and_age(in_berlin):
    assert describe_time(NOW_MS - 61_000, NOW_MS) == "2026-12-30T15:58:59.000Z (16:58:59 CET, 1m 1s ago)"


def test_a_flush_among_the_changes_of_a_key_is_undone_on_all_shards():
    changes = [change(0, "FLUSHALL"), change(5, "FLUSHALL", "b"), change(9, "SWAPDB 0 1", "b")]
    flush, swap = changes_of_key(changes[1:], b"key")
    assert find_entry(iter(changes), flush.name).firsts == {"a": changes[0], "b": changes[1]}
    assert find_entry(iter(changes), swap.name).firsts == {"b": changes[2]}


def test_one_flush_of_all_shards_is_one_entry():
    changes = [change(0, "FLUSHALL"), change(5, "flushall SYNC", "b"), change(6, "FLUSHALL"), change(7, "FLUSHDB", "b")]
    changes += [change(8, "FLUSHDB", database=1), change(60_000, "FLUSHALL", "b")]
    assert starts(changes) == [{"a": 0, "b": 5}, {"a": 6}, {"b": 7}, {"a": 8}, {"b": 60_000}]


@pytest.mark.parametrize("order", ["abc", "bac", "bca"])
def test_an_earlier_flush_of_one_shard_takes_no_shard_from_a_flush_of_all(order):
    later = {shard: 10_000 + number for number, shard in enumerate(order)}
    changes = [change(0, "FLUSHALL"), *(change(at, "FLUSHALL", shard) for shard, at in later.items())]
    changes = [each._replace(flush=SimpleNamespace(deleted=7)) for each in changes]
    assert starts(changes) == [{"a": 0}, later]
    assert [entry.deleted for entry in flushes_and_bursts(changes)] == [7, 21]


def test_shards_that_were_flushed_by_hand_stay_one_entry():
    changes = [change(0, "FLUSHALL"), change(4000, "FLUSHALL", "b"), change(8000, "FLUSHALL")]
    assert starts(changes) == [{"a": 0, "b": 4000}, {"a": 8000}]


def test_a_name_stays_while_the_history_grows_and_shrinks():
    changes = [change(0, "FLUSHALL"), change(5, "FLUSHALL"), change(6, "FLUSHALL", "b")]
    first, second = flushes_and_bursts(changes[:2])
    assert list(find_entry(changes[1:], second.name).firsts.values()) == changes[1:]
    assert find_entry(changes[1:], first.name) is None


@pytest.mark.parametrize(
    ("keys_per_s", "bursts"),
    [
        ([99], []),
        ([10] * 100, []),
        ([30] * 100, [(0, 3000)]),
        ([1, 0, 0, 0, 0, 0, 0, 3, 500, 2], [(7, 505)]),
        ([1, 0, 2, 0, 500], [(4, 500)]),
        ([50, 0, 0, 50], [(0, 100)]),
        ([100, 0, 0, 0, 0, 0, 200], [(0, 100), (6, 200)]),
        ([200] * 90 + [9000], [(0, 18_000), (89, 9200)]),
    ],
)
def test_a_burst_is_a_rise_above_the_usual_rate(keys_per_s, bursts):
    entries = flushes_and_bursts(deletes(keys_per_s))
    assert [((entry.first.at_ms - NOW_MS) // 1000, entry.deleted) for entry in entries] == bursts


def test_a_burst_has_the_first_delete_of_each_shard():
    assert starts(deletes([100, 100]) + deletes([0, 0, 100, 100], shard="b")) == [{"a": 0, "b": 2000}]


def test_keys_that_move_are_no_burst():
    assert starts(deletes([500], migrating=ALL_SLOTS)) == []


@pytest.mark.parametrize(
    ("sender", "after_ms", "is_ended"),
    [(1, 20, False), (1, 600_000, True), (2, 20, True)],
    ids=["the burst repeats a key", "a logout reuses the burst's connection", "a logout on another connection"],
)
def test_a_delete_that_finds_nothing_ends_a_key_unless_it_belongs_to_the_burst(sender, after_ms, is_ended):
    mistake = change(0, "DEL session" + " other" * 200)._replace(sender=1)
    late = change(after_ms, "DEL session")._replace(sender=sender, found_nothing=True)
    [burst] = flushes_and_bursts([mistake])
    assert keys_ended_apart(burst, {("a", 1)}, [mistake, late]) == ({(0, b"session")} if is_ended else set())
