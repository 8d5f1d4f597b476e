"""The screen of `trivet top` fits the terminal, and keeps what matters most."""

import io

import pytest
from attrs import evolve
from rich.cells import cell_len

from tests.support.fleets import changed, fleet, without
from trivet_deploy.admin.monitoring.screen import Screen
from trivet_deploy.admin.monitoring.views import View
from trivet_deploy.model.health import check
from trivet_deploy.model.sample import Failover
from trivet_deploy.tables import Terminal

LONG_HOST = "trivet-{}.trivet-nodes.production.svc.cluster.local"
HOT_KEYS = View("most used keys", ["key", "server", "ops/s"], [["鍵\x1b[2J" * 40, "127.0.0.1:7000", "9"]] * 10)


def screen_of(shards=3, host="127.0.0.1", dead=(), hot_keys=None):
    now = fleet(2, shards, host, calls={"get": 250_000})
    old, new = str(now.nodes[shards].address), str(now.nodes[0].address)
    failovers = [Failover(number, *((old, new), (new, old))[number % 2]) for number in range(5)]
    now = without(changed(now, evolve(now.nodes[0], failovers=failovers)), *dead)
    return Screen.of(fleet(0, shards, host), now, check(now), hot_keys)


def shown(screen, width=80, height=24):
    console = Terminal(file=io.StringIO(), width=width, height=height)
    console.print(screen, no_wrap=True, overflow="ignore", crop=False)
    lines = console.file.getvalue().splitlines()
    assert len(lines) <= height
    assert max(map(cell_len, lines)) <= width
    return "\n".join(lines)


@pytest.mark.parametrize("dead", [(), (1,)])
def test_the_usual_cluster_fits_80_by_24_with_its_problems_and_failovers(dead):
    text = shown(screen_of(dead=dead))
    assert all(f"127.0.0.1:{port} " in text for port in (*range(7000, 7006), *range(26379, 26382)))
    assert all(word in text for word in ("125,000", "123.5 MB", "1,234,567", "one-host", "replaced"))
    assert ("no-primary" in text) == bool(dead)


def test_advice_appears_if_there_is_room():
    assert "Give each primary a replica" in shown(screen_of())


@pytest.mark.parametrize("shards", [15, 50])
def test_a_large_cluster_shows_the_servers_in_trouble_and_counts_the_others(shards):
    text = shown(screen_of(shards, dead=[2 * shards - 1]))
    assert f"\n127.0.0.1:{7000 + 2 * shards - 1} " in text
    assert f"{shards - 1} replicas, 3 sentinels ok" in text
    assert "server-down" in text


def test_long_host_names_lose_their_domain_first():
    text = shown(screen_of(host=LONG_HOST))
    assert "└ trivet-3…:7003" in text
    assert "trivet-0…:7000 replaced trivet-3…:7003" in text
    assert LONG_HOST.format(3) in shown(screen_of(host=LONG_HOST), width=140)


@pytest.mark.parametrize("host", [LONG_HOST, "2001:db8:1234:5678:9abc:def0:1234:{}"])
def test_each_size_fits_and_shows_the_state(host):
    screen = screen_of(host=host, dead=[1], hot_keys=HOT_KEYS)
    for width, height in [(1, 1), (20, 5), (40, 12), (60, 20), (80, 24), (200, 60)]:
        text = shown(screen, width, height)
        assert "\x1b" not in text
        assert width < 40 or ("no answer" in text and ":7001" in text and "most used keys" in text)
