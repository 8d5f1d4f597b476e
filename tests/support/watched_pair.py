"""A lone sentinel's machine that watches a primary and a replica. Their INFO is that of Redis."""

from tests.support.sentinel_harness import PRIMARY, REPLICA, SentinelHarness
from trivet_sentinel.machine.events import LinkLost

HISTORY, EARLIER, OTHER = "1" * 40, "2" * 40, "3" * 40
OF_PRIMARY = {
    "run_id": "p",
    "role": "master",
    "aof_enabled": "1",
    "master_replid": HISTORY,
    "master_replid2": EARLIER,
    "master_repl_offset": "100",
    "second_repl_offset": "51",
    "connected_slaves": "1",
    "slave0": f"ip={REPLICA.host},port=6379,state=online,offset=100,lag=0",
}
OF_REPLICA = {
    "run_id": "r",
    "role": "slave",
    "master_host": PRIMARY.host,
    "master_port": "6379",
    "master_link_status": "up",
    "master_replid": HISTORY,
    "slave_repl_offset": "100",
}
UNLINKED = {"master_link_status": "down", "master_link_down_since_seconds": "1"}
RESTARTED = {**UNLINKED, "run_id": "next", "master_link_down_since_seconds": "-1"}


def watching(of_replica, of_primary=OF_PRIMARY):
    harness = SentinelHarness(quorum=1)
    harness.info = {PRIMARY.host: of_primary, REPLICA.host: OF_REPLICA}
    harness.run(2000)
    harness.info[REPLICA.host] = {**OF_REPLICA, **of_replica}
    return harness


def lose_primary(harness):
    harness.dead.add(PRIMARY.host)
    harness.step(LinkLost(harness.group.primary.link.id, "reset"))
    harness.run(2000)


def is_selected(harness):
    return harness.event_count("+selected-slave") > 0
