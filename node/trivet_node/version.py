"""The version and platform that this node reports."""

import os
import sys
from importlib.metadata import version
from typing import Any, Final

TRIVET_VERSION: Final = version("trivet")
EXECUTABLE: Final = sys.executable
# platform.uname() would start a slow query on Windows.
_SYSTEM: Final[Any] = vars(os)["uname"]() if "uname" in vars(os) else None
OPERATING_SYSTEM: Final = f"{_SYSTEM.sysname} {_SYSTEM.release} {_SYSTEM.machine}" if _SYSTEM else "Windows"
