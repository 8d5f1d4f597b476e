"""Drills the applications of examples/gallery, with the options and causes from the table of its README."""

import json
import re
import shlex
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from tests.support.manual import ROOT, run_block
from tests.support.programs import GO_VARIABLES, require

GALLERY = ROOT / "examples/gallery"
# By client: the command of an application, and the libraries that it needs.
_CLIENTS = {
    "redis-rb": ("ruby {}.rb", ["ruby-redis"]),
    "phpredis": ("php {}.php", ["php-redis"]),
    "redigo": ("go run {}.go", ["redigo"]),
    "redis-py": ("python {}.py", []),
}
# If an application never recovers, its drill waits for the whole limit. A twin has time for a stalled machine.
_LIMITS = {"broken": "--recovery-timeout 5", "mended": "--probe-timeout 60"}
_ROW = re.compile(r"^\| `(.+?)` \| (.+?) \| .+? \| `(.+?)` \| `(.+?)` \|$", re.MULTILINE)


class Pair(NamedTuple):
    """A row of the table: a broken application and its mended twin."""

    directory: str
    client: str
    options: str
    cause: str


class Outcome(NamedTuple):
    """The end of one drill. `application` is that part of the JSON report."""

    status: int
    application: dict
    output: str


PAIRS = {row[0]: Pair(*row) for row in _ROW.findall((GALLERY / "README.md").read_text())}


def check_pair(pair, seed, tmp_path):
    """Assert that the broken application fails with its cause, and that its twin passes."""
    require(*_CLIENTS[pair.client][1])
    if pair.client == "redigo":
        # The first build also compiles Go's libraries, which can outlast a drill's wait for its application.
        run_block("go build -o /dev/null mended.go", GALLERY / pair.directory, **GO_VARIABLES)
    # Drills mostly wait, so both run at once.
    with ThreadPoolExecutor() as pool:
        broken, mended = pool.map(lambda twin: _drill(pair, twin, seed, tmp_path / twin), ["broken", "mended"])
    assert (broken.status, broken.application["result"]) == (1, "failed"), broken.output
    assert broken.application["cause"] == pair.cause, broken.output
    assert broken.application["remedy"] in " ".join(broken.output.split())
    assert (mended.status, mended.application["result"]) == (0, "passed"), mended.output


def _drill(pair, twin, seed, directory):
    directory.mkdir()
    options = ["--run", _CLIENTS[pair.client][0].format(twin), "--seed", str(seed), "--report", str(directory)]
    # The drill ends by itself if the application exits, or if it recovers and only its check fails.
    limit = "" if pair.cause in ("exited", "repeated-write") else _LIMITS[twin]
    command = f"trivet drill {pair.options} {limit} {shlex.join(options)}; echo $?"
    # SIGTERM keeps `go run` from removing its temporary files.
    output = run_block(command, GALLERY / pair.directory, check=False, GOTMPDIR=directory, **GO_VARIABLES)
    (directory / "drill.log").write_text(output)
    reports = list(directory.glob("*.json"))
    assert len(reports) == 1, output
    return Outcome(int(output.split()[-1]), json.loads(reports[0].read_text())["application"], output)
