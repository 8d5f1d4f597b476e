"""The version that release 0.4 reported by default does not outlast an upgrade."""

import pytest

from tests.releases.servers import running, server_of, upgrade
from tests.releases.versions import CHECKOUT, install, output_of
from tests.support.clusters import form_cluster
from tests.support.processes import HOST
from tests.support.servers import info

pytestmark = pytest.mark.release


@pytest.mark.parametrize(
    ("release", "lines", "expected"),
    [
        ("0.4", [], "7.4.0"),
        ("0.4", ["advertised-version 7.2.0"], "7.2.0"),
        ("", ["advertised-version 7.0.15"], "7.0.15"),
    ],
)
def test_a_new_node_gets_only_a_version_that_was_chosen(tmp_path, release, lines, expected):
    member = server_of(install(release) if release else CHECKOUT, "node", tmp_path, "cluster-enabled yes", *lines)
    with running(member, server_of(CHECKOUT, "node", tmp_path, "cluster-enabled yes")) as (_, new):
        form_cluster([member])
        old_address, new_address = (f"{HOST}:{node.port}" for node in (member, new))
        output_of(
            *CHECKOUT.trivet, "cluster", "add-node", new_address, old_address, "--replica-of", old_address, "--yes"
        )
        assert member.call("CONFIG", "REWRITE") == b"OK"
        upgrade(member)
        assert [info(node, "server")["redis_version"] for node in (member, new)] == [expected, expected]
