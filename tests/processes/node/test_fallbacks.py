"""If a module in C or a private name of trio is unusable, a server works without it, and says so."""

import subprocess
import sys
from importlib.util import find_spec

import pytest
from lupa.lua51 import LuaRuntime

from tests.support.preludes import build_bridge, command
from tests.support.processes import ServerProcess, free_port, start_server, start_trivet_node
from trivet_wire.build import IS_COMPILED
from trivet_wire.process import linux

pytestmark = [pytest.mark.long, pytest.mark.skipif(linux.IS_PORTABLE, reason="it needs epoll")]

LIBRARY = "#!lua name=shop\nredis.register_function('price', function() return cjson.encode({3}) end)"
WITHOUT_LOADLIB = """
import lupa.lua51
def runtime(real=lupa.lua51.LuaRuntime, **options):
    made = real(**options)
    made.execute(b"function package.loadlib() return nil, 'dynamic libraries not enabled', 'absent' end")
    return made
lupa.lua51.LuaRuntime = runtime
"""
BROKEN = {
    "checksums": "sys.modules['crcmod._crcfunext'] = None",
    "scheduler": "import trio; sys.modules['trio._core._run'] = type(sys)('renamed')",
    "sockets": """
class Broken:
    def find_spec(name, *_):
        if name.endswith('.quick_io'):
            raise ImportError('undefined symbol')
sys.meta_path.insert(0, Broken)
""",
}


def has_loadlib():
    return LuaRuntime().eval("select(3, package.loadlib('/no/such/file', 'f'))") != "absent"


def fallbacks(server, request=("INFO", "server")):
    """Return the names in INFO, which must be those in the log."""
    value = server.call(*request).decode().partition("trivet_fallbacks:")[2].split()[0]
    logged = [line.partition(":")[0] for line in server.log().split("# Fallback ")[1:]]
    assert value == (",".join(sorted(logged)) or "none")
    return logged


@pytest.fixture(scope="module")
def with_bridge(tmp_path_factory):
    return build_bridge(tmp_path_factory.mktemp("bridge"))


@pytest.mark.release(but_first=1)
@pytest.mark.parametrize("prelude", ["", WITHOUT_LOADLIB], ids=["installed", "without loadlib"])
def test_scripts_run_with_each_lupa(tmp_path, with_bridge, prelude):
    """tests/machines repeats this with a lupa that is built from source."""
    with start_server(command(prelude + with_bridge), tmp_path) as node:
        assert node.call("EVAL", "return redis.call('ECHO', cjson.encode({1}))", 0) == b"[1]"
        is_slow = bool(prelude) or not has_loadlib()
        assert ("lua" in fallbacks(node)) == ("dynamic libraries not enabled" in node.log()) == is_slow
        assert node.call("FUNCTION", "LOAD", LIBRARY) == b"shop"
        assert node.call("SAVE") == b"OK"
        node.kill()
        node.start()
        assert node.call("FCALL", "price", 0) == b"[3]"


def test_a_usual_node_has_no_fallback(tmp_path):
    lacks = {"lua": IS_COMPILED and not has_loadlib(), "checksums": find_spec("crcmod._crcfunext") is None}
    with start_trivet_node(tmp_path) as node:
        assert fallbacks(node) == [name for name in lacks if lacks[name]]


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


def test_a_proxy_names_its_fallback(tmp_path):
    port = free_port()
    options = ["--port", str(port), "--sentinels", f"127.0.0.1:{free_port()}", "--hold-timeout", "1"]
    with ServerProcess([*command(BROKEN["sockets"], "trivet_proxy"), *options], port, tmp_path) as proxy:
        proxy.start()
        assert fallbacks(proxy, ("PROXY", "INFO")) == ["sockets"]
