"""With default settings, servers keep another machine out, and let a rightful peer in."""

import itertools

import pytest
import trustme

from tests.releases.versions import CHECKOUT, RELEASES, install
from tests.support import certificates
from tests.support.namespaces import ADDRESSES, TRIVET, two_hosts
from tests.support.processes import wait_until

pytestmark = [pytest.mark.long, pytest.mark.needs("unshare", "nsenter", "mount", "ip", "timeout", "redis-cli")]

A, B = ADDRESSES.values()
CLUSTER = ("--cluster-enabled", "yes")
OPEN = ("--protected-mode", "no")
TIMEOUT_S = 20


@pytest.fixture
def hosts(tmp_path):
    with two_hosts(tmp_path) as both:
        yield both


class Server:
    """A node, sentinel or proxy. call() reaches it over loopback, and logs in with `password` if that is not empty."""

    def __init__(self, host, port, *options, kind="node", lines=(), password="", version=CHECKOUT):
        self.host, self.port, self.password, self._kind, self._options = host, port, password, kind, options
        self.folder = host.directory / str(port)
        self.folder.mkdir()
        own = [f"port {port}", "bind *", f"dir {self.folder}", "logfile log", *lines]
        (self.folder / "conf").write_text("".join(f"{line}\n" for line in own))
        self.calls = 0
        self.start(version)

    def start(self, version=CHECKOUT, *options):
        command = (*version.python, "-m", f"trivet_{self._kind}", self.folder / "conf", *self._options, *options)
        self.process = self.host.start(*command)
        ready = ("PROXY", "INFO") if self._kind == "proxy" else ("PING",)
        wait_until(lambda: self.call(*ready)[:7] not in ("", "LOADING"), TIMEOUT_S, "the server answers")

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def call(self, *request):
        self.calls += 1
        return self.host.call(self.port, *(["-a", self.password] if self.password else []), *request)

    def log(self):
        return (self.folder / "log").read_text()

    def wait_for_log(self, text):
        wait_until(lambda: text in self.log(), TIMEOUT_S, f"the log has '{text}'")

    def received(self):
        return int(self.call("CLUSTER", "INFO").partition("cluster_stats_messages_received:")[2].split()[0])


def wait_until_linked(*nodes):
    """Wait until each node knows exactly the others, and has a new answer of each."""

    def pongs(node):
        others = [line.split() for line in node.call("CLUSTER", "NODES").splitlines() if "myself" not in line]
        return {words[0]: int(words[5]) for words in others if "handshake" not in words[2]}

    def has_news(node, before):
        now = pongs(node)
        # The time that a node shows for the same answer varies a little.
        return len(now) == len(nodes) - 1 and all(at_ms > before.get(name, 0) + 100 for name, at_ms in now.items())

    for node, before in [(node, pongs(node)) for node in nodes]:
        wait_until(lambda node=node, before=before: has_news(node, before), TIMEOUT_S, f"{node.port} has its links")


def cut_links(one, other):
    assert one.call("DEBUG", "CLUSTERLINK", "KILL", "ALL", other.call("CLUSTER", "MYID")) == "OK"


@pytest.mark.parametrize(
    ("lines", "password", "remedy", "way_in"),
    [
        (["requirepass word"], "word", "the same password", ("CONFIG", "SET", "requirepass", "word")),
        (["user default on >word ~* +@all"], "word", "the same password", ("CONFIG", "SET", "requirepass", "word")),
        ([], "", "protected-mode no", None),
    ],
    ids=["requirepass", "user", "protected-mode"],
)
def test_a_plain_node_cannot_join(hosts, lines, password, remedy, way_in):
    a, b = hosts
    member, stranger = Server(a, 7001, *CLUSTER, lines=lines, password=password), Server(b, 7001, *CLUSTER, *OPEN)
    stranger.call("CLUSTER", "MEET", A, 7001)
    wait_until(lambda: remedy in member.log() or member.received(), TIMEOUT_S, "the member has decided")
    assert member.received() == stranger.received() == 0
    assert len(member.call("CLUSTER", "NODES").splitlines()) == 1

    # The handshake of the first MEET would go on without that message.
    assert stranger.call("CLUSTER", "RESET") == "OK"
    if way_in:
        stranger.call(*way_in)
        stranger.password = password
    else:
        member.call("CONFIG", "SET", "protected-mode", "no")
    stranger.call("CLUSTER", "MEET", A, 7001)
    wait_until_linked(member, stranger)


def test_the_secret_of_the_servers_opens_the_bus_and_a_revoked_masterauth_does_not(hosts):
    a, b = hosts
    lines = ["server-secret sesame", "requirepass new", "masterauth old"]
    member = Server(a, 7001, *CLUSTER, lines=lines, password="new")
    other = Server(b, 7001, *CLUSTER, lines=["server-secret wrong", "requirepass old"], password="old")
    other.call("CLUSTER", "MEET", A, 7001)
    wait_until(lambda: f"Refused {B}" in member.log() or member.received(), TIMEOUT_S, "the member has decided")
    assert member.received() == other.received() == 0
    assert other.call("CLUSTER", "RESET") == other.call("CONFIG", "SET", "server-secret", "sesame") == "OK"
    other.call("CLUSTER", "MEET", A, 7001)
    wait_until_linked(member, other)


@pytest.mark.release
def test_a_node_that_requires_no_secret_admits_a_plain_one(hosts):
    a, b = hosts
    member = Server(a, 7001, *CLUSTER, "--requirepass", "word", "--cluster-secret-required", "no", password="word")
    plain = Server(b, 7001, *CLUSTER, *OPEN)
    plain.call("CLUSTER", "MEET", A, 7001)
    wait_until_linked(member, plain)


@pytest.mark.release
def test_a_running_cluster_gets_a_password_changes_it_and_gets_a_secret(hosts):
    """After each step on each node, new links open."""
    nodes = [Server(host, 7001, *CLUSTER, *OPEN, "--enable-debug-command", "yes") for host in hosts]
    nodes[1].call("CLUSTER", "MEET", A, 7001)
    wait_until_linked(*nodes)
    steps = [
        ("CONFIG SET requirepass old masterauth old", "old"),
        ("ACL SETUSER default >new", "old"),
        ("CONFIG SET masterauth new", "old"),
        ("CONFIG SET requirepass new", "new"),
        ("CONFIG SET cluster-secret-required no cluster-secret sesame", "new"),
        ("CONFIG SET cluster-secret-required yes", "new"),
    ]
    for (step, password), node in itertools.product(steps, nodes):
        assert node.call(*step.split()) == "OK"
        node.password = password
        cut_links(*nodes)
        wait_until_linked(*nodes)
    assert not any("Refused" in node.log() for node in nodes)


@pytest.mark.release
def test_open_links_outlast_a_password_that_is_replaced_at_once(hosts):
    nodes = [Server(host, 7001, *CLUSTER, "--requirepass", "old", password="old") for host in hosts]
    nodes[1].call("CLUSTER", "MEET", A, 7001)
    wait_until_linked(*nodes)
    nodes[0].call("CONFIG", "SET", "requirepass", "new")
    nodes[0].password = "new"
    for _ in range(2):
        wait_until_linked(*nodes)


@pytest.mark.release
def test_a_cluster_with_a_password_is_upgraded_node_by_node(hosts):
    release, login = install(RELEASES[-1]), ("--requirepass", "word", "--masterauth", "word")
    first, second = nodes = [Server(host, 7001, *CLUSTER, *login, password="word", version=release) for host in hosts]
    first.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    second.call("CLUSTER", "MEET", A, 7001)
    wait_until_linked(*nodes)
    for node in nodes:
        node.stop()
        node.start()
        wait_until_linked(*nodes)
        wait_until(lambda: first.call("SET", "k", "v") == "OK", TIMEOUT_S, "the cluster serves")
    assert not any("Refused" in node.log() for node in nodes)

    # From now on, the ID of a member is not enough, also after a restart.
    wait_until(lambda: "proven=1" in (first.folder / "nodes.conf").read_text(), TIMEOUT_S, "the proof is saved")
    for node in nodes:
        node.stop()
    first.start()
    second.password = ""
    second.start(CHECKOUT, "--requirepass", "", "--masterauth", "", *OPEN)
    first.wait_for_log(f"Refused {B}")
    assert first.received() == 0


@pytest.mark.release
def test_a_required_secret_excuses_no_member_even_if_it_is_the_password(hosts):
    member, other = nodes = [Server(host, 7001, *CLUSTER, *OPEN) for host in hosts]
    other.call("CLUSTER", "MEET", A, 7001)
    wait_until_linked(*nodes)
    member.stop()
    member.password = "word"
    member.start(CHECKOUT, "--requirepass", "word", "--cluster-secret", "word")
    wait_until(lambda: f"Refused {B}" in member.log() or member.received(), TIMEOUT_S, "the member has decided")
    assert member.received() == 0
    # The password alone proves such a secret.
    other.call("CONFIG", "SET", "masterauth", "word")
    wait_until_linked(*nodes)


@pytest.mark.release
def test_a_sentinel_serves_another_machine_only_with_a_password(hosts):
    a, b = hosts
    lines = ["sentinel monitor m 127.0.0.1 7001 1", "sentinel auth-pass m word"]
    sentinel = Server(a, 26379, kind="sentinel", lines=lines, version=install("0.10"))
    sentinel.stop()
    assert "sentinel myid" in (sentinel.folder / "conf").read_text()
    sentinel.start()
    assert b.call(26379, "-h", A, "SENTINEL", "REMOVE", "m").startswith("DENIED")
    assert "7001" in sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m")
    sentinel.wait_for_log("the same requirepass")
    sentinel.stop()
    sentinel.start(CHECKOUT, "--requirepass", "word")
    assert b.call(26379, "-h", A, "-a", "word", "SENTINEL", "REMOVE", "m") == "OK"


def tls_options(host, authority, name, *, port=7101):
    files = host.directory / f"tls-{port}"
    certificates.install(files, authority, name)
    paths = {"--tls-ca-cert-file": "ca.crt", "--tls-cert-file": "tls.crt", "--tls-key-file": "tls.key"}
    options = [word for option, file in paths.items() for word in (option, files / file)]
    return (*options, "--tls-port", port, "--tls-replication", "yes")


def logins(node):
    """Return how often others have logged in since an unknown start. Each call() does that, too."""
    return int(node.call("INFO", "commandstats").partition("cmdstat_auth:calls=")[2].partition(",")[0]) - node.calls


@pytest.mark.release
@pytest.mark.parametrize("role", ["replica", "sentinel", "proxy", "migrate"])
def test_a_password_goes_only_to_a_server_whose_certificate_has_its_name(hosts, role):
    a, b = hosts
    authority = trustme.CA()
    theirs, ours = tls_options(a, authority, "host-a"), tls_options(b, authority, "host-b")
    target = Server(a, 7001, *theirs, "--requirepass", "word", password="word")
    numbers = itertools.count(7001)

    def connect(name, *options):
        port = next(numbers)
        options = (*ours, "--tls-port", port + 100, *options)
        if role == "replica":
            return Server(b, port, *options, "--replicaof", name, 7101, "--masterauth", "word")
        if role == "sentinel":
            lines = [f"sentinel monitor m {name} 7101 1", "sentinel auth-pass m word"]
            return Server(b, port, *options, kind="sentinel", lines=lines)
        if role == "proxy":
            return Server(b, port, *options, "--sentinels", f"{name}:7101", "--sentinel-pass", "word", kind="proxy")
        source = Server(b, port, *options, "--tls-cluster", "yes")
        source.call("SET", "k", "v")
        source.call("MIGRATE", name, 7101, "k", 0, 10_000, "REPLACE", "AUTH", "word")
        return source

    before = logins(target)
    refusing = connect(A)
    wait_until(lambda: "tls-check-hostname" in refusing.log() or logins(target) > before, TIMEOUT_S, "it has decided")
    assert logins(target) == before
    refusing.stop()
    for way_in in (["host-a"], [A, "--tls-check-hostname", "no"]):
        before = logins(target)
        server = connect(*way_in)
        wait_until(lambda before=before: logins(target) > before, TIMEOUT_S, "it logs in")
        server.stop()


@pytest.mark.release
def test_nodes_with_certificates_of_their_names_form_a_cluster_and_move_slots(hosts):
    _, b = hosts
    authority, nodes = trustme.CA(), []
    for host, name in zip(hosts, ADDRESSES, strict=True):
        options = (*tls_options(host, authority, name), "--tls-cluster", "yes", "--cluster-announce-ip", name)
        nodes.append(Server(host, 7001, *CLUSTER, *OPEN, *options))
    first, second = nodes
    second.call("CLUSTER", "MEET", A, 7101)
    second.wait_for_log(f"is not valid for '{A}'")
    assert first.received() == 0

    trivet = ("env", f"TRIVET_TLS_DIR={b.directory / 'tls-7101'}", *TRIVET)
    first.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    wait_until(lambda: first.call("SET", "b", "v") == "OK", TIMEOUT_S, "the cluster serves")
    b.run(*trivet, "cluster", "add-node", "--yes", "host-b:7101", "host-a:7101")
    wait_until(lambda: second.call("GET", "b") == "v", TIMEOUT_S, "the slot has moved")


@pytest.mark.release
def test_members_that_know_each_other_by_address_accept_an_announced_host_name(hosts):
    authority, nodes = trustme.CA(), []
    for host, name in zip(hosts, ADDRESSES, strict=True):
        options = (*tls_options(host, authority, name), "--tls-cluster", "yes", "--cluster-announce-hostname", name)
        options += ("--tls-check-hostname", "no", "--enable-debug-command", "yes")
        nodes.append(Server(host, 7001, *CLUSTER, *OPEN, *options))
    nodes[1].call("CLUSTER", "MEET", A, 7101)
    wait_until_linked(*nodes)
    for node in nodes:
        assert node.call("CONFIG", "SET", "tls-check-hostname", "yes") == "OK"
    cut_links(*nodes)
    wait_until_linked(*nodes)
    assert not any("not valid" in node.log() for node in nodes)
