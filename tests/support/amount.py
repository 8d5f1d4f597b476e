"""How much a test run does, and the name under which tests report it."""

import os
from typing import Final

# The user property in which a test reports how many commands it has compared with redis-server.
COMPARED_COMMANDS: Final = "compared"


def scaled(count: int) -> int:
    """Return how many repetitions to run of `count`.

    That is all of them, or one of TRIVET_PART, which tests/run.py sets to 4 in all tiers but the nightly one.
    """
    return max(1, count // int(os.environ.get("TRIVET_PART", "1")))
