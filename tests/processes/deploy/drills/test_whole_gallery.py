"""The verdicts on examples/gallery depend neither on the seed nor on an idle machine."""

import os
import subprocess
import sys

import pytest

from tests.support.gallery import PAIRS, check_pair

pytestmark = [pytest.mark.release, pytest.mark.alone]


@pytest.fixture
def busy_processor():
    # The loop also ends if pytest is killed.
    with subprocess.Popen([sys.executable, "-c", f"import os\nwhile os.getppid() == {os.getpid()}: pass"]) as loop:
        yield
        loop.kill()


# Rows 1, 4, 7 and 10 of the gallery: one for each client library, each with another seed.
@pytest.mark.nightly(but_every=len(PAIRS) + 3)
@pytest.mark.usefixtures("busy_processor")
@pytest.mark.parametrize("name", PAIRS)
@pytest.mark.parametrize("seed", range(1, 6), ids="seed{}".format)
def test_the_broken_application_fails_and_its_twin_passes(name, seed, tmp_path):
    check_pair(PAIRS[name], seed, tmp_path)
