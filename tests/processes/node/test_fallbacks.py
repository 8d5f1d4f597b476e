"""If the extension of crcmod or a private name of trio is unusable, a server works without it, and says so."""

import subprocess
import sys
from importlib.util import find_spec

import pytest

from tests.support.preludes import command
from tests.support.processes import start_server, start_trivet_node
from trivet_wire.process import linux

pytestmark = [pytest.mark.long, pytest.mark.skipif(linux.IS_PORTABLE, reason="it needs epoll")]

BROKEN = {
    "checksums": "sys.modules['crcmod._crcfunext'] = None",
    "scheduler": "import trio; sys.modules['trio._core._run'] = type(sys)('renamed')",
}


def fallbacks(server):
    """Return the names in INFO, which must be those in the log."""
    value = server.call("INFO", "server").decode().partition("trivet_fallbacks:")[2].split()[0]
    logged = [line.partition(":")[0] for line in server.log().split("# Fallback ")[1:]]
    assert value == (",".join(sorted(logged)) or "none")
    return logged


def test_a_usual_node_has_no_fallback(tmp_path):
    with start_trivet_node(tmp_path) as node:
        assert fallbacks(node) == ([] if find_spec("crcmod._crcfunext") else ["checksums"])


@pytest.mark.parametrize("name", BROKEN)
def test_a_node_names_its_fallback(tmp_path, name):
    with start_server(command(BROKEN[name]), tmp_path) as node:
        assert name in fallbacks(node)


def test_an_embedded_node_names_its_fallback(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(f"import sys; {BROKEN['checksums']}")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=":")
    script = """
import redis, trivet_deploy
store = trivet_deploy.embedded()
print(redis.from_url(store.url).info()["trivet_fallbacks"], store.log().count("# Fallback checksums: "))
"""
    assert subprocess.check_output([sys.executable, "-c", script]) == b"checksums 1\n"
