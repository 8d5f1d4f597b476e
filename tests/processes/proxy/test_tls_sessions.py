"""Links to a node resume a TLS session, also with client certificates, and get a new one when the node refuses it."""

import contextlib
import socket
import ssl

import pytest
import trio

from tests.support.certificates import Certificates
from tests.support.processes import HOST, free_port, start_trivet_node
from trivet_wire.host.tls import TlsSettings, accept_with, server_context
from trivet_wire.host.tls_sessions import resuming_context
from trivet_wire.process.host import SystemHost

pytestmark = pytest.mark.long


async def is_resumed(port, context):
    """Raises OSError if the node does not answer PING."""
    with await SystemHost().connect(HOST, port, context) as sock:
        sock.send(b"PING\r\n")
        while True:
            await trio.lowlevel.wait_readable(sock)
            with contextlib.suppress(BlockingIOError):
                if sock.recv(100) != b"+PONG\r\n":
                    raise ConnectionError
                return sock.session_reused


@pytest.mark.parametrize("protocol", ["TLSv1.2", "TLSv1.3"])
def test_sessions_last_until_the_node_reads_its_certificates_again(tmp_path, protocol):
    files, ports = Certificates(tmp_path / "tls"), [free_port(), free_port()]
    settings = TlsSettings(
        str(files.certificate), str(files.key), ca_cert_file=str(files.authority), protocols=protocol
    )
    context = resuming_context(settings)
    with (
        start_trivet_node(tmp_path, *files.options(ports[0])) as node,
        start_trivet_node(tmp_path, *files.options(ports[1])),
    ):
        assert [trio.run(is_resumed, port, context) for port in ports * 3] == [False] * 2 + [True] * 4
        node.call("CONFIG", "SET", "tls-cert-file", str(files.certificate))
        assert [trio.run(is_resumed, ports[0], context) for _ in range(2)] == [False, True]

        # A session does not outlast the authority that has signed its client's certificate.
        node.call("CONFIG", "SET", "tls-ca-cert-file", str(Certificates(tmp_path / "other").authority))
        with pytest.raises(OSError):
            trio.run(is_resumed, ports[0], context)


def handshake_rounds(client, server):
    """Return how often the client waits for the server. A curve that the server lacks costs a second round."""
    near, far = socket.socketpair()
    near.setblocking(False)
    far.setblocking(False)
    link = client.wrap_socket(near, server_hostname=HOST, do_handshake_on_connect=False)
    with link, accept_with(far, server) as accepted:
        for rounds in range(3):
            with contextlib.suppress(ssl.SSLWantReadError):
                link.do_handshake()
                return rounds
            with contextlib.suppress(ssl.SSLError):
                accepted.do_handshake()
    raise AssertionError("the handshake does not end")


@pytest.mark.skipif(ssl.OPENSSL_VERSION_INFO >= (3, 5), reason="this OpenSSL keeps its own choice")
def test_links_offer_the_fast_curve_until_a_server_refuses_it(tmp_path):
    files = Certificates(tmp_path)
    settings = TlsSettings(str(files.certificate), str(files.key), ca_cert_file=str(files.authority))
    client, server = resuming_context(settings), server_context(settings)
    server.set_ecdh_curve("prime256v1")
    assert handshake_rounds(client, server) == 1
    server.set_ecdh_curve("secp384r1")
    with pytest.raises(ssl.SSLError):
        handshake_rounds(client, server)
    assert handshake_rounds(client, server) in (1, 2)
