"""The version, build and platform that this node reports."""

import os
import sys
from importlib.metadata import version
from typing import Final

from trivet_wire.build import IS_COMPILED, is_tuned

TRIVET_VERSION: Final = version("trivet")
BUILD: Final = "compiled" if IS_COMPILED else "interpreted"
IS_TUNED: Final = is_tuned()
EXECUTABLE: Final = sys.executable
OPERATING_SYSTEM: Final = " ".join([os.uname().sysname, os.uname().release, os.uname().machine])
