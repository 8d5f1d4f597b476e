"""The `trivet` command, local servers for tests (`from trivet_deploy import LocalCluster`), and `embedded()`."""

import importlib
import sys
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
    if sys.platform == "win32" and name != "LocalServerError":
        raise __getattr__("LocalServerError")(
            "Trivet needs Linux or macOS. On Windows, use WSL or its container image."
        )
    return getattr(importlib.import_module(f"trivet_deploy.{_MODULES[name]}"), name)
