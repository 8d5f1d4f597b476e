"""The `trivet` command, local servers for tests (`from trivet_deploy import LocalCluster`), and `embedded()`.

For operators:
    admin/          tools that work on running servers
    local/          `trivet up`, and all code that starts servers as processes or containers
    cli/            the command line

For the tests of applications:
    testing/        the test kit: servers that tests start and break
    pytest_plugin/  its fixtures and options
    simulation/     the simulated host, on which its embedded and simulated servers run

For checking Trivet itself, and for comparing it with Redis:
    selftest/       `trivet simulate`: seeds that break simulated clusters
    drills/         `trivet drill`: faults of real servers
    histories/      the checks of what clients have seen
    bench/          `trivet bench`

All of them share calls.py, errors.py, network.py, signals.py and tables.py.
"""

import importlib
import sys
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from trivet_deploy.errors import LocalServerError
    from trivet_deploy.testing.cluster import LocalCluster
    from trivet_deploy.testing.embedded.store import EmbeddedStore, embedded
    from trivet_deploy.testing.servers import Node
    from trivet_deploy.testing.standalone import LocalSentinels, LocalServer

__all__ = ["EmbeddedStore", "LocalCluster", "LocalSentinels", "LocalServer", "LocalServerError", "Node", "embedded"]

_MODULES = {
    "LocalCluster": "testing.cluster",
    "LocalSentinels": "testing.standalone",
    "LocalServer": "testing.standalone",
    "LocalServerError": "errors",
    "Node": "testing.servers",
    "EmbeddedStore": "testing.embedded.store",
    "embedded": "testing.embedded.store",
}


def __getattr__(name: str) -> Any:
    """Import a public class when it is first used, so that the `trivet` command starts fast."""
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    if sys.platform == "win32" and name != "LocalServerError":
        raise __getattr__("LocalServerError")(
            "Trivet needs Linux or macOS. On Windows, use WSL or its container image."
        )
    return getattr(importlib.import_module(f"trivet_deploy.{_MODULES[name]}"), name)
