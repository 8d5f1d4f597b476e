"""Describes the temporary servers of `trivet run` or a drill, and makes the group that fits the description."""

from collections.abc import Mapping
from typing import Any, Final

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.model.settings import Shape
from trivet_deploy.servers.backends.backend import Backend
from trivet_deploy.servers.backends.trivet import TrivetBackend
from trivet_deploy.servers.launcher.plan import proxy_obstacle, sync_obstacle
from trivet_deploy.testing.breakable import BreakableGroup
from trivet_deploy.testing.cluster import LocalCluster
from trivet_deploy.testing.group import DEFAULT_SERVER
from trivet_deploy.testing.standalone import LocalSentinels, LocalServer

DOWN_AFTER_MS: Final = 1000
ONE_NODE: Final = Shape(1, 0, 0, DOWN_AFTER_MS, is_cluster=False)
WITH_SENTINELS: Final = Shape(1, 1, 3, DOWN_AFTER_MS, is_cluster=False)
CLUSTER: Final = Shape(3, 1, 0, DOWN_AFTER_MS)


@attrs.frozen
class GroupSpec:
    """The fields mean the same as the arguments of `LocalCluster` and `LocalSentinels`."""

    shape: Shape = ONE_NODE
    server: str = DEFAULT_SERVER
    proxy: bool = False
    sync: bool = False
    password: str = attrs.field(default="", repr=False)
    port: int | None = None
    settings: Mapping[str, str] = attrs.field(factory=dict)
    endpoint: bool = False
    endpoint_port: int | None = None
    tls: bool = False

    def __str__(self) -> str:
        shape = self.shape
        counts = [
            (shape.primaries, "primary", "primaries"),
            (shape.primaries * shape.replicas, "replica", "replicas"),
            (shape.sentinels, "sentinel", "sentinels"),
            (int(self.proxy), "proxy", "proxies"),
            (int(self.endpoint), "endpoint", "endpoints"),
        ]
        parts = ", ".join(f"{count} {one if count == 1 else several}" for count, one, several in counts if count)
        program = "Trivet" if self.is_trivet else self.server
        return f"{program}{' as a cluster' if shape.is_cluster else ''} with {parts}{', by TLS' if self.tls else ''}"

    @property
    def is_trivet(self) -> bool:
        return self.server in (TrivetBackend.name, DEFAULT_SERVER)

    def group(self, backend: Backend | None = None) -> BreakableGroup:
        """Return servers that have not started. `backend` runs them in place of `server`. Raises LocalServerError."""
        group = self._plain_group(backend)
        group.uses_tls = self.tls
        return group

    def _plain_group(self, backend: Backend | None) -> BreakableGroup:
        shape = self.shape
        if self.proxy and (obstacle := proxy_obstacle(shape)):
            raise LocalServerError(obstacle)
        if self.sync and self.is_trivet and (obstacle := sync_obstacle(shape, self.settings.items())):
            raise LocalServerError(obstacle)
        common: dict[str, Any] = {
            "down_after_ms": shape.down_after_ms,
            "settings": self.settings,
            "password": self.password,
            "server": backend or self.server,
            "port": self.port,
        }
        if shape.is_cluster:
            return LocalCluster(shape.primaries, shape.replicas, shape.sentinels, sync=self.sync, **common)
        if shape.replicas or shape.sentinels or self.sync or self.endpoint:
            common |= {"endpoint": self.endpoint, "endpoint_port": self.endpoint_port}
            return LocalSentinels(shape.replicas, shape.sentinels, sync=self.sync, proxy=self.proxy, **common)
        return LocalServer(**common)
