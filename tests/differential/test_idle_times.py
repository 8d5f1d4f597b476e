"""Commands that only look at a key leave its idle time as it is."""

import pytest

from tests.support.processes import ServerProcess

pytestmark = pytest.mark.long

_LOOKS = ("TTL k", "PTTL k", "EXISTS k", "TYPE k", "EXPIRETIME k", "OBJECT ENCODING k", "OBJECT REFCOUNT k")


def test_looks_are_no_uses(pair: tuple[ServerProcess, ServerProcess]) -> None:
    for server in pair:
        server.call("SET", "k", "v")
        # Trivet records uses from the first question on.
        server.call("OBJECT", "IDLETIME", "k")
        server.call("RESTORE", "k", 0, server.call("DUMP", "k"), "REPLACE", "IDLETIME", 1000)
        for look in _LOOKS:
            server.call(*look.split())
            assert server.call("OBJECT", "IDLETIME", "k") > 900, look
        server.call("GET", "k")
        assert server.call("OBJECT", "IDLETIME", "k") < 100
