"""Start a server after some Python code, its prelude, has changed what the server finds."""

import subprocess
import sys
import sysconfig

from tests.support.programs import require
from tests.support.tools import ROOT


def command(prelude, package="trivet_node"):
    return [sys.executable, "-c", f"import runpy, sys\n{prelude}\nrunpy.run_module({package!r}, run_name='__main__')"]


def build_bridge(directory, *options):
    """Compile the C forms of scripts, and return a prelude that gives them to a node, also an interpreted one."""
    require("gcc")
    sources = ROOT.glob("node/trivet_node/scripting/*.c")
    options += ("-shared", "-fPIC", "-I", sysconfig.get_path("include"), "-o", directory / "bridge.so")
    subprocess.run(["gcc", *options, *sources], check=True)
    return f"import trivet_node.scripting as scripting; scripting.__path__.insert(0, {str(directory)!r})"
