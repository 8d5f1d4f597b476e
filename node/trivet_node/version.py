"""The version and platform that this node reports."""

import os
import sys
from importlib.metadata import version
from typing import Final

TRIVET_VERSION: Final = version("trivet")
EXECUTABLE: Final = sys.executable
OPERATING_SYSTEM: Final = " ".join([os.uname().sysname, os.uname().release, os.uname().machine])
