"""Hosts that are network and mount namespaces, with the system's resolver and a name server of their own.

Nothing connects them to the network of this machine. Each maps its own name to 127.0.1.1, as Debian does.
"""

import contextlib
import json
import shlex
import subprocess
import sys

import pytest

TRIVET = (sys.executable, "-c", "from trivet_deploy.cli import main; main()")
ADDRESSES = {"host-a": "192.0.2.1", "host-b": "192.0.2.2"}
_NAME_SERVER = """
import json, pathlib, socket, struct, sys
sock = socket.socket(type=socket.SOCK_DGRAM)
sock.bind(("192.0.2.1", 53))
print(flush=True)
while True:
    query, client = sock.recvfrom(512)
    zone = json.loads(pathlib.Path(sys.argv[1]).read_text())
    name, end = query[13 : 13 + query[12]].decode(), query.index(0, 12) + 5
    code = 2 if zone == "failing" else 0 if name in zone else 3
    record = b""
    if code == 0 and query[end - 3] == 1:
        record = struct.pack(">HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(zone[name])
    if zone != "silent":
        header = query[:2] + struct.pack(">5H", 0x8180 | code, 1, bool(record), 0, 0)
        sock.sendto(header + query[12:end] + record, client)
"""


class Host:
    def __init__(self, name, directory, stack, unshare):
        self.directory, self._stack, self.enter = directory / name, stack, []
        self.directory.mkdir()
        files = {
            "hosts": f"127.0.0.1 localhost\n127.0.1.1 {name}\n",
            "resolv.conf": "nameserver 192.0.2.1\nsearch .\n",
            # A source after `dns` turns its failure into "no such name", as `myhostname` does on RHEL.
            "nsswitch.conf": "hosts: files dns files\n",
        }
        script = "ip link set lo up; "
        for file, text in files.items():
            (self.directory / file).write_text(text)
            script += f"mount --bind {shlex.quote(str(self.directory / file))} /etc/{file}; "
        self.pid = self.start_and_wait(*unshare, "--net", "--mount", "sh", "-ec", f"{script} echo; exec cat").pid
        self.enter = ["nsenter", f"--target={self.pid}", "--user", "--preserve-credentials", "--net", "--mount"]
        self.enter.append(f"--wd={self.directory}")

    def start(self, *command, **options):
        process = subprocess.Popen([*self.enter, *map(str, command)], stdin=subprocess.PIPE, text=True, **options)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def start_and_wait(self, *command):
        """Start a program that prints a line when it is ready."""
        process = self.start(*command, stdout=subprocess.PIPE)
        assert process.stdout.readline()
        return process

    def run(self, *command, check=True):
        words = [*self.enter, *map(str, command)]
        done = subprocess.run(words, capture_output=True, text=True, timeout=90, check=False)
        assert not (check and done.returncode), done.stdout + done.stderr
        return done.stdout.strip()

    def call(self, port, *request):
        """Return the reply of a server of this host as text, which is empty if there is none."""
        return self.run("timeout", 10, "redis-cli", "-p", port, *request, check=False)


def set_zone(directory, zone):
    """Let the name server know a dict of addresses, or be "failing" or "silent"."""
    (directory / "new-zone").write_text(json.dumps(zone))
    (directory / "new-zone").replace(directory / "zone")


@contextlib.contextmanager
def two_hosts(directory):
    unshare = ["unshare", "--map-root-user"]
    if subprocess.run([*unshare, "--net", "--mount", "true"], capture_output=True, check=False).returncode:
        pytest.skip("it needs the right to create namespaces")
    with contextlib.ExitStack() as stack:
        a = Host("host-a", directory, stack, unshare)
        b = Host("host-b", directory, stack, [*a.enter, "unshare"])
        a.run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", b.pid)
        for host, address in zip((a, b), ADDRESSES.values(), strict=True):
            host.run("sh", "-ec", f"ip address add {address}/24 dev eth0; ip link set eth0 up")
        set_zone(directory, ADDRESSES)
        a.start_and_wait(sys.executable, "-c", _NAME_SERVER, directory / "zone")
        yield a, b
