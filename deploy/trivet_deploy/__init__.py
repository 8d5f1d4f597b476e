"""The `trivet` command, local servers for tests (`from trivet_deploy import LocalCluster`), and `embedded()`.

From the top layer down:
    cli/            the command line
    pytest_plugin/  the fixtures and options of the test kit
    internal/       what checks Trivet itself: `trivet simulate`, `trivet bench` and `trivet drill frameworks`
    drills/         `trivet drill`: faults of real servers, and their effect on an application
    lint/           `trivet lint`: what a cluster would refuse
    testing/        the test kit: servers that tests start and break
    faults/         how faults are caused
    servers/        all code that starts servers: as processes, in containers or on the simulated host; `trivet up`
    admin/          tools that work on running servers
    model/          what a deployment is: its settings, a sample of its state, and its health
    histories/      the checks of what clients have seen

All of them share calls.py, errors.py, meter.py, network.py, signals.py and tables.py.
"""

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from trivet_deploy.errors import LocalServerError
    from trivet_deploy.testing.cluster import LocalCluster
    from trivet_deploy.testing.in_process.embedded.store import EmbeddedStore, embedded
    from trivet_deploy.testing.servers import Node
    from trivet_deploy.testing.standalone import LocalSentinels, LocalServer

__all__ = ["EmbeddedStore", "LocalCluster", "LocalSentinels", "LocalServer", "LocalServerError", "Node", "embedded"]

_MODULES = {
    "LocalCluster": "testing.cluster",
    "LocalSentinels": "testing.standalone",
    "LocalServer": "testing.standalone",
    "LocalServerError": "errors",
    "Node": "testing.servers",
    "EmbeddedStore": "testing.in_process.embedded.store",
    "embedded": "testing.in_process.embedded.store",
}


def __getattr__(name: str) -> Any:
    """Import a public class when it is first used, so that the `trivet` command starts fast."""
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(f"trivet_deploy.{_MODULES[name]}"), name)
