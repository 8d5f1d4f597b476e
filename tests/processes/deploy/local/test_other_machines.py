"""`trivet up --bind '*'`, and a client on another machine."""

import subprocess
import sys

import pytest

from tests.support.namespaces import ADDRESSES, TRIVET, two_hosts
from tests.support.processes import wait_until

pytestmark = [pytest.mark.long, pytest.mark.needs("unshare", "nsenter", "mount", "ip", "timeout", "redis-server")]

NODE, SENTINEL, PROXY = 7000, 26379, 6379


def test_other_machines_get_in_only_with_the_password_or_an_explicit_setting(tmp_path):
    with two_hosts(tmp_path) as (own, other):
        trivet = ("env", f"XDG_STATE_HOME={tmp_path}/state", *TRIVET)
        up = (*trivet, "up", "--detach", "--bind", "*", "--no-cluster", "--proxy", "--replicas=0", "--sentinels=1")

        def replies(*login):
            cli = ("timeout", 10, "redis-cli", "-h", ADDRESSES["host-a"], *login)
            commands = {NODE: ["FLUSHALL"], PROXY: ["FLUSHALL"], SENTINEL: ["SENTINEL", "FLUSHCONFIG"]}
            return {other.run(*cli, "-p", port, *words, check=False).split()[0] for port, words in commands.items()}

        try:
            refused = subprocess.run([*own.enter, *up], capture_output=True, text=True, check=False, timeout=90)
            assert (refused.returncode, "they need --password" in refused.stderr) == (1, True), refused.stderr
            own.run(*up, "--password", "sesame")
            assert (replies(), replies("--pass", "sesame")) == ({"NOAUTH"}, {"OK"})
            own.run(*trivet, "down")
            own.run(*up, "--password", "", "--set", "protected-mode=no")
            assert replies() == {"OK"}
        finally:
            own.run(*trivet, "down", check=False)


@pytest.mark.release
@pytest.mark.parametrize(("options", "status"), [((), "403"), (("--public-pages",), "200")])
def test_other_machines_get_the_metrics_but_no_page(tmp_path, options, status):
    def get(host, address, path):
        fetch = (
            f"import http.client; web = http.client.HTTPConnection({address!r}, 9121); "
            f"web.request('GET', {path!r}); print(web.getresponse().status)"
        )
        return host.run(sys.executable, "-c", fetch, check=False).strip()

    with two_hosts(tmp_path) as (own, other):
        trivet = ("env", f"XDG_STATE_HOME={tmp_path}/state", *TRIVET)
        own.run(*trivet, "up", "--detach", "--no-cluster", "--replicas=0", "--sentinels=0")
        with subprocess.Popen([*own.enter, *trivet, "metrics", "--listen", "0.0.0.0:9121", *options]) as exporter:
            try:
                wait_until(lambda: get(own, "127.0.0.1", "/") == "200", 60, "the page is served")
                assert [get(other, ADDRESSES["host-a"], path) for path in ("/metrics", "/")] == ["200", status]
            finally:
                exporter.terminate()
                own.run(*trivet, "down", check=False)
