"""The end of a process while the client's threads are working."""

import pytest

from tests.support.processes import run_program

pytestmark = pytest.mark.long

# The context stands for OpenSSL, in which a handshake at the exit only rarely crashes the process.
EXIT_DURING_A_HANDSHAKE = """
    import asyncio, atexit, os, socket, ssl, sys, threading, time
    from trivet_client import Options, open_connection

    has_begun, is_exiting = threading.Event(), threading.Event()

    class Context(ssl.SSLContext):
        def wrap_socket(self, sock, **options):
            has_begun.set()
            is_exiting.wait()
            time.sleep(float(sys.argv[1]))
            os.write(1, b"the handshake has ended")
            raise ssl.SSLError("no handshake")

    async def main(address):
        options = Options(tls=Context(ssl.PROTOCOL_TLS_CLIENT), connect_timeout_s=60)
        connecting = asyncio.ensure_future(open_connection(address, options))
        await asyncio.to_thread(has_begun.wait)
        connecting.cancel()

    listener = socket.create_server(("127.0.0.1", 0))
    atexit.register(is_exiting.set)
    asyncio.run(main(listener.getsockname()))
"""


def test_the_process_lets_a_tls_handshake_end_before_openssl_is_unloaded():
    assert run_program(EXIT_DURING_A_HANDSHAKE, 0.05) == "the handshake has ended"


def test_a_handshake_without_an_end_does_not_keep_the_process():
    assert run_program(EXIT_DURING_A_HANDSHAKE, 3600) == ""
