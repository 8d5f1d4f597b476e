"""Start a server after some Python code, its prelude, has changed what the server finds."""

import sys


def command(prelude, package="trivet_node"):
    return [sys.executable, "-c", f"import runpy, sys\n{prelude}\nrunpy.run_module({package!r}, run_name='__main__')"]
