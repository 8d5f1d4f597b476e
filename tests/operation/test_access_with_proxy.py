"""docs/security.md: after a new password or a new authority, the proxy of `trivet up` still follows a failover."""

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import trio

from tests.operation.site import TIMEOUT_S, Site
from tests.support.manual import examples
from tests.support.processes import HOST, require_redis_server, wait_until
from trivet_client import Options
from trivet_deploy.admin.monitoring.families import families
from trivet_deploy.admin.monitoring.monitor import open_monitor
from trivet_deploy.servers.launcher.certificates import make_certificates
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with closing(Site(tmp_path, "old")) as site:
        yield site


def create(site: Site, *options: str) -> None:
    site.create("--no-cluster", "--proxy", "--sync", "--down-after-ms", 2000, *options)
    assert site.call(site.plan.proxies[0].address, "INCR", "count") == 1


def wait_for_proxy(site: Site, state: str) -> None:
    def has_state() -> bool:
        servers = json.loads(site.trivet("status", "--json", "--dir", site.folder, status=None))["servers"]
        return servers[-1]["state"] == state

    wait_until(has_state, TIMEOUT_S, f"the proxy's state is {state!r}")


def restart(site: Site, servers) -> None:
    for server in servers:
        site.trivet("restart", server.name, "--dir", site.folder)


def check_failover(site: Site) -> None:
    proxy = site.plan.proxies[0].address
    wait_for_proxy(site, "ok")
    wait_until(lambda: info_fields(site.call(proxy, "INFO"))["sync_members"] == "2", TIMEOUT_S, "there are two copies")
    site.trivet("kill", "--primary-of", "count", "--dir", site.folder)
    assert site.call(proxy, "INCR", "count") == 2


def change_password(site: Site, new: str, tell_proxy: bool) -> None:
    require_redis_server()
    function, first, second = examples("docs/security.md", "sh", "Change the password")
    sentinels = " ".join(str(each.address) for each in site.plan.sentinels)
    variables = {"NODE": str(site.plan.nodes[0].address), "SENTINELS": sentinels}
    variables |= {"OLD": site.password, "NEW": new, "NAME": "mymaster"}
    site.follow(function + first, {}, **variables)
    site.password = new
    if tell_proxy:
        site.up("--password", new)
    site.follow(function + second, {}, **variables)


async def metrics(site: Site) -> list[tuple[str, str | None, float]]:
    entries, proxies = [site.plan.nodes[0].address], [site.plan.proxies[0].address]
    async with open_monitor(entries, Options(password=site.password), proxies) as monitor:
        samples = [each for family in families(await monitor.sample()) for each in family.samples]
    return [(each.name, each.labels.get("reason"), each.value) for each in samples]


def test_the_documented_commands_change_the_password(site: Site) -> None:
    create(site)
    change_password(site, "a 'new\" $one", tell_proxy=True)
    restart(site, site.plan.sentinels)
    check_failover(site)


@pytest.mark.release
def test_a_forgotten_proxy_shows_in_the_status_and_the_metrics(site: Site) -> None:
    create(site)
    change_password(site, "new", tell_proxy=False)
    for sentinel in site.plan.sentinels:
        site.call(sentinel.address, "CLIENT", "KILL", "USER", "default")
    wait_for_proxy(site, "lost 3 of 3 sentinels (login refused)")
    found = trio.run(metrics, site)
    assert ("trivet_proxy_answering_sentinels", None, 0) in found
    assert found.count(("trivet_proxy_lost_sentinel", "login_refused", 1)) == 3
    site.up("--password", "new")
    check_failover(site)


@pytest.mark.release
def test_a_new_authority(site: Site) -> None:
    create(site, "--tls")
    files, new = site.folder / "tls", site.directory / "tls"
    make_certificates(site.directory, [HOST])
    both = (files / "ca.crt").read_text() + (new / "ca.crt").read_text()
    certificate = {name: (new / name).read_text() for name in ("server.crt", "server.key")}
    for step in ({"ca.crt": both}, certificate, {"ca.crt": (new / "ca.crt").read_text()}):
        for name, text in step.items():
            (files / name).write_text(text)
        for node in site.plan.nodes:
            site.call(node.address, "CONFIG", "SET", "tls-cert-file", str(files / "server.crt"))
        restart(site, (*site.plan.sentinels, *site.plan.proxies))
    check_failover(site)
