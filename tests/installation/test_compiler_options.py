"""With the options of setup.py, C computes what Python does, even where the compiler has the defaults of ARM."""

import platform
import runpy
import subprocess
import sys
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
    def extension(name, sources, extra_compile_args=(), **_):
        return SimpleNamespace(name=name, sources=sources, extra_compile_args=extra_compile_args)

    # The real mypyc would take a minute.
    builders = Mock(Extension=extension, build_ext=object)
    builders.mypycify.return_value = [extension("trivet_values__mypyc", [__file__])]
    for name in ("setuptools", "setuptools.command.build_ext", "mypyc.build"):
        monkeypatch.setitem(sys.modules, name, builders)
    monkeypatch.chdir(ROOT)
    extensions = runpy.run_path("setup.py")["extensions"](False)
    assert output_with([], tmp_path) == "5.55112e-17 200"
    assert {output_with(each.extra_compile_args, tmp_path) for each in extensions} == {"0 -56"}
