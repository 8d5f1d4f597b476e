"""long.lua gives the results of a C library whose `long` has 64 bits."""

import itertools
import pkgutil

import pytest
from lupa.lua51 import LuaRuntime

pytestmark = pytest.mark.unix("a C library to compare with")


@pytest.fixture
def lua():
    runtime = LuaRuntime()
    source = pkgutil.get_data("trivet_node.scripting", "long.lua").decode()
    runtime.globals().long_format, runtime.globals().long_tonumber = runtime.execute(source)
    return runtime.globals()


def test_format(lua):
    values = [0, -0.5, 7, 2**31, 2**32 + 0.5, "1700000000123", 2.0**63 - 1024, -1, -(2**31) - 1.5, -(2.0**63)]
    for parts in itertools.product(["", "-", "+", " ", "#", "0", "-0", "+#0"], ["", "25"], ["", ".", ".23"], "diuoxX"):
        layout = f"%s 100%% %{''.join(parts)} %.1f"
        for value in values:
            # What C makes of a negative number here depends on the processor.
            if parts[-1] in "di" or float(value) > -1:
                assert lua.long_format(layout, "%d", value, 2**40) == lua.string.format(layout, "%d", value, 2**40)
    assert lua.long_format("%x %u %d", -2, -1, float("nan")) == f"{2**64 - 2:x} {2**64 - 1} {-(2**63)}"


def test_tonumber(lua):
    texts = ["", "0", "-0", "-1", " +0xFFffFFffFF ", "1" * 40, "f" * 16, "f" * 17, "-123456789012", "zz", "1.5", 101]
    for text, base in itertools.product(texts, [None, 2, 8, 10, 16, "16", 36]):
        assert lua.long_tonumber(text, base) == lua.tonumber(text, base), (text, base)
