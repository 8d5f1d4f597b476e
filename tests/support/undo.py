"""For the tests of `trivet restore --until` and of docs/backup.md."""

import json
import re
import time

from tests.support.commands import run_trivet
from tests.support.manual import examples
from tests.support.processes import wait_until
from trivet_deploy.admin.undo.files import format_time

_ENTRY = re.compile(r"\b(?:flush|deletes|change)-\d+-\w+")


def covered_now(*directories):
    """Return the time of this call, once the files cover it. A starved node can need longer than the commands wait."""
    now = format_time(time.time_ns() // 10**6)

    def is_covered():
        spans = json.loads(run_trivet("aof", "--history", "--json", *directories).stdout)["coverage"]
        return any(span["from"] <= now <= span["until"] for span in spans)

    wait_until(is_covered, 120, "the files cover the moment")
    return now


def entry_names(output):
    return _ENTRY.findall(output)


def with_last_entry(commands, output):
    """Return commands of the guide with the last name that `trivet aof --history` has printed."""
    assert entry_names(output), output
    return _ENTRY.sub(entry_names(output)[-1], commands)


def compose_commands():
    """Return the command that finds a flush, and the one that undoes it."""
    [commands] = examples("docs/backup.md", "sh", "In Compose")
    return commands.splitlines()
