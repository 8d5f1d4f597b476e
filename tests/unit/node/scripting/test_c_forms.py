"""The C forms of the libraries of scripts give the same results as their forms in Lua and Python."""

import pytest

from tests.fuzz.lua_libraries import CASES, Forms
from tests.support.tools import give_up
from trivet_node.scripting.bridge_loader import slow_scripts_notice
from trivet_wire.build import IS_COMPILED

pytestmark = pytest.mark.skipif(not IS_COMPILED, reason="only the compiled build has the C forms")


@pytest.mark.parametrize("library", CASES)
def test_both_forms_agree_on_random_input(library):
    if notice := slow_scripts_notice():
        give_up(notice)
    forms = Forms()
    for seed in range(5):
        assert forms.differences(library, seed) == []
