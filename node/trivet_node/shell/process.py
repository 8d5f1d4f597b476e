"""The process of a node, as far as every host has one. system/process.py adds what only the operating system has."""

from collections.abc import Callable
from typing import Final

from trivet_node.server.drivers import Log, ProcessControl
from trivet_node.server.state import Server
from trivet_node.shell.clock import HostClock
from trivet_node.shell.other_tasks import OtherTasks
from trivet_wire.host.host import Host
from trivet_wire.host.sockets import Poller

_MEMORY_FIELDS: Final = (
    "used_memory",
    "used_memory_rss",
    "used_memory_peak",
    "used_memory_startup",
    "total_system_memory",
)
_CPU_FIELDS: Final = [
    f"used_cpu_{kind}{part}_us" for part in ("", "_children", "_main_thread") for kind in ("sys", "user")
]
_SIGNALLED_STATUS: Final = 128


class HostLog(Log):
    """The log of the host, for the engine."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def write(self, level: str, message: str) -> None:
        self._host.log(level, message)

    def exception(self, message: str) -> None:
        self._host.log_exception(message)


class NodeProcess(ProcessControl):
    """A node that shares its process with others: it leaves signals, memory and the limits of the process alone."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.clock = HostClock(host)
        # The delay before the process starts again after its end. None: it does not start again.
        self.restart_delay_ms: int | None = None
        self._end = host.event()

    async def attend(self, server: Server, shut_down: Callable[[frozenset[str]], None]) -> None:
        """Do what the process needs beside the node, until cancelled. `shut_down` takes the options of SHUTDOWN."""

    def other_tasks(self, poller: Poller) -> OtherTasks:
        """Return what the reactor with this poller can know about the other tasks. Call it in the reactor's task."""
        return OtherTasks()

    def apply_settings(self, attributes: list[str], is_replica: bool) -> tuple[str, str] | None:
        """Apply the settings that concern the process; see ConfigControl.apply()."""
        return None

    def job_started(self, pid: int, cpulist: str) -> None:
        """Apply the settings for child processes."""

    def data_loaded(self) -> None:
        """Called once, before the node serves."""

    def second_passed(self, seconds: int) -> None:
        """Called about once a second while the node is busy, with the number of calls."""

    async def wait_for_end(self) -> None:
        """Wait until end() is called."""
        await self._end.wait()

    def end(self) -> None:
        self._end.set()

    def reach(self, step: str) -> None:
        self.host.reach(step)

    def random_bytes(self, count: int) -> bytes:
        return self.host.random_bytes(count)

    def has_end_signal(self) -> bool:
        return False

    def restart_at_end(self, delay_ms: int) -> None:
        self.restart_delay_ms = delay_ms

    def restart_now(self, delay_ms: int) -> None:
        self.restart_at_end(delay_ms)
        self.host.exit_now(0)

    def crash(self, signal_number: int, reason: str) -> None:
        self.host.log("warning", reason)
        self.host.exit_now(_SIGNALLED_STATUS + signal_number)

    def notify_supervisor(self, text: str) -> None:
        pass

    def apply_role(self, is_replica: bool) -> None:
        pass

    def print_text(self, text: bytes) -> None:
        self.host.log("notice", text.decode(errors="backslashreplace"))

    def sleep(self, seconds: float) -> None:
        self.host.block(seconds)

    def process_id(self) -> int:
        return self.host.pid

    def memory_info(self) -> dict[str, int]:
        return dict.fromkeys(_MEMORY_FIELDS, 0)

    def cpu_info(self) -> dict[str, int]:
        return dict.fromkeys(_CPU_FIELDS, 0)

    def allocator_report(self) -> str:
        return "This node shares its process with others.\n"

    def release_memory(self) -> None:
        pass

    def empty_free_lists(self) -> None:
        pass

    def release_some_memory(self) -> bool:
        return False
