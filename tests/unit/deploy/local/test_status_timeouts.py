"""The search for the holder of a port does not count as a server's silence."""

import pytest
import trio
import trio.testing

from trivet_deploy.admin.queries.connection import ServerConnection
from trivet_deploy.model.settings import Shape
from trivet_deploy.servers.launcher import status
from trivet_deploy.servers.launcher.plan import make_plan


def test_servers_are_ok_after_a_slow_search(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = trio.testing.MockClock(autojump_threshold=0)

    async def call(*_: object) -> bytes:
        with trio.fail_after(2):
            await trio.sleep(1)
        return b"role:master\r\n"

    monkeypatch.setattr(ServerConnection, "call", call)
    monkeypatch.setattr(status, "holder_of", lambda _: clock.jump(3))
    plan = make_plan(Shape(1, 2, 0, is_cluster=False), [7000, 7001, 7002], [])
    assert [row.state for row in trio.run(status.gather, plan, {}, clock=clock)] == [status.OK] * 3
