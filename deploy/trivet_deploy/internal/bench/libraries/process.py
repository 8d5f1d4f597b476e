"""The process of a load. It reads a count from each line of its input, does so much work, and answers with a line."""

import os
import pkgutil
import select
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.libraries.loads import Load, Work
from trivet_deploy.internal.bench.servers import Server

_TIMEOUT_S: Final = 120.0
_DONE: Final = b"done\n"


@contextmanager
def started(load: Load, server: Server, folder: Path) -> Iterator[Work]:
    """Run a load in a new process, with its log in `folder`. The yielded function raises BenchError."""
    log_path = folder / f"load-{server.port}.log"
    command = [sys.executable, "-m", __name__, load.function, str(server.port)]
    with (
        log_path.open("wb") as log,
        subprocess.Popen(
            command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, start_new_session=True
        ) as process,
    ):

        def work(count: int) -> None:
            assert process.stdin is not None and process.stdout is not None
            try:
                process.stdin.write(b"%d\n" % count)
                if select.select([process.stdout], [], [], _TIMEOUT_S)[0] and process.stdout.readline() == _DONE:
                    return
            except BrokenPipeError:
                pass
            raise BenchError(f"{load.name} on {server.name} failed:\n{log_path.read_text(errors='replace')[-4000:]}")

        try:
            yield work
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def _serve(function: str, port: int) -> None:
    # What the libraries print goes to the log.
    answers = os.dup(sys.stdout.fileno())
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
    try:
        with contextmanager(pkgutil.resolve_name(f"{__package__}.{function}"))(port) as work:
            for line in sys.stdin:
                work(int(line))
                os.write(answers, _DONE)
    except Exception as error:
        sys.excepthook(type(error), error, error.__traceback__)
    finally:
        # The workers must end too, also if the benchmark was killed. This process leads their group.
        sys.stderr.flush()
        os.killpg(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    _serve(sys.argv[1], int(sys.argv[2]))
