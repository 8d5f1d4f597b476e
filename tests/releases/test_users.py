"""The nodes of 0.11 have their own users. After an upgrade they share them, unless they differ."""

import contextlib

import pytest

from tests.operation.site import TIMEOUT_S, Site
from tests.releases.versions import install, output_of
from tests.support.processes import call, wait_until

pytestmark = pytest.mark.release


@pytest.fixture
def site(tmp_path):
    with contextlib.closing(Site(tmp_path, "secret")) as site:
        options = ("--dir", site.folder, "--port", 0, "--sentinel-port", 0, "--primaries", 2, "--password", "secret")
        command = (*install("0.11").trivet, "up", "--detach", "--down-after-ms", 10_000, *options)
        output_of("env", f"XDG_STATE_HOME={tmp_path / 'state'}", *command)
        yield site


@pytest.mark.parametrize("differ", [False, True])
def test_upgraded_nodes_share_equal_users_and_keep_others_until_an_operator_decides(site, differ):
    def logins():
        return [call(node.port, "AUTH", "shop", "word") == b"OK" for node in nodes]

    def are_shared():
        return [b"acl_shared:1" in site.call(node.address, "INFO", "server") for node in nodes]

    nodes = site.plan.nodes
    for node in nodes[differ:]:
        site.call(node.address, "ACL", "SETUSER", "shop", "on", ">word")
    site.trivet("down")
    site.up()
    if differ:
        log = site.folder / f"node-{site.primaries()[0].address.port}" / "log"
        wait_until(lambda: "have different users" in log.read_text(), TIMEOUT_S, "the log names the difference")
        assert (logins(), any(are_shared())) == ([False, True, True, True], False)
        site.call(nodes[-1].address, "ACL", "SHARE")
    wait_until(lambda: all(are_shared()), TIMEOUT_S, "the nodes share their users")
    assert all(logins())
    site.call(nodes[0].address, "ACL", "DELUSER", "shop")
    assert not any(logins())
