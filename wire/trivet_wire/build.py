"""Whether mypyc has compiled this installation. For some work, the fastest way depends on that."""

import os
from typing import Final

# A compiled module is a shared library.
IS_COMPILED: Final = not __file__.endswith(".py")
BUILD: Final = "compiled" if IS_COMPILED else "interpreted"


def is_tuned() -> bool:
    """Return whether the C compiler has used the profile of a training. setup.py then adds a file to this package."""
    return IS_COMPILED and os.path.exists(os.path.join(os.path.dirname(__file__), "tuned.txt"))


def build_text() -> str:
    """Return the build as `--version` shows it. Programs look for "(compiled)", so a tuned build has that, too."""
    return f"({BUILD}), tuned" if is_tuned() else f"({BUILD})"
