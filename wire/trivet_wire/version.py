"""The version of Redis that Trivet is compatible with. Servers report it as their own."""

import sys
from typing import Final

REDIS_VERSION: Final = "7.4.0"
MULTIPLEXING_API: Final = "epoll" if sys.platform == "linux" else "kqueue"
