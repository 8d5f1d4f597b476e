"""The examples of the client's pages run as they are written, in their order."""

import subprocess
import sys

import pytest

from tests.support.manual import examples

pytestmark = pytest.mark.long


def run(blocks, cluster):
    program = "\n".join(blocks).replace(":7000", f":{cluster.ports[0]}")
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=120, check=False)
    assert (result.returncode, result.stderr) == (0, "")


def test_the_client(own_cluster):
    run(examples("docs/client.md", "python"), own_cluster)


def test_the_recipes(own_cluster):
    run(examples("docs/recipes.md", "python"), own_cluster)
