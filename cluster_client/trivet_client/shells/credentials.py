"""Calls the user's function `credentials` outside the shell's own work. `core/login.py` decides when."""

from collections.abc import Awaitable, Callable
from functools import partial
from inspect import isawaitable, iscoroutine, iscoroutinefunction
from typing import Any, Protocol

from trivet_client.arguments import pack_command
from trivet_client.core.link import OnCredentials
from trivet_client.core.login import NoCredentials, auth_request
from trivet_client.options import Credentials


class Starter(Protocol):
    """What a call needs from its shell."""

    def post(self, function: Callable[[], object]) -> bool: ...

    def start_thread(self, function: Callable[[], object]) -> None: ...

    def start_task(self, function: Callable[[], Awaitable[None]]) -> Callable[[], object]: ...


class CredentialsCall:
    """One call, which starts at once. The shell passes its result or a NoCredentials to `on_end`."""

    def __init__(self, shell: Starter, function: Callable[[], Any], on_end: OnCredentials) -> None:
        self._shell = shell
        self._on_end = on_end
        self._is_cancelled = False
        self._cancel_task: Callable[[], object] = lambda: None
        if iscoroutinefunction(function):
            self._cancel_task = shell.start_task(partial(self._await, function))
        else:
            shell.start_thread(partial(self._call, function))

    def cancel(self) -> None:
        self._is_cancelled = True
        self._cancel_task()

    def _call(self, function: Callable[[], Any]) -> None:
        try:
            result = function()
        except Exception as error:
            result = error
        if isawaitable(result):
            # For example, `lambda: fetch("app")` is no async function, but returns a coroutine.
            self._shell.post(partial(self._continue_in_task, result))
        else:
            self._end(result)

    def _continue_in_task(self, pending: Awaitable[Any]) -> None:
        if not self._is_cancelled:
            self._cancel_task = self._shell.start_task(partial(self._await, lambda: pending))
        elif iscoroutine(pending):
            pending.close()

    async def _await(self, function: Callable[[], Awaitable[Any]]) -> None:
        try:
            result = await function()
        except Exception as error:
            result = error
        self._end(result)

    def _end(self, result: Any) -> None:
        self._shell.post(partial(self._on_end, _checked(result)))


def _checked(result: Any) -> Credentials | NoCredentials:
    """A result and the text of an exception can contain a secret, so an error names only their class."""
    if isinstance(result, Exception):
        return NoCredentials(f"credentials() raised {type(result).__name__}")
    try:
        username, password = result
        pack_command(auth_request((username, password)))
    except (TypeError, ValueError):
        return NoCredentials(f"credentials() returned no (username, password) of text, but {type(result).__name__}")
    return username, password
