"""docs/security.md: after a new password or a new authority, the proxy of `trivet up` still follows a failover."""

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import trio

from tests.operation.site import TIMEOUT_S, Site
from tests.support.manual import examples
from tests.support.processes import HOST, wait_until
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


def change_password(site: Site, new: str) -> None:
    [commands] = examples("docs/security.md", "sh", "Change the password")
    site.follow(commands, {}, NEW=new, NODE=str(site.plan.proxies[0].address))
    site.password = new


async def metrics(site: Site) -> list[tuple[str, str | None, float]]:
    entries, proxies = [site.plan.nodes[0].address], [site.plan.proxies[0].address]
    async with open_monitor(entries, Options(password=site.password), proxies) as monitor:
        samples = [each for family in families(await monitor.sample()) for each in family.samples]
    return [(each.name, each.labels.get("reason"), each.value) for each in samples]


def test_the_documented_commands_change_the_password(site: Site) -> None:
    create(site)
    change_password(site, "a 'new\" $one")
    restart(site, site.plan.sentinels)
    check_failover(site)


@pytest.mark.release
def test_a_proxy_that_cannot_log_in_shows_in_the_status_and_the_metrics(site: Site) -> None:
    create(site)
    change_password(site, "new")
    for sentinel in site.plan.sentinels:
        site.call(sentinel.address, "SENTINEL", "CONFIG", "SET", "sentinel-pass", "new", "server-secret", "")
    for sentinel in site.plan.sentinels:
        site.call(sentinel.address, "CLIENT", "KILL", "USER", "default")
    wait_for_proxy(site, "lost 3 of 3 sentinels (login refused)")
    found = trio.run(metrics, site)
    assert ("trivet_proxy_answering_sentinels", None, 0) in found
    assert found.count(("trivet_proxy_lost_sentinel", "login_refused", 1)) == 3
    restart(site, site.plan.proxies)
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
