"""The checks of a port beside a server that listens on all addresses or on ::1, also with the rules of macOS."""

import socket
import subprocess
import sys

import pytest

from tests.support.without_linux import WITHOUT_LINUX
from trivet_deploy.network import can_listen, free_port
from trivet_deploy.testing.addresses import redirection

# With SO_REUSEADDR, BSD refuses only the very address that another socket has. Nothing connects to the listener.
SCRIPT = """
import errno, socket, sys
from trivet_deploy.network import can_listen, reserve_port
from trivet_deploy.testing.addresses import redirection

host = sys.argv[1]
other = socket.create_server((host, 0), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
port = other.getsockname()[1]

def bind(self, address):
    is_taken = other.fileno() != -1 and self.type == other.type and self.family == other.family
    is_same = (address[0] or "0.0.0.0", address[1]) == (host, port)
    if is_taken and (is_same or not self.getsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR)):
        raise OSError(errno.EADDRINUSE, "Address already in use")

def starts_isolated_python():
    try:
        redirection._check_command(["python", "-I", "flush.py"], None)
    except PermissionError:
        return False
    return True

socket.socket.bind = bind
redirection._socket = socket
redirection._State.ports = {("localhost", port): 1}
for _ in range(2):
    print(can_listen(port), reserve_port(port, has_bus=False), starts_isolated_python())
    other.close()
"""


@pytest.mark.long
@pytest.mark.unix("imitates macOS")
@pytest.mark.parametrize("host", ["0.0.0.0", "::", "::1"])
def test_a_port_is_taken_while_a_server_listens_on_all_addresses(monkeypatch, host):
    for name, value in WITHOUT_LINUX.items():
        monkeypatch.setenv(name, value)
    done = subprocess.run([sys.executable, "-c", SCRIPT, host], capture_output=True, text=True, check=False)
    if "Address family not supported" in done.stderr:
        pytest.skip("needs IPv6")
    assert done.stdout.splitlines() == ["False False False", "True True True"], done.stderr


@pytest.mark.parametrize("host", ["::1", "::"])
def test_a_port_is_taken_while_localhost_leads_to_a_server_by_ipv6(host):
    port = free_port()
    try:
        other = socket.create_server((host, port), family=socket.AF_INET6)
    except OSError:
        pytest.skip("needs IPv6")
    with other:
        assert (can_listen(port), redirection._may_listen("localhost", port)) == (False, True)
    assert (can_listen(port), redirection._may_listen("localhost", port)) == (True, False)
