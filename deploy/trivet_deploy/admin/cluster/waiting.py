"""Waits until a step has had its effect."""

from collections.abc import Awaitable, Callable
from typing import Final

from trivet_deploy.admin.cluster.view import ClusterProblem
from trivet_deploy.admin.queries.connection import UNREACHABLE, describe
from trivet_deploy.admin.queries.runtime import TRIO, Runtime
from trivet_wire.connection import ErrorReply

_POLL_INTERVAL_S: Final = 0.1
_TIMEOUT_S: Final = 20.0


async def wait_until_none(
    find_problem: Callable[[], Awaitable[str]], timeout_s: float = _TIMEOUT_S, runtime: Runtime = TRIO
) -> None:
    """Wait until there is no problem. Raises ClusterProblem if that takes too long."""
    deadline = runtime.now_s() + timeout_s
    while True:
        try:
            problem = await find_problem()
        except (*UNREACHABLE, ErrorReply) as error:
            problem = describe(error)
        if not problem:
            return
        if runtime.now_s() > deadline:
            raise ClusterProblem(problem)
        await runtime.sleep(_POLL_INTERVAL_S)
