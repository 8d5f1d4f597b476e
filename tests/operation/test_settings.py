"""`trivet up --set`: settings are in the nodes' files, and the last change stands."""

import contextlib
import json
import shutil

import pytest

from tests.operation.site import Site
from tests.support.manual import Shell, examples
from tests.support.processes import call

pytestmark = pytest.mark.long

SMALL = ("--no-cluster", "--sentinels", 0)


@pytest.fixture
def site(tmp_path):
    with contextlib.closing(Site(tmp_path)) as site:
        yield site


def values(site, name):
    return {site.call(node.address, "CONFIG", "GET", name)[1].decode() for node in site.plan.nodes}


def rewrite(site, *pairs):
    for node in site.plan.nodes:
        site.call(node.address, "CONFIG", "SET", *pairs)
        site.call(node.address, "CONFIG", "REWRITE")


def down(site):
    site.trivet("down", "--dir", site.folder)


@pytest.mark.release
def test_a_second_setting_keeps_the_first(tmp_path):
    [commands] = examples("docs/operation.md", "sh", "Change a setting")
    with Shell(tmp_path) as shell:
        shell.run(commands.replace("--set timeout", "--replicas 0 --sentinels 0 --set timeout"))
        for port in range(shell.first_port, shell.first_port + 3):
            assert call(port, "CONFIG", "GET", "timeout")[1] == b"300"
            assert call(port, "CONFIG", "GET", "maxclients")[1] == b"500"


def test_the_last_change_stands_also_for_a_node_that_loses_its_files(site):
    site.create(*SMALL, "--set", "appendfsync=always", "--set", "save=60 1", "--set", "maxmemory=100mb")
    rewrite(site, "appendfsync", "no", "slave-priority", 7)
    assert "running already" in site.up("--set", "maxmemory=100mb", "--set", "appendfsync=no")
    down(site)
    shutil.rmtree(site.folder / site.plan.nodes[1].name)
    site.up("--set", "save=30 2", "--set", "SLAVE-priority=8")
    names = ("appendfsync", "save", "maxmemory", "replica-priority")
    assert [values(site, name) for name in names] == [{"no"}, {"30 2"}, {"104857600"}, {"8"}]


@pytest.mark.release
def test_the_settings_of_a_failed_start_are_taken_back(site):
    site.create(*SMALL, "--set", "maxclients=500")
    down(site)
    site.trivet("up", "--detach", "--dir", site.folder, "--set", "maxclients=6", "--set", "aclfile=missing", status=1)
    site.up()
    assert (values(site, "maxclients"), values(site, "aclfile")) == ({"500"}, {""})


def test_the_settings_that_an_earlier_release_has_kept_move_to_the_files(site):
    site.create(*SMALL)
    down(site)
    path = site.folder / "cluster.json"
    document = json.loads(path.read_text())
    del document["plan"]["saved_settings"]
    document["plan"]["options"]["settings"] = [["appendfsync", "always"], ["rename-command", "FLUSHALL WIPE"]]
    path.write_text(json.dumps(document))
    site.up("--set", "rename-command=FLUSHDB DROP")
    assert values(site, "appendfsync") == {"always"}
    rewrite(site, "appendfsync", "no")
    down(site)
    site.up()
    assert values(site, "appendfsync") == {"no"}
    assert [site.call(site.plan.nodes[0].address, name) for name in ("WIPE", "DROP")] == [b"OK", b"OK"]


def test_options_do_not_undo_a_rewritten_password_or_protection(site):
    site.password = "old"
    site.create("--no-cluster", "--sentinels", 1, "--tls", "--set", "tls-auth-clients=optional")
    assert values(site, "tls-auth-clients") == {"optional"}
    for node in site.plan.nodes:
        site.password = "old"
        site.call(node.address, "CONFIG", "SET", "tls-auth-clients", "yes", "masterauth", "new", "requirepass", "new")
        site.password = "new"
        site.call(node.address, "CONFIG", "REWRITE")
    down(site)
    site.up()
    assert (values(site, "requirepass"), values(site, "tls-auth-clients")) == ({"new"}, {"yes"})
    down(site)
    site.password = "old"
    site.up("--password", "old")
    down(site)
    # As in a copy of the directory.
    for node in site.plan.nodes:
        (site.folder / node.name / "redis.conf").touch()
    site.up()
    assert values(site, "requirepass") == {"old"}
