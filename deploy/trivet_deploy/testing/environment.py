"""What a group needs besides its servers: ports, files, requests, time, and the means of faults.

`Environment` has them for servers in processes and containers. Embedded and simulated ones have subclasses.
"""

import contextlib
import secrets
import shutil
import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import Literal, TypeVar

from trivet_deploy.calls import call_all
from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults import clock, disk, links
from trivet_deploy.faults.rules import LinkFaults
from trivet_deploy.network import can_listen, free_ports, release_ports, reserve_port
from trivet_deploy.servers.control import Instance
from trivet_deploy.servers.supervisor.owner import supervisor
from trivet_deploy.signals import interrupt_delayed
from trivet_deploy.testing.blocks import in_thread
from trivet_deploy.testing.ending import Ending
from trivet_wire.addresses import BUS_PORT_OFFSET, Address
from trivet_wire.connection import Argument, Reply

T = TypeVar("T")
# The part of a node's state on which the answer to a question depends.
#   view        its view of the cluster, which other nodes may share
#   health      whether it has loaded its data, can write its files, serves its slots and follows its primary
#   slots       its own role and slots
#   settings    its settings and users, and all else that the clean start resets besides the data
#   data        its keys and functions
#   waits       its blocked clients
Aspect = Literal["view", "health", "slots", "settings", "data", "waits"]


class Environment:
    """It belongs to one group. Methods raise LocalServerError, unless they say otherwise."""

    time_limit_s: float = 600.0

    def __init__(self) -> None:
        self._ports: list[int] = []
        self._folder: Path | None = None

    def reserve_ports(self, count: int) -> list[int]:
        """Return ports for new servers, in ascending order. They stay reserved until close()."""
        ports = sorted(free_ports(count))
        self._ports += ports
        return ports

    def claim_ports(self, ports: list[int], has_bus: bool) -> None:
        """Do the same as reserve_ports() for ports that the user has chosen."""
        reserved = list(takewhile(partial(reserve_port, has_bus=has_bus), ports))
        if len(reserved) < len(ports):
            release_ports(reserved)
            port = ports[len(reserved)]
            if has_bus and not can_listen(port + BUS_PORT_OFFSET):
                raise LocalServerError(f"port {port + BUS_PORT_OFFSET}, the cluster bus of port {port}, is in use")
            raise LocalServerError(f"port {port} is in use or not permitted; without `port`, servers take free ones")
        self._ports += ports

    def folder(self) -> Path:
        """Return the directory that has a directory for each server. Call reserve_ports() first."""
        if self._folder is None:
            self._folder = supervisor().folder / f"from-{self._ports[0]}"
            self._folder.mkdir()
        return self._folder

    def close(self) -> None:
        """Release the ports, and delete the files."""
        release_ports(self._ports)
        self._ports = []
        if self._folder is not None:
            shutil.rmtree(self._folder, ignore_errors=True)
            self._folder = None

    def write(self, path: Path, text: str) -> None:
        """Create a file in the directory of a server."""
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def read(self, path: Path) -> str:
        return path.read_text(errors="replace")

    def uninterrupted(self) -> contextlib.AbstractContextManager[object]:
        """Return a block in which servers start. Otherwise Ctrl-C could leave one that close() does not know."""
        return interrupt_delayed()

    def new_id(self) -> str:
        """Return an ID for a node of a cluster."""
        return secrets.token_hex(20)

    def call_all(self, address: Address, requests: Sequence[Sequence[Argument]], timeout_s: float) -> list[Reply]:
        """Return the replies to requests. Raises ErrorReply for the first error, or OSError if a reply is missing."""
        return call_all(address, requests, timeout_s)

    def recall(self, folder: Path, aspect: Aspect, question: object, ask: Callable[[], T]) -> T:
        """Return ask(), or the earlier answer to `question` if that aspect of the node in `folder` is as it was then.

        Only embedded and simulated servers show that without a request.
        """
        return ask()

    def scripts(self, folder: Path) -> frozenset[bytes] | None:
        """Return the texts of a node's cached scripts. None for a process, because no command lists them."""
        return None

    def monotonic_s(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def call_async(self, function: Callable[[], T]) -> T:
        """Call a blocking function that uses the group, while the event loop of asyncio or trio continues."""
        return await in_thread(function)

    def run_beside(self, function: Callable[[], object]) -> Callable[[], None]:
        """Run a function that uses the group, beside the caller. Return a function that waits for its end.

        That one raises what the function has raised.
        """
        ending: Ending[object] = Ending(BaseException)

        def wait() -> None:
            thread.join()
            ending.result()

        thread = threading.Thread(target=ending.take, args=(function,), name="trivet-faults", daemon=True)
        thread.start()
        return wait

    def open_links(self) -> LinkFaults | None:
        """Return what causes the faults of links; None if this system cannot."""
        return links.Links(self.folder()) if links.is_available() else None

    def fill_disk(self, server: Instance) -> None:
        disk.fill(server)

    def free_disk(self, server: Instance) -> None:
        disk.free(server)

    def prepare_clock(self, folder: Path) -> dict[str, str]:
        """Give the server in `folder` a clock of its own. Return the variables for its start."""
        return clock.prepare(folder)

    def set_clock(self, folder: Path, seconds: int) -> None:
        clock.set_offset(folder, seconds)
