"""A node with unusual files in its directory, and with unusual limits."""

import resource
import subprocess
import sys

import pytest

from tests.support.processes import start_server, wait_until
from tests.support.servers import info, replicate, running_servers

pytestmark = pytest.mark.long

# It prints by how many MB the address space grows while free memory is released.
_RELEASE = """
import resource
from trivet_node.system.free_memory import FreeMemory

def peak_mb():
    return int(open("/proc/self/status").read().split("VmPeak:")[1].split()[0]) >> 10

before = peak_mb()
resource.setrlimit(resource.RLIMIT_AS, (before + 1024 << 20,) * 2)
memory = FreeMemory()
while memory.release_some():
    pass
print(peak_mb() - before)
"""


def test_python_files_in_the_data_directory_never_run(tmp_path):
    with start_server([sys.executable, "-m", "trivet_node"], tmp_path, "--enable-debug-command", "yes") as node:
        for name in ("typing", "trivet_node", "stringprep"):
            (node.directory / f"{name}.py").write_text("open('imported', 'w')")
        node.call("SET", "k", "v")
        node.call("BGSAVE")
        wait_until((node.directory / "dump.rdb").exists, 30, "it has saved")
        with pytest.raises(ConnectionError):
            node.call("DEBUG", "RESTART")
        wait_until(lambda: node.call("GET", "k") == b"v", 30, "it runs again")
        assert not (node.directory / "imported").exists()


def test_keepalive_may_be_longer_than_the_kernel_allows(tmp_path):
    with running_servers(tmp_path, "trivet", "trivet", options=("--tcp-keepalive", "86400")) as (primary, replica):
        replicate(replica, primary.port)
        assert info(primary)["connected_slaves"] == "1"


def test_a_malformed_name_is_an_error_of_one_request(tmp_path):
    with running_servers(tmp_path, "trivet") as (node,):
        node.call("SET", "k", "v")
        assert str(node.call("MIGRATE", "a..b", node.port, "k", 0, 100)).startswith("IOERR")
        assert str(node.call("CONFIG", "SET", "bind", "a..b")).endswith("Failed to bind to specified addresses.")
        assert node.call("GET", "k") == b"v"


@pytest.mark.skipif(resource.getrlimit(resource.RLIMIT_STACK)[1] != resource.RLIM_INFINITY, reason="a hard limit")
@pytest.mark.linux("/proc")
def test_releasing_memory_ends_if_new_mappings_lie_below_the_heap():
    command = ["sh", "-c", 'ulimit -s unlimited && exec "$@"', "sh", sys.executable, "-c", _RELEASE]
    assert int(subprocess.check_output(command, timeout=60)) < 100
