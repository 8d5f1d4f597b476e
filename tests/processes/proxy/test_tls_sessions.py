"""Links to a node resume a TLS session, also with client certificates, and get a new one when the node refuses it."""

import contextlib

import pytest
import trio

from tests.support.certificates import Certificates
from tests.support.processes import HOST, free_port, start_trivet_node
from trivet_wire.host.tls import TlsSettings, client_context
from trivet_wire.host.tls_sessions import ResumingContext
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
    context = client_context(settings, ResumingContext)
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
