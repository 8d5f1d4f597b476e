"""Runs the user's application during a drill. The drill calls, in this order:

started()   runs the setup, starts the command, and waits until it is ready
probing()   sends probes and runs the load while the scenario runs, and while the servers come back
recovered() waits until it works again, while the drill keeps a fault
settle()    looks at it once more, when all servers are back
finish()    stops the command and runs the check
hide_secrets() masks the recording, when that is complete
"""

import math
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Final

import attrs
import trio

from trivet_deploy.admin.queries.connection import ServerConnection
from trivet_deploy.drills.application.containers import containers_ended
from trivet_deploy.drills.application.masking import secrets_in, with_url_forms, without_secrets
from trivet_deploy.drills.application.probe import Browser, ProbedPage, Prober, named_pages
from trivet_deploy.drills.application.shell import ShellCommand, run_in_shell
from trivet_deploy.drills.application.watcher import BRIEF_LEARN_S, OWN_NAME, Watcher
from trivet_deploy.drills.checkers.application import ending, has_failed
from trivet_deploy.drills.checkers.responses import CALM_S, has_outrun_limit, works_again
from trivet_deploy.drills.output import find_errors, likely_error
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import NOTE, ApplicationRecord, CommandRecord, Line
from trivet_deploy.drills.targets.target import Target
from trivet_deploy.faults.traffic import WatchedServers
from trivet_deploy.network import LOOPBACK, free_port, release_ports
from trivet_deploy.testing.breakable import relay_of
from trivet_deploy.testing.group import plan_of
from trivet_deploy.testing.lending import ADDRESS_VARIABLES
from trivet_deploy.testing.servers import LocalServerError

_INTERVAL_S: Final = 0.05
_RECOVERY_INTERVAL_S: Final = 0.2
# A node that has returned can disturb the application a little later.
_AFTER_RETURN_S: Final = 1.0
_NOTE_AFTER_S: Final = 3.0
_NODE_TIMEOUT_S: Final = 10.0
_LINES_IN_ERROR: Final = 10
# The statuses of a shell for a program that is not executable, or not found.
_NOT_STARTED: Final = (126, 127)
_HANG_UP_S: Final = 0.2
_CONTAINER_ADVICE: Final = (
    "A container needs $REDIS_URL in its environment, and reaches it only with --docker-bridge or the host's network."
)


class CannotRun(LocalServerError):
    """The load or the check cannot start. No other scenario would change that."""


def _several(urls: str | Sequence[str]) -> Sequence[str]:
    return tuple(filter(None, [urls] if isinstance(urls, str) else urls))


@attrs.frozen
class Application:
    """The options of `trivet drill` for the user's application. An empty text leaves that part out."""

    run: str = ""
    probe: Sequence[str] = attrs.field(default=(), converter=_several)
    check: str = ""
    until_exit: bool = False
    allowed_errors: int | None = None
    probe_timeout_s: float = 10.0
    timeout_s: float = 60.0
    recovery_timeout_s: float | None = None
    setup: str = ""
    ready: str = ""
    may_end: Sequence[str] = ()
    learn_s: float | None = None
    must_work: Sequence[str] = ()
    probe_rate: float | None = None
    probe_headers: Sequence[tuple[str, str]] = attrs.field(default=(), repr=False)
    load: str = ""
    docker_bridge: bool = False

    @property
    def pages(self) -> list[ProbedPage]:
        return [ProbedPage.parse(text) for text in (*self.probe, *self.must_work)]

    @property
    def urls(self) -> list[str]:
        return [page.url for page in self.pages]

    @property
    def uses_docker(self) -> bool:
        return self.docker_bridge or "docker" in self.run

    @property
    def recovery_limit_s(self) -> float:
        return self.recovery_timeout_s or self.timeout_s


class ApplicationRunner:
    """The application of one drill. If there is none and the drill `needs_watcher`, that follows the workers.

    `can_recover` is false if there is nothing to wait for, or if the drill has already waited in vain.
    """

    def __init__(self, application: Application, target: Target, recorder: Recorder, needs_watcher: bool) -> None:
        self._application = application
        self._target = target
        self._recorder = recorder
        self._has_budget = recorder.recording.has_budget
        self._calm_s = CALM_S if self._has_budget else 0.0
        tokens = secrets_in(application.probe_headers, application.urls, [page.body for page in application.pages])
        self._secrets = tokens | with_url_forms(
            key for each in target.processes if (key := target.options_of(each).password)
        )
        pages = named_pages([*application.probe, *application.must_work], tokens)
        self._names = [name for name, _ in pages.values()]
        self._record = ApplicationRecord(
            allowed_errors=application.allowed_errors if self._has_budget else application.allowed_errors or 0,
            must_work=[pages[text][0] for text in application.must_work],
            probe_rate=application.probe_rate,
            probe_timeout_s=application.probe_timeout_s,
        )
        self._browser = Browser(application.probe_timeout_s, application.probe_headers)
        self._prober = Prober(dict(pages.values()), self._browser, recorder, self._record)
        self._variables: dict[str, str] = {}
        self._command: ShellCommand | None = None
        self._exited = trio.Event()
        self._load_exited = trio.Event()
        self._awaits_ready_text = bool(application.ready)
        self.watcher: Watcher | None = None
        if target.has_relay and (application.run or needs_watcher):
            layout = _layout(target, OWN_NAME if application.run else "", tokens)
            self.watcher = Watcher(relay_of(target.group), layout, recorder, application.timeout_s, self._has_run_out)
            self.watcher.record.may_end = list(application.may_end)
            if application.learn_s is not None:
                self.watcher.learn_s = application.learn_s
            elif application.until_exit and not application.load:
                self.watcher.learn_s = BRIEF_LEARN_S
            self._record.traffic = self.watcher.record if application.run else None
            self._prober.count_requests = self._count_requests if application.run else None
        self._record.is_unobserved = not target.has_relay
        self.can_recover = self.watcher is not None or bool(application.urls)
        if application.run or application.urls or application.load or application.check:
            recorder.recording.application = self._record

    @asynccontextmanager
    async def started(self) -> AsyncIterator[None]:
        """Run the command until the block ends. Raises LocalServerError if it does not get ready."""
        # The watch begins afterwards, so that the setup's traffic does not count as the application's.
        if self._application.setup and has_failed(setup := await self._run_to_end(self._application.setup)):
            raise LocalServerError(self._error_text(f"the setup {ending(setup)}", setup.output))
        if self.watcher is not None:
            await self.watcher.start()
        if not self._application.run:
            if problem := await self._wait_until_ready(None):
                raise LocalServerError(self._error_text(problem))
            yield
            return
        run = self._record.run = CommandRecord(self._application.run)
        async with AsyncExitStack() as stack:
            urls = self._application.urls
            if any(url.startswith("/") for url in urls) or (self._application.load and not urls):
                port = free_port()
                stack.callback(release_ports, [port])
                self._variables["PORT"] = str(port)
                self._prober.origin = f"http://{LOOPBACK}:{port}"
            variables = await self._environment()
            # With --on or a port that the user has chosen, other containers can have these addresses too.
            if self._application.uses_docker and self._target.has_relay and not self._target.has_chosen_ports:
                addresses = [variables[name] for name in ADDRESS_VARIABLES if name in variables]
                await stack.enter_async_context(containers_ended(addresses))
            has_connected = await self._connection_test(stack)
            async with (
                trio.open_nursery() as nursery,
                run_in_shell(
                    self._application.run, variables, partial(self._add_application_line, run)
                ) as self._command,
            ):
                nursery.start_soon(self._record_exit, self._command, run, self._exited)
                problem = await self._wait_until_ready(has_connected)
                if not problem:
                    yield
        if problem:
            needs_advice = self._application.uses_docker and not self._application.docker_bridge
            raise LocalServerError(self._error_text(problem, run.output) + f"\n{_CONTAINER_ADVICE}" * needs_advice)

    @asynccontextmanager
    async def probing(self) -> AsyncIterator[None]:
        """Send probes and run the load during the block, and afterwards until the probes succeed or time is up."""
        stop = trio.Event()
        async with self._loading(), trio.open_nursery() as nursery:
            if self._application.urls:
                nursery.start_soon(self._prober.run, stop)
            yield
            since_s = self._recorder.now_s() - self._calm_s
            with trio.move_on_after(self._application.recovery_limit_s + round(2 * self._probe_pause_s)):
                while self.can_recover and self._failing(since_s) and not self._is_hopeless():  # noqa: ASYNC110
                    await trio.sleep(_INTERVAL_S)
            if (failing := self._failing(since_s)) and self.can_recover and self._has_budget:
                self._give_up(failing)
            # The probes that are on their way count only if the verdict is still open.
            if not failing or (self._has_budget and any(each.error for each in self._record.probes[-1:])):
                nursery.cancel_scope.cancel()
            stop.set()

    async def recovered(self) -> None:
        """Wait until the application works again, has ended, or is out of time. Call it when the servers work."""
        pause_s = max(self._probe_pause_s, self.watcher.slowest_pause_s if self.watcher else 0)
        started_s, limit_s = self._recorder.now_s(), self._application.recovery_limit_s + round(2 * pause_s)
        has_noted = False
        while self.can_recover:
            left_s = started_s + limit_s - self._recorder.now_s()
            self._recorder.begin("waiting for the application to recover", left_s, is_limit=True)
            is_over = self._is_hopeless() or self._recorder.now_s() > started_s + limit_s
            has_run_out = self._has_run_out()
            works = self.watcher is None or await self.watcher.has_recovered(limit_s)
            failing = self._failing(started_s)
            if works and not failing:
                self._recorder.begin("the application has recovered")
                return
            if is_over or (has_run_out and not failing):
                self._give_up(failing)
            elif not has_noted and self._recorder.now_s() > started_s + _NOTE_AFTER_S:
                self._recorder.add_event(
                    "drill", NOTE, f"the servers work; the application has {limit_s:g} s to follow"
                )
                has_noted = True
            await trio.sleep(_RECOVERY_INTERVAL_S)

    async def settle(self, has_waited: bool) -> None:
        """Wait for the application if the servers have only now recovered, or if a node's return has misled it."""
        if self._application.urls:
            await trio.sleep(_AFTER_RETURN_S)
        if not has_waited or (self.watcher is not None and await self.watcher.is_refused()):
            await self.recovered()
        if self.watcher is not None:
            await self.watcher.finish()

    async def finish(self) -> None:
        """Stop the command and run the check. With probes or a load, the application still runs during the check."""
        if self._application.until_exit and self._record.run is not None and not self._application.load:
            self._recorder.begin("waiting for the application's end", self._application.timeout_s, is_limit=True)
            with trio.move_on_after(self._application.timeout_s):
                await self._exited.wait()
            self._record.run.timed_out = not self._exited.is_set()
        if not (self._application.urls or self._application.load):
            await self._stop()
        if self._application.check:
            self._recorder.begin("running the check", self._application.timeout_s, is_limit=True)
            check = self._record.check = await self._run_to_end(self._application.check)
            if check.status in _NOT_STARTED:
                raise CannotRun(self._error_text(f"the check {ending(check)}, so it has not started", check.output))
        await self._stop()

    def hide_secrets(self) -> None:
        recording = self._recorder.recording
        parts = recording.application, recording.events
        recording.application, recording.events = without_secrets(parts, self._secrets, self._browser.received_cookies)

    def _error_text(self, problem: str, output: Sequence[Line] = ()) -> str:
        """Return the problem with the end of a command's output, without secrets."""
        lines = list(output[-_LINES_IN_ERROR:])
        # In most languages, the last lines of a crash are only its frames.
        if (error := likely_error(find_errors(output))) and error not in lines:
            lines[0] = error
        shown = without_secrets([Line(0, problem), *lines], self._secrets, self._browser.received_cookies)
        return "\n".join(line.text for line in shown)

    @property
    def _probe_pause_s(self) -> float:
        """The time between two probes of one URL."""
        return len(self._names) / (self._record.probe_rate or math.inf)

    def _has_run_out(self) -> bool:
        """Return whether the application has ended, or the load that has given it work."""
        return self._exited.is_set() or self._load_exited.is_set()

    def _is_hopeless(self) -> bool:
        # A rate limit can last for a minute, and the standard drill is not judged after it anyway.
        return self._exited.is_set() or (self._has_budget and has_outrun_limit(self._record))

    def _failing(self, since_s: float) -> list[str]:
        """Return the URLs whose probes have not yet shown that they work after this time."""
        return [url for url in self._names if not works_again(self._record.probes, url, since_s, self._calm_s)]

    def _give_up(self, failing: list[str]) -> None:
        self.can_recover, self._record.has_probe_timed_out, self._record.unrecovered = False, bool(failing), failing

    @asynccontextmanager
    async def _loading(self) -> AsyncIterator[None]:
        if not (text := self._application.load):
            yield
            return
        load = self._record.load = CommandRecord(text)
        variables = await self._environment()
        async with (
            trio.open_nursery() as nursery,
            run_in_shell(text, variables, partial(self._recorder.add_line, load)) as shell,
        ):
            nursery.start_soon(self._follow_load, shell, load)
            yield
            if self._application.until_exit:
                self._recorder.begin("waiting for the load's end", self._application.timeout_s, is_limit=True)
                with trio.move_on_after(self._application.timeout_s):
                    await self._load_exited.wait()
                load.timed_out = not self._load_exited.is_set()
            load.was_stopped = not self._load_exited.is_set()

    async def _follow_load(self, shell: ShellCommand, load: CommandRecord) -> None:
        """Raise CannotRun if the load fails before any fault can have caused that."""
        status = await shell.wait()
        if status and not shell.was_stopped and self._recorder.now_s() < self._recorder.recording.baseline_s:
            await shell.wait_for_output()
            raise CannotRun(
                self._error_text(f"the load ended with status {status} before the first fault", load.output)
            )
        await self._record_exit(shell, load, self._load_exited)

    def _add_application_line(self, run: CommandRecord, text: str) -> None:
        if self._application.ready in text:
            self._awaits_ready_text = False
        self._recorder.add_line(run, text)

    async def _count_requests(self) -> int:
        summary = await trio.to_thread.run_sync(relay_of(self._target.group).summary)
        return summary.successes + sum(summary.errors.values())

    async def _connection_test(self, stack: AsyncExitStack) -> Callable[[], Awaitable[bool]]:
        """Return a function that tells whether a client has connected since now."""
        if self.watcher is not None:
            return self.watcher.has_connected
        nodes = [
            ServerConnection(process.name, process.address, _NODE_TIMEOUT_S, self._target.options_of(process))
            for process in self._target.processes
            if not process.is_sentinel
        ]
        for node in nodes:
            stack.push_async_callback(node.close)
        connections = await _count_connections(nodes)

        async def has_connected() -> bool:
            return await _count_connections(nodes) > connections

        return has_connected

    async def _environment(self) -> dict[str, str]:
        return await trio.to_thread.run_sync(self._target.environment) | self._variables

    async def _record_exit(self, command: ShellCommand, record: CommandRecord, exited: trio.Event) -> None:
        record.status = await command.wait()
        record.ended_s = self._recorder.now_s()
        exited.set()

    async def _wait_until_ready(self, has_connected: Callable[[], Awaitable[bool]] | None) -> str:
        """Wait for the text of --ready, and then for responses or a new connection. Return why there was none."""
        urls = self._names
        reason = f"{self._prober.address(urls[0])} does not respond" if urls else ""
        with trio.move_on_after(self._application.timeout_s) as waiting:
            while self._awaits_ready_text and not self._exited.is_set():  # noqa: ASYNC110
                await trio.sleep(_INTERVAL_S)
            while not self._exited.is_set() and (reason := await self._why_not_ready(has_connected)):  # noqa: ASYNC110
                await trio.sleep(_INTERVAL_S)
        if self._record.run is not None and self._exited.is_set():
            return f"the application ended with status {self._record.run.status} before the first fault"
        if self._awaits_ready_text:
            reason = "it has not printed a line with the text of --ready, or has not flushed its output"
        if waiting.cancelled_caught:
            reason = reason or "it has not connected to $REDIS_URL"
            return f"the application is not ready after {self._application.timeout_s:g} s (--timeout): {reason}"
        if urls:
            self._record.url = self._prober.address(urls[0])
            # With a named scenario, --allow-errors counts the errors of one caller, who waits for each response.
            if self._record.probe_rate is None and (self._has_budget or self._application.allowed_errors is None):
                self._record.probe_rate = await self._prober.bearable_rate()
        return ""

    async def _why_not_ready(self, has_connected: Callable[[], Awaitable[bool]] | None) -> str:
        application = self._application
        if application.urls:
            return await self._prober.first_error()
        if application.load and application.run:
            # Many services connect to Redis only for the first request, which the load has yet to send.
            if application.ready or await _is_listening(int(self._variables["PORT"])):
                return ""
            if "PORT" in application.run + application.load or (has_connected and not await has_connected()):
                return "it does not listen on $PORT; if it has another port, add --probe or --ready"
        return "" if has_connected is None or await has_connected() else "it has not connected to $REDIS_URL"

    async def _stop(self) -> None:
        if self._command is not None and self._record.run is not None and not self._exited.is_set():
            self._record.run.was_stopped = True
            self._recorder.begin("stopping the application")
            await self._command.stop()
            await self._exited.wait()

    async def _run_to_end(self, text: str) -> CommandRecord:
        record = CommandRecord(text)
        async with run_in_shell(text, await self._environment(), partial(self._recorder.add_line, record)) as command:
            with trio.move_on_after(self._application.timeout_s) as waiting:
                await command.wait()
        record.timed_out = record.was_stopped = waiting.cancelled_caught
        record.status = await command.wait()
        record.ended_s = self._recorder.now_s()
        return record


async def _is_listening(port: int) -> bool:
    try:
        async with await trio.open_tcp_stream(LOOPBACK, port) as stream:
            # Docker accepts connections at a published port at once, and closes them until the container listens.
            with trio.move_on_after(_HANG_UP_S):
                return bool(await stream.receive_some())
            return True
    except (OSError, trio.BrokenResourceError):
        return False


def _layout(target: Target, own_name: str, tokens: set[str]) -> WatchedServers:
    plan = plan_of(target.group)
    proxy = plan.proxies[0].port if plan.proxies else None
    return WatchedServers(
        [last for _, last in target.shards], [each.port for each in plan.sentinels], proxy, own_name, list(tokens)
    )


async def _count_connections(nodes: list[ServerConnection]) -> int:
    """Return how many connections the nodes have accepted since their start."""
    texts = [await node.call("INFO", "stats") for node in nodes]
    return sum(int(text.partition(b"total_connections_received:")[2].split()[0]) for text in texts)
