"""A node, a sentinel and a proxy load renewed certificates by themselves, for their ports and for their links."""

import pytest
import redis

from tests.support.certificates import Certificates
from tests.support.processes import HOST, free_port, start_trivet_node, wait_until
from tests.support.proxies import start_proxy, start_sentinel_of
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long


def client(files, port):
    paths = {"ssl_ca_certs": files.authority, "ssl_certfile": files.certificate, "ssl_keyfile": files.key}
    return redis.Redis(HOST, port, ssl=True, socket_timeout=30, **paths)


def test_all_servers_follow_a_new_authority(tmp_path):
    files, ports = Certificates(tmp_path / "tls"), [free_port() for _ in range(3)]
    options = [[*files.options(port), "--tls-replication", "yes", "--tls-auto-reload-interval", "1"] for port in ports]
    lines = [f"{name[2:]} '{value}'" for name, value in zip(options[1][::2], options[1][1::2], strict=True)]
    with (
        start_trivet_node(tmp_path, *options[0]) as node,
        start_sentinel_of(tmp_path, ports[0], *lines) as sentinel,
        start_proxy(tmp_path, [ports[1]], *options[2]) as proxy,
        client(files, ports[2]) as earlier,
    ):

        def serials():
            infos = [info_fields(node.call("INFO")), info_fields(sentinel.call("INFO", "tls")), proxy.info()]
            return {info["tls_server_cert_serial"] for info in infos}

        assert earlier.incr("count") == 1
        [old] = serials()
        Certificates(tmp_path / "tls")
        wait_until(lambda: old not in serials(), 30, "all servers have the new certificate")
        assert earlier.incr("count") == 2
        for port in ports:
            with client(files, port) as later:
                assert later.ping()

        wait_until(lambda: node.call("CLIENT", "KILL", "TYPE", "pubsub"), 30, "the sentinel has lost a link")
        wait_until(lambda: b"-pubsub" in node.call("CLIENT", "LIST"), 30, "the sentinel has connected again")
        with client(files, ports[2]) as later:
            assert later.incr("count") == 3
