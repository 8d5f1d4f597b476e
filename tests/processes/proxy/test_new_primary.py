"""What a new primary does for the clients of the proxy, on real processes."""

import pytest

from tests.support.proxies import start_proxy
from trivet_deploy import LocalSentinels

pytestmark = pytest.mark.long


def test_a_script_outlasts_the_proxy_and_the_primary(tmp_path):
    with LocalSentinels(sync=True) as servers:
        ports = [port for _, port in servers.sentinels]
        with start_proxy(tmp_path, ports) as proxy, proxy.client() as client:
            sha = client.script_load("return redis.call('INCR', 'n')")
        with start_proxy(tmp_path, ports) as proxy, proxy.client() as client, servers.primary_killed():
            assert client.evalsha(sha, 0) == 1
