"""What an application in Docker's containers needs: an address at which it reaches this machine, and a certain end."""

import re
import socket
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager, suppress
from typing import Final

import psutil
import trio

from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.control import ask_docker

_ADDRESS: Final = re.compile(r"[\w.-]+:\d+(?![\w@])")
_INTERFACE: Final = '{{index .Options "com.docker.network.bridge.name"}}'


def bridge_address() -> str:
    """Return this machine's address on Docker's default bridge, which the containers of other bridges reach too.

    Raises LocalServerError.
    """
    interface = ask_docker("network", "inspect", "bridge", "--format", _INTERFACE).strip()
    for each in psutil.net_if_addrs().get(interface, ()):
        if each.family == socket.AF_INET:
            return str(each.address)
    raise LocalServerError(
        "Docker's bridge is no interface of this machine, as with Docker Desktop or rootless Docker. "
        "Give the containers the host's network instead"
    )


@asynccontextmanager
async def containers_ended(values: Collection[str]) -> AsyncIterator[None]:
    """At the end, kill the containers that have started meanwhile with a `HOST:PORT` of `values` in any variable.

    Containers are no children of `docker run` or Compose, and so outlive them. They are not removed, because they can
    hold the user's data.
    """
    earlier = await trio.to_thread.run_sync(_running)
    try:
        yield
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(_kill_new, earlier, set(_ADDRESS.findall(" ".join(values))))


def _running() -> set[str] | None:
    with suppress(LocalServerError):
        return set(ask_docker("ps", "--quiet").split())
    return None


def _kill_new(earlier: set[str] | None, addresses: set[str]) -> None:
    for container in () if earlier is None else (_running() or set()) - earlier:
        # It may have ended meanwhile.
        with suppress(LocalServerError):
            found = ask_docker("inspect", "--format", "{{range .Config.Env}}{{println .}}{{end}}", container)
            if addresses.intersection(_ADDRESS.findall(found)):
                ask_docker("kill", container)
