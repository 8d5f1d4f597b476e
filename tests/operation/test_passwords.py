"""docs/security.md: `trivet password`, with servers that start as the entry point of the image starts them."""

import contextlib
import os
import re
import subprocess
import sys

import pytest

from tests.operation.site import TIMEOUT_S, Site
from tests.support.commands import run_trivet
from tests.support.entry_point import Volume
from tests.support.processes import HOST, ForkedServer, call, free_port, require_redis_server, wait_until
from tests.support.proxies import Line
from tests.support.tools import ROOT
from trivet_deploy.admin.cluster.server_secret import choose
from trivet_deploy.model.info import pairs
from trivet_wire.connection import encode_request
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long


class Container:
    """A server with a volume and the files of the image, on a port of this machine."""

    def __init__(self, directory, kind, first_port):
        self.port, self.kind, self.password = free_port(), kind, ""
        self.address = f"{HOST}:{self.port}"
        self.volume = Volume(directory / str(self.port), directory / f"{self.port}-templates")
        self.volume.directory.mkdir()
        self.volume.templates.mkdir()
        text = (ROOT / f"deploy/image/{kind}.conf").read_text().replace("node-1 6379", f"{HOST} {first_port}")
        own = f"port {self.port}\nbind {HOST}\ndir {self.volume.directory}\n"
        kept = [line for line in text.splitlines(True) if not line.startswith(("port", "bind", "dir", "shutdown"))]
        # With these times, a busy machine causes no failover.
        text = "".join(kept).replace("auto:2000", "10000").replace("timeout 5000", "timeout 30000")
        (self.volume.templates / f"{kind}.conf").write_text(own + text.replace("timeout 2000", "timeout 10000"))
        self.process = None

    def start(self, password):
        """Create the container anew, with this TRIVET_PASSWORD."""
        self.stop()
        self.password = password
        file = self.volume.directory / f"{self.kind}.conf"
        arguments = self.volume.arguments(self.kind, str(file), TRIVET_PASSWORD=password)
        command = [sys.executable, "-m", f"trivet_{self.kind}", *arguments]
        self.process = ForkedServer(command, self.port, self.volume.directory)
        self.process.start()
        wait_until(lambda: not str(self.call("PING")).startswith("LOADING"), TIMEOUT_S, "the server has loaded")

    def stop(self):
        if self.process is not None:
            self.process.kill()

    def call(self, *words):
        with Line(self.port) as line:
            line.sock.sendall(encode_request(("AUTH", "default", self.password)) + encode_request(words))
            next(line.replies)
            return next(line.replies)

    def accepted(self):
        return {each for each in ("old", "new", "other") if call(self.port, "AUTH", each) == b"OK"}

    def secret(self):
        return self.call(*["SENTINEL"] * (self.kind == "sentinel"), "CONFIG", "GET", "server-secret")[1]


class Compose:
    def __init__(self, directory, stack):
        self.directory, self.stack = directory, stack
        self.nodes, self.sentinels = [], []

    @property
    def servers(self):
        return self.nodes + self.sentinels

    def add(self, kind, password):
        container = Container(self.directory, kind, self.nodes[0].port if self.nodes else 0)
        self.stack.callback(container.stop)
        container.start(password)
        (self.nodes if kind == "node" else self.sentinels).append(container)
        return container

    def up(self, password, nodes=2, sentinels=3):
        for kind in ["node"] * nodes + ["sentinel"] * sentinels:
            self.add(kind, password)
        self.form(password)

    def form(self, password, nodes=None):
        named = [word for each in self.sentinels for word in ("--sentinel", each.address)]
        return self.trivet("form", *(each.address for each in nodes or self.nodes), *named, password=password)

    def trivet(self, *words, password, new="new", status=0):
        variables = {"REDISCLI_AUTH": password, "TRIVET_NEW_PASSWORD": new, "XDG_STATE_HOME": str(self.directory)}
        done = run_trivet(*words, variables=variables)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    def change(self, step, **options):
        return self.trivet("password", step, self.nodes[0].address, **options)

    def wait_until_whole(self):
        def is_whole():
            for node in self.nodes:
                lines = node.call("CLUSTER", "NODES").decode().splitlines()
                if sum(" connected" in line and not re.search(r"\bfail\b", line) for line in lines) != len(self.nodes):
                    return False
                info = info_fields(node.call("INFO", "replication"))
                if info.get("master_link_status", "up") != "up" or info.get("sync_state") == "waiting":
                    return False
            groups = [pairs(group) for each in self.sentinels for group in each.call("SENTINEL", "MASTERS")]
            return all(group["flags"] == "master" and group["runid"] for group in groups)

        wait_until(is_whole, TIMEOUT_S, "all servers reach each other")


@pytest.fixture
def compose(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Compose(tmp_path, stack)


def test_the_first_password_comes_one_container_at_a_time(compose):
    compose.up("")
    for node in compose.nodes:
        # The first node that gets the password shares it with the others.
        node.password = "new"
    for server in (*compose.nodes[::-1], *compose.sentinels):
        server.start("new")
        compose.wait_until_whole()
    assert [server.accepted() for server in compose.servers] == [{"new"}] * 5
    assert b"OK" in [node.call("SET", "key", "value") for node in compose.nodes]


@pytest.mark.needs("timeout")
def test_a_node_that_came_after_the_first_password_stays_when_the_password_changes(compose):
    compose.up("")
    for server in compose.servers:
        server.stop()
    for server in compose.servers:
        server.start("old")
    compose.wait_until_whole()
    added = compose.add("node", "old")
    compose.trivet("cluster", "add-node", added.address, compose.nodes[0].address, "--replica", "--yes", password="old")
    assert len({server.secret() for server in compose.servers}) == 1
    assert added.call("CONFIG", "GET", "cluster-secret")[1] == b""

    assert "6 servers accept the new password, and the old" in compose.change("set", password="old")
    assert [server.accepted() for server in compose.servers] == [{"old", "new"}] * 6
    assert "6 servers accept only the new" in compose.change("drop-old", password="old")
    # The variable has not changed.
    for server in compose.servers:
        server.start("old")
        server.password = "new"
    compose.wait_until_whole()
    assert [server.accepted() for server in compose.servers] == [{"new"}] * 6
    assert not any("Refused" in node.process.log() for node in compose.nodes)

    require_redis_server()
    wait_until(lambda: is_healthy(added, "old"), TIMEOUT_S, "the health check passes with the secret")
    added.call("CONFIG", "SET", "server-secret", "not saved")
    assert not is_healthy(added, "old")
    wait_until(lambda: is_healthy(added, "new"), TIMEOUT_S, "the health check passes with the password")


def is_healthy(node, password):
    script = (ROOT / "deploy/image/health.sh").read_text().replace("/data/", f"{node.volume.directory}/")
    check = ["sh", "-c", script, "trivet-health", str(node.port)]
    return subprocess.run(check, env=os.environ | {"TRIVET_PASSWORD": password}, check=False).returncode == 0


def test_servers_that_are_down_or_lack_the_new_password_are_named(compose):
    compose.up("old")
    assert "the new password is not set on" in compose.change("drop-old", password="old", status=1)
    assert "no password was changed" in compose.change("set", password="wrong", status=1)
    assert "TRIVET_NEW_PASSWORD" in compose.change("set", password="old", new="", status=2)
    sentinel = compose.sentinels[-1]
    assert "it is a sentinel" in compose.trivet("password", "set", sentinel.address, password="old", status=1)
    assert [server.accepted() for server in compose.servers] == [{"old"}] * 5

    sentinel.stop()
    assert f"    {sentinel.address}: " in compose.change("set", password="old", status=1)
    sentinel.start("old")
    assert f"not set on {sentinel.address}." in compose.change("drop-old", password="old", status=1)
    (compose.directory / "new").write_bytes(b"new\r\n")
    from_file = ("--new-password-file", compose.directory / "new")
    compose.trivet("password", "set", *from_file, compose.nodes[0].address, password="old", new="other")
    assert [server.accepted() for server in compose.servers] == [{"old", "new"}] * 5

    first, second = compose.nodes
    second.stop()
    assert first.call("CONFIG", "SET", "acl-shared", "no") == b"OK"
    assert f":{second.port}: " in compose.change("set", password="old", status=1)
    assert first.call("CONFIG", "SET", "acl-shared", "yes") == b"OK"
    wait_until(lambda: b"acl_shared:1" in first.call("INFO", "server"), TIMEOUT_S, "the node shares its users")
    assert "when it returns" in compose.change("drop-old", password="old")
    second.start("old")
    wait_until(lambda: second.accepted() == {"new"}, TIMEOUT_S, "the node has caught up")
    second.start("old")
    assert [server.accepted() for server in compose.servers] == [{"new"}] * 5


def test_form_gives_one_secret_to_all_and_keeps_it(compose):
    compose.up("old")
    [secret] = {server.secret() for server in compose.servers}
    assert len(secret) == 64
    compose.nodes[0].call("CONFIG", "SET", "server-secret", "")
    compose.nodes[1].call("CONFIG", "SET", "server-secret", "of another form")
    compose.sentinels[0].call("SENTINEL", "CONFIG", "SET", "server-secret", "")
    # As on three hosts, no sentinel is named.
    output = compose.trivet("form", *(node.address for node in compose.nodes), password="old")
    assert {server.secret() for server in compose.servers} == {secret}
    assert secret.decode() not in output + "".join(server.process.log() for server in compose.servers)


def test_all_callers_choose_the_same_secret():
    assert choose([b"", b""], [b""]) is None
    assert choose([b""], [b"b", b"a", b"a"]) == choose([b"a", b""], [b"b", b"b"]) == b"a"
    assert choose([], [b"a", b"b"]) == choose([], [b"b", b"a"])


def test_a_cluster_of_up_gets_its_first_password_and_keeps_it(tmp_path):
    with contextlib.closing(Site(tmp_path)) as site:
        site.create("--primaries", 1)
        (tmp_path / "new").write_text("new\n")
        assert "5 servers accept only" in site.trivet(
            "password", "set", "--dir", site.folder, "--new-password-file", tmp_path / "new"
        )
        site.password = "new"
        site.trivet("down", "--dir", site.folder)
        site.up()
        assert {str(call(server.port, "PING"))[:6] for server in site.plan.servers} == {"NOAUTH"}
        with site.writes():
            site.trivet("status", "--dir", site.folder)
