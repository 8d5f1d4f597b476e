"""A node starts with the redis.conf from Debian, and has the same settings as redis-server."""

import os
import re
import sys
from pathlib import Path
from typing import Final

import pytest

from tests.support.processes import ServerProcess, free_port, require_redis_server
from tests.support.servers import OWN_SETTINGS
from tests.support.tools import UNPACKED, which
from trivet_node.config.settings import SETTINGS

pytestmark = pytest.mark.long

_SHIPPED: Final = Path("/etc/redis/redis.conf")
# A line that may contain an option, active or not: its first word has a dash.
_OPTION: Final = re.compile(r"^#? ?([a-z]+(?:-[a-z]+)+)(?: \S.*)?$", re.MULTILINE)
# Other first words of lines.
_VALUES_NAMED: Final = {
    *("allkeys-lfu", "allkeys-lru", "allkeys-random", "client-only"),
    *("volatile-lfu", "volatile-lru", "volatile-random", "volatile-ttl"),
}
# Settings that the tests have to change.
_PLACES: Final = {"port", "dir", "pidfile"}


@pytest.fixture(autouse=True)
def _require_file() -> None:
    require_redis_server()
    if not os.access(_SHIPPED, os.R_OK):
        pytest.skip(f"{_SHIPPED} is not there, or not for this user")
    if Path(which("redis-server")).is_relative_to(UNPACKED):
        pytest.skip(f"{_SHIPPED} belongs to another version of Redis")


def test_a_node_starts_with_it_and_has_the_settings_of_redis(tmp_path: Path) -> None:
    ours, log = _settings([sys.executable, "-m", "trivet_node"], tmp_path / "ours")
    real, _ = _settings(["redis-server"], tmp_path / "real")
    # The file leaves this setting at its default.
    assert (ours.pop("propagation-error-behavior"), real.pop("propagation-error-behavior")) == ("resync", "ignore")
    assert {name: value for name, value in ours.items() if name not in OWN_SETTINGS} == real
    told = [line for line in log.splitlines() if "without effect here" in line]
    assert len(told) == 1
    assert "jemalloc-bg-thread (memory is Python's, not jemalloc's)" in told[0]
    assert "appendonly" not in told[0]


def test_every_option_that_it_names_is_known_also_in_comments() -> None:
    named = {match[1] for match in re.finditer(_OPTION, _SHIPPED.read_text())}
    assert len(named) > 140
    assert named - set(SETTINGS) == {"rename-command"} | _VALUES_NAMED


def _settings(program: list[str], place: Path) -> tuple[dict[str, str], str]:
    """Start a server with the file, without its background mode and with other directories.

    Return all its settings, and its log.
    """
    port = free_port()
    own = ["--daemonize", "no", "--logfile", "", "--dir", str(place), "--pidfile", str(place / "pid"), "--save", ""]
    with ServerProcess([*program, str(_SHIPPED), *own, "--port", str(port)], port, place) as server:
        server.start()
        words = [word.decode() for word in server.call("CONFIG", "GET", "*")]
        found = dict(zip(words[::2], words[1::2], strict=True))
        return {name: value for name, value in found.items() if name not in _PLACES}, server.log()
