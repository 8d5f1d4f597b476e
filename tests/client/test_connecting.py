"""URLs, unix sockets, TLS, credentials, remapped addresses, and users with few rights."""

import logging
import ssl
import tempfile
import traceback
from contextlib import contextmanager
from types import SimpleNamespace
from urllib.parse import quote

import anyio
import pytest

from tests.support.certificates import Certificates
from tests.support.client_checks import kill_clients
from tests.support.moving_slot import MovingSlot
from tests.support.processes import HOST, call, free_port, wait_until
from tests.support.servers import STARTERS, running_servers
from tests.support.tcp_proxy import Break, TcpProxy, unchanged
from trivet_client import Address, AuthenticationError, ClusterUnavailable, Options, ServerError

pytestmark = [pytest.mark.long, pytest.mark.shells("asyncio", "sync", "trio", "uvloop")]

PASSWORD = "s3cr3t/@:?#%+ ü"


@contextmanager
def user(ports, rules):
    for port in ports:
        assert call(port, "ACL", "SETUSER", "app", "on", f">{PASSWORD}", *rules.split()) == b"OK"
    try:
        yield {"username": "app", "password": PASSWORD}
    finally:
        for port in ports:
            call(port, "ACL", "DELUSER", "app")


@pytest.fixture(scope="module", params=sorted(STARTERS))
def secure(request, tmp_path_factory):
    """A cluster of one node, with TLS and a unix socket."""
    directory, port = tmp_path_factory.mktemp("secure"), free_port()
    files = Certificates(directory)
    # The path of a socket must be short.
    with tempfile.TemporaryDirectory() as short:
        options = (
            *files.options(port),
            "--unixsocket",
            f"{short}/s",
            "--cluster-enabled",
            "yes",
            "--tls-cluster",
            "yes",
        )
        with running_servers(directory, request.param, options=options) as (node,):
            node.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
            wait_until(lambda: node.call("GET", "k") is None, 20, "the cluster is up")
            query = f"ssl_ca_certs={files.authority}&ssl_certfile={files.certificate}&ssl_keyfile={files.key}"
            yield SimpleNamespace(node=node, port=port, path=f"{short}/s", url=f"rediss://{HOST}:{port}?{query}")


@pytest.mark.unix("Unix sockets")
async def test_a_unix_socket(shell, secure):
    async with shell.Client.from_url(f"unix://{secure.path}") as client:
        assert secure.path.encode() in await client.execute("CLIENT", "INFO")


@pytest.mark.parametrize("remap", [None, lambda it: ("localhost", it.port)])
@pytest.mark.unix("a server with TLS")
async def test_tls(shell, secure, remap):
    value = bytes(range(256)) * 20_000
    async with shell.ClusterClient.from_url(secure.url, address_remap=remap) as client:
        await client.set("k", value)
        assert await client.getdel("k") == value
        assert client.topology.primaries[0].port == secure.port


@pytest.mark.unix("a server with TLS")
async def test_the_plain_port_of_a_cluster_with_tls(shell, secure):
    async with shell.ClusterClient([secure.node.address]) as client:
        assert await client.get("none") is None


@pytest.mark.unix("a server with TLS")
async def test_an_unknown_certificate_is_refused(shell, steady_clock, secure):
    with pytest.raises(ClusterUnavailable, match="CERTIFICATE_VERIFY_FAILED"):
        async with shell.Client(HOST, secure.port, tls=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), retry_timeout_s=0):
            pass


@pytest.mark.parametrize("protocol", [2, 3])
async def test_a_url_with_an_escaped_password(shell, server, protocol, caplog):
    caplog.set_level(logging.DEBUG, "trivet_client")
    url = f"redis://app:{quote(PASSWORD, safe='')}@{HOST}:{server.port}/3?client_name=me&protocol={protocol}"
    with user([server.port], "+@all"):
        async with shell.Client.from_url(url, decode_responses=True) as client:
            fields = (await client.execute("CLIENT", "INFO")).split()
    assert {"user=app", "db=3", "name=me", f"resp={protocol}"} <= set(fields)
    with pytest.raises(AuthenticationError) as caught:
        async with client:
            pass
    assert "s3cr3t" not in f"{client!r} {client.options} {caplog.text} {traceback.format_exception(caught.value)}"


def test_errors_about_urls_show_no_password(shell):
    urls = ["http://:s3cr3t@h", "redis://:s3cr3t/x@h", "redis://u:s3cr3t", "redis://:1?s3cr3t@h", "redis://h/s3cr3t"]
    urls += ["redis://:s3cr3t@h:70000", "unix://:s3cr3t@", "redis://h?retry_lost=s3cr3t"]
    for make in (shell.Client, shell.ClusterClient, shell.Client.from_url, shell.ClusterClient.from_url):
        for url in urls:
            with pytest.raises(ValueError, match="URL") as caught:
                make(url)
            assert "s3cr3t" not in "".join(traceback.format_exception(caught.value))


def test_arguments_replace_the_options_of_a_url(shell):
    client = shell.Client.from_url("redis://:pw@[::1]?db=2&socket_timeout=1.5&socket_keepalive=True", database=4)
    assert client.options == Options(password="pw", database=4, response_timeout_s=1.5)


@pytest.mark.parametrize("name", ["retry_on_timeout", "retry_on_error", "socket_keepalive", "sentinel_password"])
def test_an_option_without_effect_causes_a_warning(shell, name):
    with pytest.warns(UserWarning, match=f"ignores the option {name}: ") as caught:
        client = shell.Client.from_url(f"redis://localhost?{name}=0")
    assert (len(caught), client.options) == (1, Options())


def test_an_option_that_would_change_replies_is_refused_by_its_name(shell):
    with pytest.raises(ValueError, match="cannot set decode_responses"):
        shell.Client.from_url("redis://localhost?decode_responses=True")


def test_a_url_restricts_tls_as_in_redis_py(shell):
    cipher = "ECDHE-RSA-AES128-GCM-SHA256"
    context = shell.Client.from_url(f"rediss://localhost?ssl_min_version=772&ssl_ciphers={cipher}").options.tls
    assert context.minimum_version.name == "TLSv1_3"
    assert [each["name"] for each in context.get_ciphers() if each["protocol"] == "TLSv1.2"] == [cipher]


async def test_each_connection_asks_for_credentials(shell, server):
    passwords = [PASSWORD]
    with user([server.port], "+@all ~*"):
        async with shell.Client(*server.address, credentials=lambda: ("app", passwords[-1])) as client:
            passwords.append("next")
            server.call("ACL", "SETUSER", "app", "resetpass", ">next")
            kill_clients(server.port, "USER", "app")
            assert await client.incr("n") == 1


async def test_a_failure_of_the_credentials_shows_only_its_class(shell, steady_clock, server):
    with pytest.raises(ClusterUnavailable, match=r"credentials.*KeyError$"):
        async with shell.Client(*server.address, credentials=lambda: {}[PASSWORD], retry_timeout_s=0):
            pass


async def test_topologies_and_redirections_are_remapped(shell, cluster):
    events = []
    url = "redis://" + ",".join(f"{HOST}:{port}" for port in cluster.ports)
    options = {"address_remap": lambda it: f"localhost:{it.port}", "on_event": events.append}
    async with shell.ClusterClient.from_url(url, **options) as client:
        assert {each.host for each in client.topology.addresses} == {"localhost"}
        with MovingSlot(cluster, b"a") as moving:
            moving.begin()
            await client.set("a", 1)
            assert events[-1].address == Address("localhost", moving.target)
            assert [key async for key in client.scan_iter()] == [b"a"]


async def test_a_user_with_few_rights(shell, cluster):
    with user(cluster.ports, "+cluster|slots +get +set +scan +blpop +subscribe +publish ~? &news") as login:
        async with shell.ClusterClient(cluster.startup_nodes, read_from_replicas=True, **login) as client:
            for key in "abc":
                await client.set(key, 1)
                assert await client.get(key) == b"1"
            assert {key async for key in client.scan_iter()} == {b"a", b"b", b"c"}
            with pytest.raises(AuthenticationError, match="NOPERM"):
                await client.get("forbidden")
            async with client.subscribe("news") as messages:
                with pytest.raises(AuthenticationError, match="NOPERM"):
                    await messages.subscribe("forbidden")
                await client.publish("news", 1)
                assert ((await anext(messages)).data, messages.gaps) == (b"1", 0)


async def test_a_user_who_may_not_ask_for_the_topology_is_told_so(shell, cluster):
    with user(cluster.ports, "+get ~*") as login, pytest.raises(AuthenticationError, match=r"NOPERM.*cluster"):
        async with shell.ClusterClient(cluster.startup_nodes, **login):
            pass


@pytest.mark.parametrize("protocol", [2, 3])
async def test_a_server_without_a_password_accepts_any(shell, server, protocol):
    async with shell.Client(*server.address, password="needless", protocol=protocol) as client:
        assert await client.incr("n") == 1


@pytest.mark.parametrize("resets", [True, False], ids=["reset", "silence"])
async def test_no_write_is_lost_on_an_idle_connection_that_a_gateway_has_forgotten(shell, server, resets):
    def filters(_host):
        def forward(data):
            if forward in forgotten and resets:
                raise Break
            if b"INCR" in data or b"BLPOP" in data:
                used.add(forward)
            return b"" if forward in forgotten else data

        return forward, unchanged

    # A connection without a call is not idle: a heartbeat has opened it, and its handshake may be under way.
    used, forgotten = set(), set()
    with TcpProxy(server.port, filters) as gateway:
        url = f"redis://{server.address[0]}:{gateway.port}?socket_connect_timeout=60&health_check_interval="
        async with shell.Client.from_url(f"{url}0.05") as client:
            for count in (1, 2):
                assert await client.incr("n") == count
                assert await client.blpop("list", 0.01) is None
                forgotten |= used
                await anyio.sleep(0.07)
        async with shell.Client.from_url(f"{url}600") as client:
            assert [await client.incr("n"), await client.incr("n"), len(used - forgotten)] == [3, 4, 1]


async def test_a_heartbeat_without_a_reply_does_not_keep_a_forgotten_connection_in_use(shell, server):
    """A blocked call causes heartbeats. The blocking client reads the last reply only at its next call."""

    def filters(_host):
        def forward(data):
            if b"PING" in data and not forgotten:
                forgotten.append(forward)
                server.call("RPUSH", "list", "job")
            return b"" if forward in forgotten else data

        return forward, unchanged

    forgotten = []
    with TcpProxy(server.port, filters) as gateway:
        url = f"redis://{server.address[0]}:{gateway.port}?socket_connect_timeout=60&health_check_interval=0.05"
        async with shell.Client.from_url(url) as client:
            assert await client.blpop("list", 60) == (b"list", b"job")
            await anyio.sleep(0.07)
            assert await client.incr("n") == 1


async def test_a_call_that_awaits_its_reply_keeps_its_connection_beyond_the_health_check_interval(shell, server):
    async def count():
        counts.append(await client.incr("n"))

    counts = []
    async with shell.Client(*server.address, health_check_interval_s=0.05) as client:
        await count()
        server.call("CLIENT", "PAUSE", 500, "WRITE")
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(count)
            await anyio.sleep(0.2)
            tasks.start_soon(count)
    assert sorted(counts) == [1, 2, 3]


async def test_a_client_for_one_server_says_that_it_has_met_a_cluster(shell, cluster):
    async with shell.Client(*cluster.startup_nodes[0]) as client:
        with pytest.raises(ServerError, match=r"^MOVED \d+ .*has not run.*use ClusterClient"):
            for key in "abc":
                await client.incr(key)
