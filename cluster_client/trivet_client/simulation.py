"""What a simulation must know of the clients, and how it keeps a crashed worker from using one."""

import contextlib
from collections.abc import Callable, Iterator

from trivet_client.core.machine import Job
from trivet_client.shells.blocking import BlockingShell
from trivet_client.shells.shell import SHELLS


def has_deadline() -> bool:
    """Return whether a caller of any client waits for something that ends by itself."""
    machines = [shell.machine for shell in list(SHELLS) if not shell.is_closed]
    jobs = (job for machine in machines for job in machine.jobs | machine.parked)
    return any(job.waiter is not None and not job.is_endless() for job in jobs)


@contextlib.contextmanager
def calls_checked(check: Callable[[], None]) -> Iterator[None]:
    """Call `check` before a blocking client takes a job, which any of its threads could send afterwards."""
    run = BlockingShell.run

    def checked_run(self: BlockingShell, job: Job) -> None:
        check()
        run(self, job)

    BlockingShell.run = checked_run  # type: ignore[method-assign]
    try:
        yield
    finally:
        BlockingShell.run = run  # type: ignore[method-assign]
