"""With the C forms, the limit on the memory of scripts does not depend on the speed of the machine."""

import pytest

from tests.support.preludes import build_bridge, command
from tests.support.processes import start_server

pytestmark = pytest.mark.long

STOPPED_CLOCK = """
#include <Python.h>
#include <time.h>
#define clock_gettime(clock, now) (*(now) = (struct timespec){1, 0})
"""


def test_garbage_does_not_count_between_two_steps_of_the_clock(tmp_path):
    """tests/unit/node/scripting/test_memory.py has the same script with the real clock."""
    (tmp_path / "clock.h").write_text(STOPPED_CLOCK)
    with start_server(command(build_bridge(tmp_path, "-include", tmp_path / "clock.h")), tmp_path) as node:
        assert node.call("CONFIG", "SET", "lua-memory-limit", "8mb") == b"OK"
        for garbage in ("{i}", "('x'):rep(1000) .. i"):
            script = f"collectgarbage('stop') local t for i = 1, 5e5 do t = {garbage} end return 1"
            assert node.call("EVAL", script, 0) == 1
        assert "not enough memory" in str(node.call("EVAL", "local t = {} for i = 1, 1e7 do t[i] = {} end", 0))
