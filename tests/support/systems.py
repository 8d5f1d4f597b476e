"""A plugin of pytest: which tests run on macOS and on Windows.

The markers `linux` and `unix` skip a test elsewhere, and name what it needs. On Windows, a test is also skipped if it
asks for a part of Trivet that says that it needs Unix. tests/windows/ checks that the defaults ask for none.
"""

import sys
from pathlib import Path
from typing import Final

import pytest

from trivet_deploy.errors import NeedsUnix
from trivet_wire.process.linux import IS_PORTABLE

IS_WINDOWS: Final = sys.platform == "win32"
_KIT: Final = "processes/deploy/testing/test_{}.py"
# On Windows, pytest collects only these parts of tests/. Other systems omit the first.
ON_WINDOWS: Final = (
    "windows/test_laptop.py",
    "unit/client",
    "unit/node/scripting",
    "client",
    *map(_KIT.format, ("embedded", "embedded_memory", "embedded_owner", "local_servers", "proxy_kit", "clock_jumps")),
    *map(_KIT.format, ("faults", "combined_faults", "partitions", "chaos_in_real_time")),
    "processes/deploy/pytest_plugin/test_pytest_plugin.py",
    "processes/deploy/pytest_plugin/test_fixed_addresses.py",
)
_TESTS: Final = Path(__file__).parents[1]
# They import the formatter, and servers that fork.
_NOT_ON_WINDOWS: Final = (_TESTS / "client/test_generate.py", _TESTS / "client/test_hosts.py")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "linux(what): the test needs this, which only Linux has")
    config.addinivalue_line("markers", "unix(what): the test needs this, which Windows lacks")


def pytest_ignore_collect(collection_path: Path) -> bool | None:
    if not IS_WINDOWS:
        return True if collection_path == _TESTS / ON_WINDOWS[0] else None
    parts = [_TESTS / each for each in ON_WINDOWS]
    is_wanted = any(part.is_relative_to(collection_path) or collection_path.is_relative_to(part) for part in parts)
    return None if is_wanted and collection_path not in _NOT_ON_WINDOWS else True


def pytest_itemcollected(item: pytest.Item) -> None:
    for name, is_missing, systems in (("linux", IS_PORTABLE, "Linux"), ("unix", IS_WINDOWS, "Linux or macOS")):
        if marker := item.get_closest_marker(name):
            (what,) = marker.args
            item.add_marker(pytest.mark.skipif(is_missing, reason=f"needs {systems}, for {what}"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup():
    try:
        return (yield)
    except NeedsUnix as error:
        if not IS_WINDOWS:
            raise
        pytest.skip(str(error).partition(". ")[0])


pytest_runtest_call = pytest_runtest_setup
