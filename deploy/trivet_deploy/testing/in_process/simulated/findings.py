"""What a simulation notices during one run of a test, and the reader of the verdict must know.

The pytest plugin imports this module for every test with servers, so it imports nothing of the simulation.
"""

from collections import deque
from typing import ClassVar

import attrs


@attrs.define
class Findings:
    # It is set while pytest runs a test. Then the end of the simulation is the end of the application, too.
    current: ClassVar["Findings | None"] = None
    # The names of the last threads that any simulation has ended. A later run may miss one of them.
    dismissed: ClassVar[deque[str]] = deque(maxlen=5)

    # Whether the application has tried to connect to a simulated server.
    has_connected: bool = False
    # For each real address that the application has used, the place in its code where it first did.
    real_addresses: dict[str, str] = attrs.Factory(dict)
    # Those of them that have received a command of Redis' protocol.
    real_servers: set[str] = attrs.Factory(set)
    # A sentence for each thing that works differently than outside the simulation.
    differences: list[str] = attrs.Factory(list)
