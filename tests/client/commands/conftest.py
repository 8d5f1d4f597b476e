"""Runs each test of a command with bytes and str, with RESP3 and RESP2, directly and in a pipeline.

`c` has the commands: it is a client or a pipeline. `await check(c.get("key"), b"value")` runs one of them.
"""

import inspect
from contextlib import asynccontextmanager

import attrs
import pytest

from tests.support.shells import Entered

# Each two of the three choices come in all their combinations. Each mode runs on one shell.
MODES = [
    pytest.param("asyncio", "bytes-resp3-direct"),
    pytest.param("asyncio", "str-resp3-pipeline"),
    pytest.param("sync", "bytes-resp2-pipeline", marks=pytest.mark.long),
    pytest.param("sync", "str-resp2-direct", marks=pytest.mark.long),
]


def pytest_generate_tests(metafunc):
    if "check" in metafunc.fixturenames:
        metafunc.parametrize(("shell", "check"), MODES, indirect=True)


class Checker:
    """Runs a command, compares its result with the expected one in value and type, and returns the result.

    Expected bytes stand for str if the client decodes. At any depth, a type stands for its instances, a range for its
    numbers, and a function for the values for which it returns true.
    """

    def __init__(self, mode):
        self.decodes = "str" in mode
        self._protocol = 2 if "resp2" in mode else 3
        self._queues = "pipeline" in mode
        self._pipeline = None

    @property
    def options(self):
        return {"decode_responses": self.decodes, "protocol": self._protocol}

    @asynccontextmanager
    async def commands_of(self, client):
        async with client:
            self._pipeline = client.pipeline() if self._queues else None
            yield self._pipeline if self._queues else client

    async def __call__(self, call, expected):
        if self._pipeline is not None:
            await self._pipeline.execute()
        # A blocking client's BitField has no async twin, and returns the result itself.
        result = await call if inspect.isawaitable(call) else call
        self._compare(result, expected)
        return result

    def text(self, value):
        """Return bytes in the form that the client returns them in."""
        return value.decode() if self.decodes and isinstance(value, bytes) else value

    def _compare(self, result, expected):
        expected = self.text(expected)
        if isinstance(expected, type):
            assert type(result) is expected
        elif isinstance(expected, range):
            assert type(result) is int and result in expected
        elif callable(expected):
            assert expected(result), result
        else:
            assert type(result) is type(expected), (result, expected)
            self._compare_parts(result, expected)

    def _compare_parts(self, result, expected):
        if attrs.has(type(expected)):
            self._compare(attrs.astuple(result, recurse=False), attrs.astuple(expected, recurse=False))
        elif isinstance(expected, set):
            self._compare(sorted(result), sorted(expected))
        elif isinstance(expected, dict):
            self._compare(sorted(result.items()), sorted(expected.items()))
        elif isinstance(expected, list | tuple):
            assert len(result) == len(expected), (result, expected)
            for pair in zip(result, expected, strict=True):
                self._compare(*pair)
        else:
            assert result == (pytest.approx(expected, rel=1e-3) if isinstance(expected, float) else expected)


@pytest.fixture
def check(request):
    return Checker(request.param)


@pytest.fixture
def client(shell, cluster, check):
    return Entered(lambda: shell.ClusterClient(cluster.startup_nodes, **check.options))


@pytest.fixture
def c(client, check):
    return Entered(lambda: check.commands_of(client.open()))


@pytest.fixture
def single(shell, server, check):
    """Like `c`, for a server outside cluster mode."""
    return Entered(lambda: check.commands_of(shell.Client(*server.address, client_name="me", **check.options)))
