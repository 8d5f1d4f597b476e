"""The generator of the client's stubs and blocking modules."""

import subprocess
import sys

import pytest

from cluster_client import generate

pytestmark = pytest.mark.long

ASYNC = '''"""Commands for `async with`: `await c.get(key)`."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

from trivet_client import errors, runtime
from trivet_client.commands import Commands
from trivet_client.commands.base import Result, V
from trivet_client.recipes.lock import Lock


class Client(Commands[V]):
    async def __aiter__(self) -> AsyncIterator[Iterator[V]]:
        async with Lock(runtime, errors) as lock:
            yield (await anext(lock)).name, str(await anext(lock)).upper()

    def call(self, function: Callable[[], Awaitable[list[V]]]) -> Result[dict[V, list[V]]]: ...
'''

BLOCKING = '''"""Commands for `with`: `c.get(key)`."""

from collections.abc import Callable, Iterator

from trivet_client import errors
from trivet_client.commands.base import V
from trivet_client.commands.blocking import BlockingCommands
from trivet_client.sync import runtime
from trivet_client.sync.recipes.lock import Lock


class Client(BlockingCommands[V]):
    def __iter__(self) -> Iterator[Iterator[V]]:
        with Lock(runtime, errors) as lock:
            yield next(lock).name, str(next(lock)).upper()

    def call(self, function: Callable[[], list[V]]) -> dict[V, list[V]]: ...
'''


def test_generated_files_are_current():
    run = subprocess.run([sys.executable, generate.__file__, "--check"], capture_output=True, text=True, check=False)
    assert run.returncode == 0, run.stderr


def test_blocking_copy():
    copy = generate.blocking_copy(ASYNC, ["runtime.py", "recipes/lock.py"])
    assert generate.formatted(copy, "sync/client.py") == BLOCKING
