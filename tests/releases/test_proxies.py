"""Proxies and nodes of 0.5, the first release with a proxy, work with those of today."""

import contextlib

import pytest

from tests.releases.servers import TIMEOUT_S, running, server_of
from tests.releases.versions import CHECKOUT, install
from tests.support.processes import HOST, wait_until
from tests.support.proxies import start_proxy, start_sentinel_of

pytestmark = pytest.mark.long


@pytest.mark.release(but_first=1)
@pytest.mark.parametrize("old", ["proxy", "nodes", pytest.param("replica", marks=pytest.mark.release)])
def test_a_failover_behind_a_proxy_with_old_parts(tmp_path, old):
    def version(*parts):
        return install("0.5") if old in parts else CHECKOUT

    primary = server_of(version("nodes"), "node", tmp_path, "repl-diskless-sync-delay 0")
    replica = server_of(version("nodes", "replica"), "node", tmp_path, f"replicaof {HOST} {primary.port}")
    with contextlib.ExitStack() as stack:
        stack.enter_context(running(primary, replica))
        timeout = "sentinel down-after-milliseconds mymaster 2000"
        sentinel = stack.enter_context(start_sentinel_of(tmp_path, primary.port, timeout))
        proxy = stack.enter_context(start_proxy(tmp_path, [sentinel.port], python=version("proxy").python))
        writer, worker, watcher, subscriber = (stack.enter_context(proxy.connect()) for _ in range(4))
        wait_until(lambda: writer.send("WAIT 1 100") == [1] and "+slave" in sentinel.log(), TIMEOUT_S, "it replicates")
        subscriber.send("SUBSCRIBE news")
        watcher.send("WATCH k")
        worker.send("PING")
        worker.write("BLPOP jobs 0")
        assert writer.send("INCR n;PUBLISH news 1;WAIT 1 0") == [1, 1, 1]
        assert next(subscriber.replies)[-1] == b"1"

        primary.kill()
        assert writer.send("INCR n;RPUSH jobs a") == [2, 1]
        assert next(worker.replies) == [b"jobs", b"a"]
        outcome = watcher.send("MULTI;INCR k;EXEC")[-1]
        if old == "proxy":
            assert outcome is None
        else:
            assert (str(outcome).split()[0], list(subscriber.replies)) == ("EXECABORT", [])
