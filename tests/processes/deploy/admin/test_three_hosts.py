"""The servers of `trivet configure` lose hosts, and the operator does what `trivet cluster check` says.

All hosts are 127.0.0.1 here. Only the addresses in the files differ from those of docs/production.md.
"""

import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.support.forked_commands import run_forked
from tests.support.processes import HOST, TRIVET, ForkedServer, free_port, read_replies, wait_until
from trivet_wire.connection import ErrorReply, encode_request

PASSWORD = "secret"
LOGIN = {"TRIVET_PASSWORD": PASSWORD}
APP = ("ACL", "SETUSER", "app", "on", ">word", "~*", "+@all", "-flushall")


def trivet(*arguments):
    return run_forked(*arguments, variables=LOGIN)


def send(address, *request, login=(PASSWORD,)):
    with socket.create_connection((HOST, int(address.rpartition(":")[2])), 30) as connection:
        connection.sendall(encode_request(("AUTH", *login)) + encode_request(request))
        return read_replies(connection, 2)[1]


class Hosts:
    """The hosts a, b and c. At first, a has the primary, or in a cluster each has one."""

    def __init__(self, folder, stack, is_cluster):
        self._folder, self._stack, self._is_cluster = folder, stack, is_cluster
        self._ports = {(host, port): free_port() for host in "abc" for port in (7001, 7002, 26379)}
        self.servers = {}
        self.nodes = [self.address(host) for host in "abc"]
        self.nodes += [self.address(host, 7002) for host in "bca" if is_cluster]
        self.form = ("form", *self.nodes, *([] if is_cluster else ["--no-cluster"]))

    def address(self, host, port=7001):
        return f"{HOST}:{self._ports[host, port]}"

    def install(self, hosts):
        for host in hosts:
            options = [] if self._is_cluster else ["--proxy"]
            trivet("configure", *options, "--dir", self._folder / host, "--host", host, *"abc").check_returncode()
            paths = sorted((self._folder / host).glob("[ns]*/*.conf"))
            self.servers[host] = [self._start(host, path) for path in paths]

    def _start(self, host, path):
        lines = [shlex.split(line) for line in path.read_text().splitlines()]
        port = self._ports[host, next(int(line[1]) for line in lines if line[0] == "port")]
        text = "".join(f"{shlex.join(line)}\n" for line in lines if line[0] not in ("port", "bind"))
        text = text.replace(" a 7001", f" {HOST} {self._ports['a', 7001]}").replace(f"-ip {host}", f"-ip {HOST}")
        path.write_text(f"port {port}\nbind {HOST}\n{text}")
        server = ForkedServer([sys.executable, "-m", f"trivet_{path.stem}", str(path)], port, path.parent)
        self._stack.enter_context(server).start()
        return server

    def start(self):
        self.install("abc")
        if self._is_cluster:
            trivet(*self.form).check_returncode()
        self.wait_for("a", set())

    def freeze(self, hosts):
        for host in hosts:
            for server in self.servers[host]:
                server.send_signal(signal.SIGSTOP)

    def destroy(self, hosts):
        self.freeze(hosts)
        for host in hosts:
            for server in self.servers[host]:
                server.kill()
            shutil.rmtree(self._folder / host)

    @contextmanager
    def upkeep(self):
        with subprocess.Popen([*TRIVET, *self.form, "--watch"], env=os.environ | LOGIN) as process:
            try:
                yield
            finally:
                process.kill()

    def check(self, host):
        done = trivet("cluster", "check", self.address(host), "--json", "--ignore=one-host")
        print(done.stdout, done.stderr)  # noqa: T201
        assert done.returncode < 3
        return json.loads(done.stdout)["findings"]

    def wait_for(self, host, rules):
        wait_until(lambda: {each["rule"] for each in self.check(host)} == rules, 60, f"the check finds {rules}")

    def _add_to_sentinel(self, host, *lines):
        sentinel = self.servers[host][-1]
        sentinel.stop()
        with (sentinel.directory / "sentinel.conf").open("a") as file:
            file.writelines(f"{line}\n" for line in lines)
        sentinel.start()

    def _introduce(self, node, directive):
        for host in self.servers:
            if node not in str(send(self.address(host, 26379), "SENTINEL", "REPLICAS", "trivet")):
                self._add_to_sentinel(host, f"{directive} trivet {node.replace(':', ' ')}")

    def follow_advice(self, host, rule, accepts_loss=False, lacking_shards=""):
        """Run the commands of the first finding until there is none. Return these commands.

        Some must be those of `rule`. The sentinels of the hosts in `lacking_shards` get the lines that name shards.
        """
        followed, rules = [], set()

        def step():
            findings, count = self.check(host), len(followed)
            advice = findings[0]["advice"] if findings else ""
            if accepts_loss and (line := re.search("`(sentinel known-replica) NAME HOST PORT`", advice)):
                self._introduce(self.address(host), line[1])
                advice = findings[0]["problem"].replace("the node with the best data", self.address(host))
            if lines := re.findall("`(sentinel cluster-shard [^`]+)`", advice):
                for each in lacking_shards:
                    self._add_to_sentinel(each, *lines)
            for command, address in re.findall(r"`([A-Z][^`]+)` to ([\d.]+:\d+)", advice):
                followed.append(command)
                print(command, send(address, *shlex.split(command)))  # noqa: T201
            for command in re.findall(r"`trivet ([^`]+:\d+)`", advice):
                followed.append(command)
                done = trivet(*shlex.split(command), "--yes")
                assert done.returncode == 0, done.stderr
            if len(followed) > count:
                rules.add(findings[0]["rule"])
            return not findings

        wait_until(step, 90, "the advice ends all problems")
        assert rule in rules
        return followed


@pytest.fixture
def hosts(tmp_path, request):
    with ExitStack() as stack:
        yield Hosts(tmp_path, stack, getattr(request, "param", "") == "cluster")


@pytest.mark.release
def test_a_new_host_gets_the_users_but_a_deleted_user_does_not_return(hosts):
    hosts.start()
    new = hosts.address("a")
    for node in hosts.nodes:
        assert send(node, *APP) == send(node, "CONFIG", "SET", "notify-keyspace-events", "Ex") == b"OK"
    hosts.destroy("a")
    hosts.install("a")
    wait_until(lambda: send(new, "PING", login=("app", "word")) == b"PONG", 30, "the new node has the shared users")
    with hosts.upkeep():
        wait_until(lambda: send(new, "CONFIG", "GET", "notify-keyspace-events")[1], 30, "it has the settings, too")
        hosts.wait_for("b", set())
    primary = next(node for node in hosts.nodes if send(node, "ROLE")[0] == b"master")
    assert send(primary, "FAILOVER", "TO", *new.split(":")) == b"OK"
    wait_until(lambda: send(new, "SET", "k", "v", login=("app", "word")) == b"OK", 30, "the application writes")
    # A node closes its connections when it follows the new primary.
    hosts.wait_for("a", set())
    assert str(send(new, "FLUSHALL", login=("app", "word"))).startswith("NOPERM")
    assert send(new, "CONFIG", "GET", "notify-keyspace-events")[1] == b"xE"
    assert "user app " in (hosts.servers["a"][0].directory / "node.conf").read_text()

    # The file of c does not have the user.
    assert send(hosts.address("b"), "ACL", "DELUSER", "app") == 1
    restarted = hosts.servers["c"][0]
    restarted.stop()
    path = restarted.directory / "node.conf"
    path.write_text(re.sub(r"user app .*\n", "", path.read_text()))
    restarted.start()
    trivet(*hosts.form).check_returncode()
    assert [send(hosts.address(host), "ACL", "USERS") for host in "bc"] == [[b"default"]] * 2


@pytest.mark.release
def test_a_power_failure_of_two_hosts_is_critical_as_soon_as_the_sentinel_notices(hosts):
    hosts.start()
    # As without power, the primary accepts no connection, and closes none.
    assert send(hosts.address("a"), "CONFIG", "SET", "port", free_port()) == b"OK"
    hosts.freeze("ab")
    sentinel = hosts.address("c", 26379)
    wait_until(lambda: "s_down" in str(send(sentinel, "SENTINEL", "MASTERS")), 30, "the last sentinel notices")
    rules = {each["rule"] for each in hosts.check("c")}
    assert {"no-primary", "no-quorum"} <= rules and "unchecked" not in rules


@pytest.mark.release
def test_the_advice_ends_the_outage_after_two_hosts_were_replaced(hosts):
    left, lost = "c", "ab"
    hosts.start()
    assert send(hosts.address("a"), "SET", "k", "v") == b"OK"
    hosts.destroy(lost)
    hosts.install(lost)
    assert set(hosts.follow_advice(left, "lost-majority")) == {"SENTINEL VOTERS trivet RESET"}
    assert [send(node, "GET", "k") for node in hosts.nodes] == [b"v"] * 3
    assert send(hosts.address(left), "SET", "k", "w") == b"OK"


@pytest.mark.release
def test_the_advice_replaces_one_voter(hosts):
    hosts.start()
    for host in "ab":
        assert send(hosts.address(host, 26379), "SENTINEL", "SET", "trivet", "replace-lost-voters", "no") == b"OK"
    hosts.destroy("c")
    hosts.install("c")
    assert {command.split()[3] for command in hosts.follow_advice("a", "lost-voter")} == {"REPLACE"}


@pytest.mark.release
def test_the_advice_ends_the_outage_if_only_an_old_copy_is_left(hosts):
    hosts.start()
    assert send(hosts.address("a"), "SET", "k", "old") == b"OK"
    hosts.servers["c"][0].stop()
    assert send(hosts.address("a"), "SET", "k", "new") == b"OK"
    hosts.destroy("ab")
    hosts.servers["c"][0].start()
    hosts.install("ab")
    followed = hosts.follow_advice("c", "waits-for-data", accepts_loss=True)
    assert set(followed) == {"SENTINEL VOTERS trivet RESET", "FAILOVER ACCEPT-LOSS"}
    assert [send(node, "GET", "k") for node in hosts.nodes] == [b"old"] * 3


@pytest.mark.release
@pytest.mark.parametrize("hosts", ["cluster"], indirect=True)
def test_the_advice_ends_the_outage_of_a_cluster_and_gives_up_only_the_lost_shard(hosts):
    def on_owner(*request):
        (reply,) = (each for node in hosts.nodes if not isinstance(each := send(node, *request), ErrorReply))
        return reply

    hosts.start()
    # One key of each shard.
    assert [on_owner("SET", key, "v") for key in "bca"] == [b"OK"] * 3
    left, lost = "a", "bc"
    assert send(hosts.nodes[3], "CLUSTER", "FAILOVER") == b"OK"
    wait_until(lambda: send(hosts.address(left), "ROLE")[0] == b"slave", 30, "the host has only replicas")
    hosts.wait_for(left, set())
    hosts.destroy(lost)
    hosts.install(lost)
    with hosts.upkeep():
        followed = hosts.follow_advice(left, "lost-majority", lacking_shards=lost)
    assert [command for command in followed if "give-up-shard" in command] == followed[-1:]
    assert [on_owner("SET", key, "w", "GET") for key in "bca"].count(b"v") == 2


@pytest.mark.release
def test_the_daily_backup_keeps_old_backups_until_its_host_has_joined(hosts, tmp_path):
    guide = (Path(__file__).parents[4] / "docs/production.md").read_text()
    script = re.search(r"trivet-backup <<'END'\n(.*?)\nEND", guide, re.DOTALL)[1]
    script = script.replace("/etc/trivet/environment", "/dev/null").replace("/var/backups/trivet", str(tmp_path))
    script = script.replace("/usr/local/bin/trivet backup", f"{shlex.join(TRIVET)} backup --timeout 0")
    command = ["sh", "-ec", script.replace("$HOST:7001", hosts.address("a"))]
    old = tmp_path / "daily-old"
    old.mkdir()
    os.utime(old, (0, 0))

    hosts.install("ab")
    refused = subprocess.run(command, env=os.environ | LOGIN, capture_output=True, text=True, check=False)
    assert (refused.returncode, "has not joined" in refused.stderr, old.exists()) == (1, True, True)
    assert "has not joined" in trivet("backup", hosts.address("b"), tmp_path / "replica", "--timeout=0").stderr

    hosts.install("c")
    hosts.wait_for("a", set())
    subprocess.run(command, env=os.environ | LOGIN, check=True)
    assert not old.exists()
    assert "Saved 0 keys" in trivet("backup", hosts.address("b"), tmp_path / "replica").stdout
