"""docs/security.md: a new password, the secret of the bus, users with few rights, and TLS."""

import re
import shlex
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.operation.site import TIMEOUT_S, Site, contents, used_site
from tests.support.certificates import Certificates
from tests.support.documented_rules import documented_rules
from tests.support.manual import ROOT, examples, run_block, with_ports
from tests.support.processes import HOST, TRIVET, call, free_port, require_redis_server, wait_until
from trivet_client.sync import ClusterClient
from trivet_deploy.model.info import pairs
from trivet_deploy.servers.launcher.certificates import make_certificates

pytestmark = pytest.mark.long

PAGE = (ROOT / "docs/security.md").read_text()


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with used_site(
        tmp_path_factory.mktemp("site"), "--primaries", 2, "--sentinels", 2, "--tls", password="old"
    ) as used:
        yield used


def sentinels_reach_all(site: Site) -> bool:
    flags = []
    for sentinel in site.plan.sentinels:
        for shard in map(pairs, site.call(sentinel.address, "SENTINEL", "MASTERS")):
            flags.append(shard["flags"])
            for kind in ("REPLICAS", "SENTINELS"):
                flags += [pairs(each)["flags"] for each in site.call(sentinel.address, "SENTINEL", kind, shard["name"])]
    return flags == ["master", "slave", "sentinel"] * 4


def check_password(site: Site, former: str) -> None:
    wait_until(lambda: sentinels_reach_all(site), TIMEOUT_S, "the sentinels reach all servers")
    for server in site.plan.servers:
        assert str(call(server.port, "AUTH", former)).startswith("WRONGPASS"), server.name
    site.compare()


@pytest.mark.needs("openssl")
def test_the_documented_commands_start_a_protected_cluster(tmp_path: Path) -> None:
    require_redis_server()
    start, write = examples("docs/security.md", "sh", "Start a protected cluster")
    with closing(Site(tmp_path)) as site:
        site.folder = tmp_path / "protected"
        small = "--port 0 --primaries 1 --replicas 0 --sentinels 0"
        site.follow(start.replace("trivet up", f"trivet up {small}"), {})
        [node], site.password = site.plan.nodes, site.plan.options.password
        assert site.follow(write, {7100: node.tls_port}) == "OK\n"
        assert str(call(node.port, "GET", "greeting")).startswith("NOAUTH")
        assert site.call(node.address, "CONFIG", "GET", "cluster-secret")[1]


def test_a_node_starts_with_the_documented_settings_for_tls(tmp_path: Path) -> None:
    require_redis_server()
    [settings] = examples("docs/security.md", "conf", "TLS")
    port = free_port()
    Certificates(tmp_path)
    (tmp_path / "redis.conf").write_text(with_ports(settings, {7000: port}))
    ping = f"redis-cli -p {port} --tls --cacert ca.crt --cert server.crt --key server.key ping"
    with subprocess.Popen([*TRIVET, "node", "redis.conf", "--bind", HOST], cwd=tmp_path) as node:
        try:
            wait_until(lambda: run_block(ping, tmp_path, check=False) == "PONG\n", TIMEOUT_S, "it answers by TLS")
        finally:
            node.kill()


def test_top_finds_the_sentinels_by_tls(site: Site) -> None:
    node = site.plan.nodes[0]

    def shows_sentinels(*target: object) -> bool:
        table = site.trivet("top", "--once", *target)
        return all(re.search(rf":{each.tls_port}\b.* ok", table) for each in site.plan.sentinels)

    by_address = (f"{HOST}:{node.tls_port}", "--tls", "--cacert", site.folder / "tls" / "ca.crt")
    wait_until(lambda: shows_sentinels(*by_address), TIMEOUT_S, "top shows the sentinels")
    wait_until(lambda: shows_sentinels("--tls"), TIMEOUT_S, "top shows the sentinels without an address")


def test_new_certificates(site: Site) -> None:
    files = site.folder / "tls"
    old_authority = (files / "ca.crt").read_text()
    with site.writes():
        (files / "server.crt").unlink()
        make_certificates(site.folder, [HOST])
        only_new = ssl.create_default_context(cafile=files / "ca.crt")
        (files / "ca.crt").write_text(old_authority + (files / "ca.crt").read_text())
        for node in site.plan.nodes:
            site.call(node.address, "CONFIG", "SET", "tls-cert-file", str(files / "server.crt"))
        for sentinel in site.plan.sentinels:
            site.trivet("restart", sentinel.name)
    wait_until(lambda: sentinels_reach_all(site), TIMEOUT_S, "the sentinels reach all servers")
    with ClusterClient([f"{HOST}:{site.plan.nodes[0].tls_port}"], password=site.password, tls=only_new) as client:
        assert contents(client) == site.expected


def test_the_documented_commands_change_the_password(site: Site) -> None:
    assert len(PAGE.partition("## Change the password")[2].partition("\n## ")[0].strip().splitlines()) <= 10
    [commands] = examples("docs/security.md", "sh", "Change the password")
    variable, first, second = commands.splitlines(keepends=True)
    old, new = site.password, "a 'new\" $one"
    variables = {"NEW": new, "NODE": str(site.address)}
    with site.writes():
        site.follow(variable + first, {}, **variables)
        assert {call(server.port, "AUTH", each) for server in site.plan.servers for each in (old, new)} == {b"OK"}
        site.password = new
        site.follow(variable + second, {}, **variables)
        check = [str(call(server.port, "AUTH", old))[:9] for server in site.plan.servers]
        assert set(check) == {"WRONGPASS"}
        site.up()
        assert site.plan.options.password == new
        for server in (site.replicas()[0], site.plan.sentinels[0]):
            site.trivet("restart", server.address)
        site.wait_until_settled()
    check_password(site, old)

    site.trivet("down")
    site.password = "third"
    site.up("--password", site.password)
    check_password(site, new)


def test_users_with_few_rights(site: Site) -> None:
    mover = (
        "`masteruser`, to move slots with `CLUSTER MIGRATESLOTS` or `trivet cluster rebalance`, "
        "or to clean up after a failed `MIGRATE`"
    )
    rows = {
        "node": ("`masteruser`", mover),
        "sentinel": ("`sentinel auth-user`", "`sentinel auth-user` of `sentinel monitor-cluster`"),
    }
    with site.writes():
        for user, names in rows.items():
            rules = [rule for name in names for rule in documented_rules(name)]
            for node in site.plan.nodes:
                site.call(node.address, "ACL", "SETUSER", user, "on", f">{site.password}", *rules)
        # Servers with a secret would not log in as these users.
        for node in site.plan.nodes:
            site.call(node.address, "CONFIG", "SET", "masteruser", "node", "server-secret", "")
        for sentinel in site.plan.sentinels:
            site.call(sentinel.address, "SENTINEL", "CONFIG", "SET", "server-secret", "")
            site.call(sentinel.address, "SENTINEL", "SET", "trivet", "auth-user", "sentinel")
        site.fail_over(site.replicas()[0].address)
        site.trivet("cluster", "rebalance", site.address, "--yes")
    wait_until(lambda: sentinels_reach_all(site), TIMEOUT_S, "the sentinels reach all servers")
    site.compare()


def test_the_documented_commands_introduce_and_change_the_secret_of_the_bus(tmp_path: Path) -> None:
    commands = re.findall(r"\| `(CONFIG SET cluster-secret.*)` \|", PAGE)
    assert len(commands) == 4
    secrets = {"SECRET": "first", "OLD": "first", "NEW": "second"}
    with used_site(tmp_path, "--primaries", 2, "--sentinels", 0) as site:
        assert site.call(site.address, "CONFIG", "GET", "cluster-secret")[1] == b""
        for command in commands:
            for node in site.plan.nodes:
                with site.writes():
                    site.call(node.address, *[secrets.get(word, word) for word in shlex.split(command)])
                    site.call(node.address, "CONFIG", "REWRITE")
        # The new links of a restarted node prove the secret of its file.
        restarted = site.replicas()[0].address
        with site.writes():
            site.trivet("restart", restarted)
            site.fail_over(restarted)
        settings = {"cluster-secret": "second", "cluster-secret-previous": "", "cluster-secret-required": "yes"}
        for node in site.plan.nodes:
            assert pairs(site.call(node.address, "CONFIG", "GET", *settings)) == settings
        site.compare()
