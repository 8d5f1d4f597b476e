"""The forms in which the tests of the test kit run: see the fixture `form` in tests/processes/deploy/conftest.py."""

import pytest

IN_PROCESS = ("embedded", "simulated")
FORMS = (*IN_PROCESS, pytest.param("trivet", marks=pytest.mark.long))
# `make test` runs such a test on processes, too.
always_on_processes = pytest.mark.parametrize("form", [*IN_PROCESS, "trivet"])
# For a test that starts several servers of its own, if another test shows the same fault on processes.
only_in_process = pytest.mark.parametrize("form", IN_PROCESS)
