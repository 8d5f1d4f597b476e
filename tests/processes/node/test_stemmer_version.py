"""All nodes stem alike, because they accept only one line of PyStemmer."""

import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from trivet_node.search.words import STEMMER_LINE

pytestmark = pytest.mark.long

ROOT = Path(__file__).parents[3]
PROGRAM = """
from tests.support.node import TestNode
node = TestNode()
for line in ("FT.CREATE docs SCHEMA t TEXT", "FT.CREATE docs SCHEMA t TEXT", "FT._LIST"):
    print(node.run(line))
node.first.run_all("FT.CREATE tags SCHEMA t TAG\\r\\nHSET a t red")
print(node.run("FT.SEARCH tags @t:{red} NOCONTENT"))
"""


def test_the_extra_allows_only_the_line_that_a_node_accepts():
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    major, minor = STEMMER_LINE.split(".")
    assert f"PyStemmer>={STEMMER_LINE},<{major}.{int(minor) + 1}" in extras["search"]


# PyStemmer 3.0.0 calls itself 2.0.1.
@pytest.mark.parametrize("version", ["2.0.1", "3.10.0"])
def test_a_node_with_another_line_makes_no_index_of_text(tmp_path, version):
    (tmp_path / "Stemmer.py").write_text(f"def version():\n    return {version!r}\n")
    environment = os.environ | {"PYTHONPATH": os.pathsep.join([str(tmp_path), str(ROOT)])}
    output = subprocess.check_output([sys.executable, "-c", PROGRAM], env=environment, text=True, timeout=120)
    first, second, indexes, found_by_tag = output.splitlines()
    assert f"PyStemmer must be {STEMMER_LINE}.x on all nodes" in first
    assert version not in first
    assert (second, indexes, found_by_tag) == (first, "[]", "[1, b'a']")
