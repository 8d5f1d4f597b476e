"""What search loads into a process."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.long


def test_libraries_are_loaded_only_when_needed_and_numpy_starts_no_threads() -> None:
    program = """
import os, sys, psutil
from trivet_node.search.definitions import parse_create
def show():
    print(*sorted({"numpy", "pyroaring", "Stemmer"} & set(sys.modules)), psutil.Process().num_threads())
before = dict(os.environ)
text = parse_create(b"FT.CREATE i SCHEMA t TEXT".split())
vector = parse_create(b"FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2".split())
show()
from trivet_node.search.index import Index
for definition in text, vector:
    Index(definition)
    show()
assert os.environ == before
"""
    output = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout
    assert output.splitlines() == ["1", "Stemmer pyroaring 1", "Stemmer numpy pyroaring 1"]
