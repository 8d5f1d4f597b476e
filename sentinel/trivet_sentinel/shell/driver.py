"""The driver of a sentinel: gives events to the machine, and carries out its effects on a Host.

No other task runs between a step and its effects. So the state is on disk before a request or reply that depends on it
is sent, as events.py demands.
"""

import socket
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, Protocol

from trivet_sentinel.commands import pubsub
from trivet_sentinel.commands.state import Client, Server
from trivet_sentinel.commands.table import TABLE, execute
from trivet_sentinel.config import state_file
from trivet_sentinel.config.process_options import ConfigError
from trivet_sentinel.machine import groups
from trivet_sentinel.machine.events import (
    Announce,
    CloseLink,
    Crash,
    Effect,
    Event,
    KillScript,
    LogLine,
    OpenLink,
    ProbePort,
    Reach,
    ResetOnClose,
    SaveState,
    ScriptEnded,
    StartScript,
    Tick,
    Transmit,
)
from trivet_sentinel.machine.machine import SentinelMachine
from trivet_sentinel.shell.clients import Clients
from trivet_sentinel.shell.links import Links
from trivet_sentinel.shell.startup import SavedSentinel, listen_without_tls, read_sentinel
from trivet_sentinel.shell.watermarks import WatermarkFile
from trivet_wire.acl.file import user_lines
from trivet_wire.acl.log import AclLog
from trivet_wire.config_text import to_bytes
from trivet_wire.host.host import Host
from trivet_wire.host.streams import accept_streams
from trivet_wire.host.tasks import Nursery
from trivet_wire.host.tls import LinkContext
from trivet_wire.server_info import listener_fields
from trivet_wire.units import MS_PER_S

# Redis ends with the same code.
EXIT_CODE_SIMULATED_CRASH: Final = 99
_DISK_CHECK_PERIOD_S: Final = 5


async def run_sentinel(
    host: Host, arguments: Sequence[str], on_start: Callable[["SentinelDriver"], None] | None = None
) -> None:
    """Run a sentinel without TLS and scripts, until SHUTDOWN or SentinelDriver.stop().

    `arguments` are those of `trivet sentinel`. `on_start` gets the driver before its first step. Raises ConfigError or
    ListenError.
    """
    saved = read_sentinel(host, arguments)
    driver = SentinelDriver(host, saved)
    sockets = listen_without_tls(host, saved.config)
    if on_start is not None:
        on_start(driver)
    await driver.run(sockets)


class ScriptRunner(Protocol):
    async def run(self, effect: StartScript, deliver: Callable[[Event], None]) -> None:
        """Run a user's script to its end, and deliver its events."""

    def kill(self, job_id: int) -> None: ...


class _NoScripts:
    """Reports each script as successful, without running it."""

    async def run(self, effect: StartScript, deliver: Callable[[Event], None]) -> None:
        deliver(ScriptEnded(effect.job_id, 0, 0))

    def kill(self, job_id: int) -> None:
        pass


class SentinelDriver:
    """One sentinel. Its links use TLS unless `tls` returns None. Raises ConfigError if its file is in use.

    A checker may read `machine` whenever no task of this sentinel runs.
    """

    def __init__(
        self, host: Host, saved: SavedSentinel, tls: LinkContext = lambda: None, scripts: ScriptRunner | None = None
    ) -> None:
        config = saved.config
        if saved.file is None:
            raise ConfigError(f"{config.path}: another sentinel uses this config file. Each sentinel needs its own.")
        self._host = host
        self._config = config
        self._config_file = saved.file
        self._tls = tls
        self._scripts = scripts or _NoScripts()
        self.machine = SentinelMachine(saved.sentinel)
        self.server = Server(
            host,
            self.machine,
            str(config.path),
            host.monotonic_ms(),
            TABLE,
            saved.users,
            config.acl_file,
            config.max_clients,
            saves_acl_file=config.acl_file_auto_save != "no",
            check_disk=self._check_disk,
            acl_log=AclLog(config.acl_log_max),
            listeners=dict(listener_fields(config.bind, config.port, config.unix_socket, config.tls_port)),
        )
        self._clients = Clients(host, self.server, config, self._execute)
        self._watermarks = WatermarkFile(host, saved.sentinel, saved.file.path)
        self._next_tick_changed = host.event()
        self._sleeping_until_ms = 0
        self._save_failed = False
        self._links: Links
        self._nursery: Nursery

    async def run(self, sockets: list[socket.socket], *tasks: Callable[[], Awaitable[None]]) -> None:
        """Serve clients of the listening `sockets`, monitor the groups and run `tasks`, until SHUTDOWN or stop()."""
        host = self._host
        async with host.open_nursery() as nursery:
            self._nursery = nursery
            self._links = Links(host, nursery, self.deliver, self._tls, self._config.bind_source_addr)
            self._watermarks.load()
            self._start()
            for listener in sockets:
                nursery.start_soon(accept_streams, host, listener, nursery, self._clients.serve)
            for task in (self._tick_forever, self._check_disk_forever, self._watermarks.save_forever, *tasks):
                nursery.start_soon(task)
        self._watermarks.save_at_end()

    def _start(self) -> None:
        sentinel = self.machine.sentinel
        self._warn(f"Sentinel ID is {sentinel.my_id}")
        self.carry_out(self.machine.run(self._announce_all, self._host.monotonic_ms()))

    def _announce_all(self) -> None:
        sentinel = self.machine.sentinel
        sentinel.save()
        for group in sentinel.groups.values():
            groups.announce_monitor(sentinel, group)
            sentinel.request_review(group)
        sentinel.wake_at(sentinel.now_ms)

    def stop(self) -> None:
        """Save the state, and let run() return."""
        self._save()
        self._warn("Sentinel is now ready to exit, bye bye...")
        self._nursery.cancel_scope.cancel()

    async def _tick_forever(self) -> None:
        while True:
            next_tick_ms = self.machine.next_tick_ms()
            self._sleeping_until_ms = next_tick_ms
            self._next_tick_changed = self._host.event()
            with self._host.cancel_scope(max(0, next_tick_ms - self._host.monotonic_ms()) / MS_PER_S) as sleep:
                await self._next_tick_changed.wait()
            if sleep.cancelled_caught:
                self.deliver(Tick())

    async def _check_disk_forever(self) -> None:
        """A sentinel can run for months without a save, and would learn of a full disk only when it must vote."""
        while True:
            await self._host.sleep(_DISK_CHECK_PERIOD_S)
            self._check_disk()

    def _check_disk(self) -> None:
        if not (self.machine.sentinel.can_save and state_file.seems_writable(self._host.disk, self._config_file)):
            self._save()

    def deliver(self, event: Event) -> None:
        """Pass an event to the machine and carry out the effects. After an exception the process goes on."""
        begin_ms = self._host.monotonic_ms()
        try:
            effects = self.machine.step(event, begin_ms)
        except Exception:
            self._host.log_exception(f"Failed to handle the event {type(event).__name__}")
            effects = []
        self.carry_out(effects)
        self.server.stats.count_step(begin_ms, self._host.monotonic_ms())

    def _execute(self, client: Client, request: list[bytes]) -> None:
        """Run a client's request and carry out the effects. The reply is in `client.reply`."""
        begin_ms = self._host.monotonic_ms()
        try:
            effects = execute(self.server, client, request, begin_ms)
        except Exception:
            # The arguments can be a password.
            self._host.log_exception(f"Failed to run {request[0]!r:.100}")
            client.reply.error(b"ERR internal error; the sentinel's log tells more")
            return
        self.server.stats.command_ms += self._host.monotonic_ms() - begin_ms
        self.carry_out(effects)
        self.server.stats.count_step(begin_ms, self._host.monotonic_ms())

    def carry_out(self, effects: list[Effect]) -> None:
        """Carry out the machine's effects, in order."""
        self._save_failed = False
        for effect in effects:
            self._carry_out_one(effect)
        if self.server.reply_after_save is not None:
            self.server.confirm_save(self._ensure_saved())
        self._flush()
        self._watermarks.note_step()
        if self.machine.next_tick_ms() < self._sleeping_until_ms:
            self._next_tick_changed.set()
        if self.server.shutdown_requested:
            self.server.shutdown_requested = False
            self._warn("User requested shutdown...")
            self.stop()

    def _carry_out_one(self, effect: Effect) -> None:
        if isinstance(effect, Transmit):
            may_leave = not effect.is_vote or self._ensure_saved()
            self._links.send(effect.link_id, effect.arguments if may_leave else ("PING",))
        elif isinstance(effect, Announce):
            self._announce(effect)
        elif isinstance(effect, OpenLink):
            self._links.open(effect)
        elif isinstance(effect, ProbePort):
            self._nursery.start_soon(self._links.probe, effect)
        elif isinstance(effect, CloseLink):
            self._links.close(effect.link_id)
        elif isinstance(effect, ResetOnClose):
            self._links.reset_on_close(effect.link_id, effect.is_on)
        elif isinstance(effect, SaveState):
            self._save()
        elif isinstance(effect, LogLine):
            self._warn(effect.text)
        elif isinstance(effect, StartScript):
            self._nursery.start_soon(self._scripts.run, effect, self.deliver)
        elif isinstance(effect, KillScript):
            self._scripts.kill(effect.job_id)
        elif isinstance(effect, Reach):
            self._flush()
            self._host.reach(effect.step)
        elif isinstance(effect, Crash):
            self._host.exit_now(EXIT_CODE_SIMULATED_CRASH)

    def _flush(self) -> None:
        self._links.flush()
        self._clients.flush_others()

    def _warn(self, text: str) -> None:
        """Log a line at the highest level, which only `loglevel nothing` hides."""
        self._host.log("warning", text)

    def _announce(self, effect: Announce) -> None:
        self._host.log("warning" if effect.warning else "notice", f"{effect.name} {effect.text}")
        pubsub.publish(self.server, effect.name.encode(), to_bytes(effect.text))

    def _ensure_saved(self) -> bool:
        """Return whether the state is on disk. If a save of an earlier step has failed, try again."""
        if not self.machine.sentinel.can_save and not self._save_failed:
            self._save()
        return self.machine.sentinel.can_save

    def _save(self) -> None:
        """Write the state. If the disk fails, log that once and go on monitoring."""
        sentinel, begin_ms = self.machine.sentinel, self._host.monotonic_ms()
        try:
            password, included = self._config.options.requirepass, self._config.included_users()
            lines = [] if self._config.acl_file else user_lines(self.server.users, password, included)
            text = state_file.render(self._config.lines, sentinel, lines, self._config.included_words)
            state_file.write(self._host.disk, self._config_file, text)
        except OSError as error:
            if sentinel.can_save:
                self._warn(f"Cannot save this sentinel's state: {error}. Free or repair its disk.")
                self._warn(f"This sentinel cannot vote until it can write {self._config.path} again.")
            self._save_failed, sentinel.can_save = True, False
        else:
            if not sentinel.can_save:
                self._warn("The configuration is saved again, so this sentinel can vote.")
            sentinel.can_save = True
        self.machine.excuse(begin_ms, self._host.monotonic_ms())
