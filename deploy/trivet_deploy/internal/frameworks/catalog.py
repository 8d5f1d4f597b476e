"""The frameworks of the drill. Their workers have the default settings, except for the number of processes."""

import importlib.machinery
import importlib.util
from pathlib import Path
from typing import Final

import attrs

PROGRAMS: Final = f"{__package__}.programs"


@attrs.frozen
class Framework:
    """A framework and its program.

    package     what must be installed
    worker      the arguments of `python -m` that start a worker, with `{}` for the program; empty if there is none
    commands    those by which it sends and fetches jobs. The drill loses their replies
    directory   has the package and its own redis-py, if these are not in this environment
    """

    name: str
    package: str
    worker: str
    commands: tuple[str, ...]
    directory: Path | None = None

    @property
    def program(self) -> str:
        return f"{PROGRAMS}.with_{self.name.replace('-', '_')}"

    @property
    def is_installed(self) -> bool:
        if self.directory is not None:
            return importlib.machinery.PathFinder.find_spec(self.package, [str(self.directory)]) is not None
        return all(importlib.util.find_spec(package) for package in (self.package, "redis"))


_CELERY_WORKER: Final = "celery -A {} worker --concurrency 1"
FRAMEWORKS: Final = {
    framework.name: framework
    for framework in (
        Framework("celery", "celery", _CELERY_WORKER, ("LPUSH", "BRPOP")),
        Framework("rq", "rq", "rq.cli worker -c {}", ("RPUSH", "BLMOVE")),
        Framework("dramatiq", "dramatiq", "dramatiq {} --processes 1", ("EVALSHA",)),
        Framework("huey", "huey", "huey.bin.huey_consumer {}.huey", ("LPUSH", "BRPOP")),
        Framework("django", "django", "", ("SET",)),
        # Its caller waits for messages of pub/sub.
        Framework("celery-results", "celery", _CELERY_WORKER, ("LPUSH", "BRPOP", "PUBLISH")),
        Framework("arq", "arq", "arq {}.WORKER", ("WATCH", "EXISTS", "PSETEX")),
    )
}
