"""The C forms of the libraries of scripts give the same results as their forms in Lua and Python."""

import pytest

from tests.fuzz.lua_libraries import CASES, Forms
from trivet_wire.build import IS_COMPILED

pytestmark = pytest.mark.skipif(not IS_COMPILED, reason="only the compiled build has the C forms")


@pytest.mark.parametrize("library", CASES)
def test_both_forms_agree_on_random_input(library):
    forms = Forms()
    for seed in range(5):
        assert forms.differences(library, seed) == []
