"""With the options of setup.py, C computes what Python does, even where the compiler has the defaults of ARM."""

import platform
import runpy
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.support.tools import ROOT

pytestmark = [
    pytest.mark.needs("gcc"),
    pytest.mark.linux("/proc"),
]

PROGRAM = r"""
#include <stdio.h>
volatile double tenth = 0.1;
int main(void) { printf("%g %d", tenth * 10 - 1, (char)200); }
"""


def output_with(options, directory):
    like_arm = ["-O3", "-funsigned-char"]
    if platform.machine() == "x86_64":
        if "fma" not in Path("/proc/cpuinfo").read_text().split():
            pytest.skip("the processor has no fused multiply-add")
        like_arm.append("-mfma")
    subprocess.run(["gcc", *like_arm, *options, "-xc", "-"], input=PROGRAM, text=True, cwd=directory, check=True)
    return subprocess.check_output([directory / "a.out"], text=True)


def test_each_extension_rounds_products_and_has_signed_characters(monkeypatch, tmp_path):
    # The real mypyc would take a minute.
    builders = Mock(build_ext=object)
    builders.mypycify.return_value = [SimpleNamespace(extra_compile_args=[])]
    for name in ("setuptools", "setuptools.command.build_ext", "mypyc.build"):
        monkeypatch.setitem(sys.modules, name, builders)
    monkeypatch.setattr("concurrent.futures.ProcessPoolExecutor", lambda *_: ThreadPoolExecutor())
    monkeypatch.chdir(tmp_path)
    [extension] = runpy.run_path(ROOT / "setup.py")["extensions"]()
    assert output_with([], tmp_path) == "5.55112e-17 200"
    assert output_with(extension.extra_compile_args, tmp_path) == "0 -56"
