"""The process of a node: signals, open files, memory, processor time, and how to start it again.

(Redis: server.c adjustOpenFilesLimit, restartServer; DEBUG RESTART.)
"""

import contextlib
import gc
import os
import resource
import signal
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from types import FrameType
from typing import Final, cast

import trio

from trivet_node.config.settings import Config
from trivet_node.server.info.memory_usage import MemoryOverview
from trivet_node.server.shutdown_state import NOT_REQUESTED
from trivet_node.server.state import Server
from trivet_node.shell.other_tasks import OtherTasks
from trivet_node.shell.process import NodeProcess
from trivet_node.system.clock import SystemClock
from trivet_node.system.free_memory import FreeMemory, Surplus
from trivet_node.system.garbage import GarbageCollector, empty_free_lists
from trivet_node.system.huge_pages import HugePages
from trivet_node.system.imports import report_imports
from trivet_node.system.os_tuning import CHILD, PRIMARY, REPLICA, OomScore, keep_crash_log, set_affinity, title_of
from trivet_node.system.other_tasks import watch_trio
from trivet_wire.host.host import Host
from trivet_wire.host.sockets import Poller
from trivet_wire.process import linux, log
from trivet_wire.process.imports import module_command
from trivet_wire.process.portable import raise_open_files_limit
from trivet_wire.process.supervision import notify_systemd
from trivet_wire.process.title import show_title
from trivet_wire.units import MS_PER_S, US_PER_S

_END_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT)
# Files of a node that are not sockets of clients.
_RESERVED_FILES: Final = 32
_COLLECT_OLDER_EVERY_S: Final = 60
_SURPLUS_EVERY_S: Final = 5
_SYSTEM_BYTES: Final = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def start_line(config: Config) -> str:
    """Return the log line that describes this process at its start."""
    mode = "cluster" if config.cluster_enabled else "standalone"
    return f"Running mode={mode}, port={config.port}, PID: {os.getpid()}"


def allow_open_files(config: Config) -> list[str]:
    """Raise the limit of open files so that `maxclients` clients can connect.

    If the limit stays too low, reduce `config.maxclients` and return warnings.
    """
    wanted = config.maxclients + _RESERVED_FILES
    possible = raise_open_files_limit(wanted)
    if possible == wanted:
        return []
    asked, config.maxclients = config.maxclients, max(1, possible - _RESERVED_FILES)
    return [
        f"maxclients is {config.maxclients} instead of {asked}, because this process may open only {possible} files. "
        f"Raise 'ulimit -n' to {wanted} to allow them all."
    ]


def memory_info() -> dict[str, int]:
    """Return the fields of INFO for the memory of the process, in bytes. `used_memory` is the private memory."""
    private, resident, peak = linux.memory_sizes()
    return {"used_memory": private, "used_memory_rss": resident, "used_memory_peak": peak}


def _traffic_bytes(server: Server) -> int:
    stats = server.stats
    return stats.input_bytes + stats.output_bytes + stats.replication_input_bytes + stats.replication_output_bytes


class Invocation:
    """The arguments and the working directory of the start of this process, to start it again."""

    def __init__(self, arguments: Sequence[str]) -> None:
        self._arguments = list(arguments)
        self._directory = os.getcwd()

    def restart(self, delay_ms: int) -> None:
        """Replace this process by a new one after `delay_ms`. Log a failure and return.

        All sockets and files are closed, because a new program does not inherit them.
        """
        # See block() of the real host.
        threading.Event().wait(delay_ms / MS_PER_S)
        try:
            os.chdir(self._directory)
            os.execve(sys.executable, *module_command("trivet_node", self._arguments))
        except OSError as error:
            log.log("warning", f"Failed to restart: {error.strerror}")


class SystemProcess(NodeProcess):
    """The process of this node. `supervisor` is the result of supervisor_of()."""

    def __init__(self, host: Host, config: Config, invocation: Invocation, supervisor: str) -> None:
        super().__init__(host)
        self.clock = SystemClock(host)
        self._config = config
        self._oom_score = OomScore(config)
        self._invocation = invocation
        self._supervisor = supervisor
        self._free_memory = FreeMemory()
        self._garbage = GarbageCollector()
        self._memory_at_start = memory_info()["used_memory_rss"]
        self._huge_pages = HugePages()
        self._has_data: Callable[[], bool] = lambda: False
        # Whether a signal to end has arrived that the node has not handled yet.
        self._end_signal_waits = False

    async def attend(self, server: Server, shut_down: Callable[[frozenset[str]], None]) -> None:
        gc.disable()
        self._has_data = lambda: server.keyspace.size() != 0
        with self._receive_end_signals() as received:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._return_surplus, server)
                if self._config.huge_pages:
                    nursery.start_soon(self._huge_pages.run)
                async for number in received:
                    shut_down(self._handle_signal(server, number))

    async def _return_surplus(self, server: Server) -> None:
        """Return the memory of freed buffers and values to the system, whenever much of it lies unused."""
        surplus, free_memory = Surplus(self._memory_at_start), FreeMemory()
        while True:
            before_bytes = _traffic_bytes(server)
            await trio.sleep(_SURPLUS_EVERY_S)
            if server.snapshots.is_loading:
                # A replica counts the new data only when they replace the old.
                continue
            # The size of the process is unknown while no more files can be opened.
            with contextlib.suppress(OSError):
                memory = MemoryOverview(server)
                if surplus.is_due(memory.resident, memory.used, _traffic_bytes(server) - before_bytes):
                    while free_memory.release_large_pieces():
                        await trio.lowlevel.checkpoint()
                    memory = MemoryOverview(server)
                    surplus.released(memory.resident, memory.used)

    def _handle_signal(self, server: Server, number: int) -> frozenset[str]:
        """Return the options of the shutdown."""
        self._end_signal_waits = False
        if number == signal.SIGINT and server.shutdown.state != NOT_REQUESTED:
            log.log("warning", "You insist... exiting now.")
            os._exit(1)
        log.log("warning", f"Received {signal.Signals(number).name} scheduling shutdown...")
        config = self._config
        return frozenset(config.shutdown_on_sigint if number == signal.SIGINT else config.shutdown_on_sigterm)

    @contextlib.contextmanager
    def _receive_end_signals(self) -> Iterator[AsyncIterator[int]]:
        """Receive the signals that end the process. trio delivers them between commands; see has_end_signal()."""
        with trio.open_signal_receiver(*_END_SIGNALS) as received:
            deliver = cast(Callable[[int, FrameType | None], object], signal.getsignal(signal.SIGTERM))

            def handle(number: int, frame: FrameType | None) -> None:
                self._end_signal_waits = True
                deliver(number, frame)

            for number in _END_SIGNALS:
                signal.signal(number, handle)
            yield received

    def other_tasks(self, poller: Poller) -> OtherTasks:
        return watch_trio(poller)

    def apply_settings(self, attributes: list[str], is_replica: bool) -> tuple[str, str] | None:
        config = self._config
        if "loglevel" in attributes:
            log.set_level(config.loglevel)
        if "crash_log_enabled" in attributes:
            keep_crash_log(config)
        if config.set_proc_title and {"proc_title_template", "port", "bind"}.intersection(attributes):
            show_title(title_of(config))
        causes = [attribute for attribute in attributes if attribute.startswith("oom_score_adj")]
        if causes and not self._apply_oom_score(is_replica):
            return causes[0], "Failed to apply new oom_score_adj configuration, check server logs."
        if "maxclients" in attributes and allow_open_files(config):
            failure = "The operating system is not able to handle the specified number of clients"
            return "maxclients", f"{failure}, try with {config.maxclients}"
        return None

    def job_started(self, pid: int, cpulist: str) -> None:
        set_affinity(cpulist, pid)
        self._oom_score.apply(CHILD, pid)

    def data_loaded(self) -> None:
        # Exclude the loaded objects from garbage collection.
        gc.freeze()

    def second_passed(self, seconds: int) -> None:
        if seconds % _COLLECT_OLDER_EVERY_S == 0:
            self._garbage.collect_older()
        else:
            self._garbage.collect_new()
        # A node of `trivet up` is large enough without data, and would only copy the memory that it shares.
        if self._has_data():
            self._huge_pages.check()

    def report_imports(self, is_on: bool) -> None:
        report_imports(is_on)

    def has_end_signal(self) -> bool:
        # Compiled code does not run Python's signal handlers. This call does, and changes nothing else.
        signal.pthread_sigmask(signal.SIG_BLOCK, ())
        return self._end_signal_waits

    def restart_now(self, delay_ms: int) -> None:
        self._invocation.restart(delay_ms)

    def crash(self, signal_number: int, reason: str) -> None:
        log.log("warning", reason)
        signal.raise_signal(signal_number)

    def notify_supervisor(self, text: str) -> None:
        if self._supervisor == "systemd":
            notify_systemd(text)

    def apply_role(self, is_replica: bool) -> None:
        log.set_role("S" if is_replica else "M")
        self._apply_oom_score(is_replica)

    def _apply_oom_score(self, is_replica: bool) -> bool:
        """Set the OOM score of a primary or a replica. Return whether that succeeded."""
        failure = self._oom_score.apply(REPLICA if is_replica else PRIMARY)
        if failure:
            log.log("warning", failure)
        return not failure

    def print_text(self, text: bytes) -> None:
        sys.stdout.buffer.write(text)
        sys.stdout.buffer.flush()

    def memory_info(self) -> dict[str, int]:
        return {
            **memory_info(),
            "used_memory_startup": self._memory_at_start,
            "total_system_memory": _SYSTEM_BYTES,
        }

    def cpu_info(self) -> dict[str, int]:
        own = resource.getrusage(resource.RUSAGE_SELF)
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        # All callers run in the main thread.
        thread = resource.getrusage(linux.THREAD_USAGE)
        return {
            "used_cpu_sys_us": int(own.ru_stime * US_PER_S),
            "used_cpu_user_us": int(own.ru_utime * US_PER_S),
            "used_cpu_sys_children_us": int(children.ru_stime * US_PER_S),
            "used_cpu_user_children_us": int(children.ru_utime * US_PER_S),
            "used_cpu_sys_main_thread_us": int(thread.ru_stime * US_PER_S),
            "used_cpu_user_main_thread_us": int(thread.ru_utime * US_PER_S),
        }

    def allocator_report(self) -> str:
        lines = ["___ Begin pymalloc statistics ___", f"Allocated blocks: {sys.getallocatedblocks()}"]
        for generation, (count, found) in enumerate(zip(gc.get_count(), gc.get_stats(), strict=True)):
            lines.append(
                f"Generation {generation}: count {count}, collections {found['collections']}, collected "
                f"{found['collected']}, uncollectable {found['uncollectable']}"
            )
        lines += [f"Frozen objects: {gc.get_freeze_count()}", "--- End pymalloc statistics ---"]
        return "".join([line + "\n" for line in lines])

    def release_memory(self) -> None:
        self._free_memory.release_all()

    def empty_free_lists(self) -> None:
        empty_free_lists()

    def release_some_memory(self) -> bool:
        return self._free_memory.release_some()
