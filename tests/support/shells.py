"""Runs one async test on each shell of the client, as programs do: by trio.run(), asyncio.run(), uvloop and threads.

A test under tests/client that uses the fixture `shell`, or a fixture built on it, runs on asyncio, in the long tier
also on the blocking shell, and for a release on trio:

    async def test_get(shell, cluster):
        async with shell.ClusterClient(cluster.startup_nodes) as client:
            assert await client.get("key") is None

Such tests use anyio for tasks, sleeps and timeouts. In place of an async fixture, one returns `Entered`.
The marker `shells("trio", "asyncio")` names the shells instead, and then trio runs in the long tier. Only tests about
shells, connections and cancellation name "uvloop", which runs for a release. A single shell has the tier of its test.
anyio never starts the event loop: it would tell the client which library runs, and programs do not.

Blocking objects are behind `Threaded`, which gives them the interface of their async twins. Each awaited call runs in a
thread, so concurrent tasks become concurrent threads. A cancelled call is abandoned, and its thread goes on.
"""

import asyncio
import functools
import importlib
import inspect
import logging
import math
import re
import sys
from collections.abc import Awaitable, Callable, Generator, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncExitStack, contextmanager
from typing import Any, Final

import anyio
import pytest
import trio
from attrs import frozen

from trivet_client.commands import Commands
from trivet_client.commands.queued import QueuedCommands

SHELLS: Final = ("trio", "asyncio", "uvloop", "sync")
USABLE_SHELLS: Final = tuple(name for name in SHELLS if name != "uvloop" or sys.platform != "win32")

_BLOCKING_PACKAGE: Final = "trivet_client.sync"
_END: Final = object()


@frozen
class Entered:
    """The value of a fixture that needs the test's event loop. The test gets what `async with open()` gives."""

    open: Callable[[], AbstractAsyncContextManager[Any]]


@frozen
class Shell:
    """One of SHELLS. Its other attributes are the public classes of the client, such as `ClusterClient` or `Lock`."""

    name: str

    def __getattr__(self, name: str) -> Any:
        package = importlib.import_module(_BLOCKING_PACKAGE if self.name == "sync" else "trivet_client")
        if not hasattr(package, name):
            package = importlib.import_module(f"{package.__name__}.recipes")
        return as_async(getattr(package, name))

    def run(self, test: Callable[..., Awaitable[None]], /, **fixtures: Any) -> None:
        """Run `test` in a new event loop."""

        async def main() -> None:
            anyio.to_thread.current_default_thread_limiter().total_tokens = math.inf
            async with AsyncExitStack() as stack:
                for name, value in fixtures.items():
                    if isinstance(value, Entered):
                        fixtures[name] = await stack.enter_async_context(value.open())
                await test(**fixtures)

        if self.name == "asyncio":
            asyncio.run(main())
        elif self.name == "uvloop":
            import uvloop  # noqa: PLC0415 (`make test` does not install it)

            uvloop.run(main())
        else:
            trio.run(main)


def run_in_shell(item: Any) -> None:
    """Let the shell run an async test, before pytest-trio takes it. An error in a thread or finalizer fails a test."""
    for warning in ("PytestUnhandledThreadExceptionWarning", "PytestUnraisableExceptionWarning"):
        item.add_marker(pytest.mark.filterwarnings(f"error::pytest.{warning}"), append=False)
    if "shell" in item.fixturenames and inspect.iscoroutinefunction(test := item.obj):
        item.obj = functools.wraps(test)(lambda **fixtures: item.funcargs["shell"].run(test, **fixtures))


@contextmanager
def collected_errors() -> Iterator[list[str]]:
    """Fail if a callback or a background task has raised. A test that expects such errors clears the list."""
    errors: list[str] = []

    class Collector(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            if record.name == "asyncio" or "background task" in record.getMessage():
                errors.append(self.format(record))

    logging.root.addHandler(collector := Collector(logging.ERROR))
    try:
        yield errors
    finally:
        logging.root.removeHandler(collector)
    assert not errors, "\n".join(errors)


class Threaded:
    """A blocking object or class with the interface of its async twin. `blocking` is the object itself."""

    def __init__(self, blocking: Any) -> None:
        self.__dict__["blocking"] = blocking

    def __getattr__(self, name: str) -> Any:
        value = getattr(self.blocking, "close" if name == "aclose" else name)
        return functools.partial(self._call, name, value) if inspect.isroutine(value) else as_async(value)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self.blocking, name, value)

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        name = "__init__" if isinstance(self.blocking, type) else "__call__"
        return self._call(name, self.blocking, *arguments, **options)

    async def __aenter__(self) -> Any:
        return await _in_thread(self.blocking.__enter__)

    async def __aexit__(self, *error: object) -> Any:
        with anyio.CancelScope(shield=True):
            return await _in_thread(self.blocking.__exit__, *error)

    def __aiter__(self) -> "Threaded":
        return Threaded(iter(self.blocking))

    async def __anext__(self) -> Any:
        item = await _in_thread(next, self.blocking, _END)
        if item is _END:
            raise StopAsyncIteration
        return item

    def __len__(self) -> int:
        return len(self.blocking)

    def __bool__(self) -> bool:
        return bool(self.blocking)

    def __repr__(self) -> str:
        return repr(self.blocking)

    def _call(self, name: str, function: Callable[..., Any], /, *arguments: Any, **options: Any) -> Any:
        options = {option: _as_blocking(value) for option, value in options.items()}
        call = functools.partial(function, *map(_as_blocking, arguments), **options)
        return _in_thread(call) if _is_awaited(_class_of(self.blocking), name) else as_async(call())


def as_async(value: Any) -> Any:
    """Return `value` behind `Threaded` if it can block, else unchanged."""
    blocks = _class_of(value).__module__.startswith(_BLOCKING_PACKAGE)
    return Threaded(value) if blocks or isinstance(value, Generator | AbstractContextManager) else value


def _as_blocking(argument: Any) -> Any:
    """Return an argument for blocking code. An async callback still runs in the test's event loop."""
    if isinstance(argument, Threaded):
        return argument.blocking
    if inspect.iscoroutinefunction(argument):
        token = anyio.lowlevel.current_token()
        return lambda *arguments: anyio.from_thread.run(argument, *map(as_async, arguments), token=token)
    return argument


async def _in_thread(function: Callable[..., Any], *arguments: Any) -> Any:
    return as_async(await anyio.to_thread.run_sync(function, *arguments, abandon_on_cancel=True))


def _class_of(value: Any) -> type:
    return value if isinstance(value, type) else type(value)


@functools.cache
def _is_awaited(blocking_class: type, name: str) -> bool:
    """Return whether the method `name` of the class's async twin returns a coroutine."""
    if not blocking_class.__module__.startswith(_BLOCKING_PACKAGE):
        return name == "aclose"
    module = importlib.import_module(blocking_class.__module__.replace(_BLOCKING_PACKAGE, "trivet_client"))
    twin = getattr(module, blocking_class.__name__)
    method = getattr(twin, name)
    if issubclass(twin, QueuedCommands) and method is getattr(Commands, name, None):
        return False
    result = str(inspect.signature(method).return_annotation)
    return inspect.iscoroutinefunction(method) or bool(re.match(r"[\w.]*\b(Coroutine|Awaitable|Result)\[", result))
