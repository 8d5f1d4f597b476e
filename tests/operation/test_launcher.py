"""The commands of the launcher after nodes were added and removed."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.operation.site import Site, used_site
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.release


def status_by_port(site: Site) -> dict[int, dict[str, Any]]:
    return {row["port"]: row for row in json.loads(site.trivet("status", "--json", status=None))["servers"]}


def test_commands_follow_added_and_removed_nodes(tmp_path: Path) -> None:
    with used_site(tmp_path, "--primaries", 2, "--sentinels", 1) as site:
        removed, added = site.replicas()[0].address, site.start_empty_node()
        with site.writes():
            site.trivet("cluster", "add-node", added, site.address, "--yes")
            site.trivet("cluster", "remove-node", removed, added, "--yes")
            site.up()
        rows = status_by_port(site)
        assert (rows[added.port]["role"], rows[added.port]["pid"]) == ("primary", site.spare_nodes[0].pid)
        assert rows[removed.port]["role"] == "removed"
        assert removed not in [node.address for node in site.nodes()]

        [slots] = [node.owned_slots() for node in site.primaries() if node.address == added]
        key = next(key for key in site.expected if key_slot(key) in slots)
        assert f"killed {added}" in site.trivet("kill", "--primary-of", key.decode())
        assert str(added) in site.trivet("down")
        assert f"{added} was added to the cluster, and does not" in site.trivet(
            "up", "--detach", "--dir", site.folder, status=1
        )
        rows = status_by_port(site)
        assert rows[added.port]["state"] == "down"
        assert removed.port not in rows

        site.spare_nodes[0].kill()
        site.spare_nodes[0].start()
        site.wait_until_settled()
        site.trivet("pause", added.port)
        assert status_by_port(site)[added.port]["state"] == "paused"
        site.trivet("resume", added.port)
        site.compare()
