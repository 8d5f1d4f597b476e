"""Waiting and counting for tests of the client, on any of its shells."""

import inspect
import re
import socket
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Final

import anyio

from tests.support.processes import HOST, call, read_replies
from tests.support.shells import USABLE_SHELLS, Shell
from trivet_wire.connection import encode_request

PATIENCE_S: Final = 20.0


async def eventually(function: Callable[[], Any], expected: Any = True) -> None:
    """Wait until the function, which can be async, returns `expected`."""
    deadline = anyio.current_time() + PATIENCE_S
    while True:
        result = function()
        if inspect.isawaitable(result):
            result = await result
        if result == expected:
            return
        assert anyio.current_time() < deadline, f"still {result!r}, not {expected!r}"
        await anyio.sleep(0.005)


async def first_message(subscription: Any, publish: Callable[[], Awaitable[Any]]) -> Any:
    """Publish again and again until the subscription has a message. Return it."""
    with anyio.fail_after(PATIENCE_S):
        while True:
            await publish()
            if message := await subscription.get_message(0.02):
                return message


def calls_of(port: int, command: str) -> int:
    """Return how often a server has run a command."""
    found = re.search(rf"cmdstat_{command}:calls=(\d+)", call(port, "INFO", "commandstats").decode())
    return int(found[1]) if found else 0


def blocked_clients(port: int) -> int:
    return int(re.findall(rb"\nblocked_clients:(\d+)", call(port, "INFO", "clients"))[0])


def kill_clients(port: int, *filters: str) -> None:
    """Close connections. Trivet can reply before their sockets are closed, so one more request follows."""
    assert call(port, "CLIENT", "KILL", *filters) > 0
    call(port, "PING")


def kill_clients_beyond_backlog(port: int, *filters: str) -> None:
    """Close connections, and write so much in the same step that no node can tell what they have missed."""
    size = int(call(port, "CONFIG", "GET", "repl-backlog-size")[1])
    requests = [["MULTI"], ["CLIENT", "KILL", *filters], ["SET", "flood", "x" * 2 * size], ["DEL", "flood"], ["EXEC"]]
    with socket.create_connection((HOST, port), PATIENCE_S) as connection:
        connection.sendall(b"".join(map(encode_request, requests)))
        assert read_replies(connection, len(requests))[-1][0] > 0
    call(port, "PING")


def around_one_fault(fault: Callable[[], object], *checks: Callable[..., Awaitable[None]]) -> None:
    """Run each check on each shell, all at the same time, so that they share one slow fault.

    A check gets its shell and an async function. That returns after all checks have called it and `fault` has run.
    """
    barrier = threading.Barrier(len(checks) * len(USABLE_SHELLS), fault, 2 * PATIENCE_S)

    def run(check: Callable[..., Awaitable[None]], shell: Shell) -> None:
        async def bounded() -> None:
            with anyio.fail_after(3 * PATIENCE_S):
                await check(shell, partial(anyio.to_thread.run_sync, barrier.wait))

        try:
            shell.run(bounded)
        except BaseException as error:
            barrier.abort()
            error.add_note(f"on the shell {shell.name}")
            raise

    with ThreadPoolExecutor(barrier.parties) as pool:
        runs = [pool.submit(run, check, Shell(name)) for check in checks for name in USABLE_SHELLS]
    errors = [error for each in runs if (error := each.exception())]
    if errors:
        group = BaseExceptionGroup("checks have failed", errors)
        raise group.split(threading.BrokenBarrierError)[1] or group
