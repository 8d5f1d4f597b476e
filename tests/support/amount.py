"""How much a test run does, and the name under which tests report it."""

import os
from typing import Final

# The user property in which a test reports how many commands it has compared with redis-server.
COMPARED_COMMANDS: Final = "compared"


def scaled(count: int) -> int:
    """Return a number of seeds or repetitions. For a long search, TRIVET_SCALE multiplies it."""
    return count * int(os.environ.get("TRIVET_SCALE", "1"))
