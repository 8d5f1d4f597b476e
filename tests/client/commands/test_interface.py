"""The typed methods as a whole: each command has one, each has a test, and type checkers know their results."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.node import TestNode, parse_replies
from tests.support.samples import DATA_SAMPLES, ROWS, sender
from trivet_client.arguments import encode_argument
from trivet_client.broadcast import BroadcastCommands
from trivet_client.commands import Commands
from trivet_wire.connection import encode_request

HERE = Path(__file__).parent
METHODS = {name for name in dir(Commands) + dir(BroadcastCommands) if not name.startswith(("_", "execute"))}

DATA_CATEGORIES = ("keyspace", "string", "bitmap", "hyperloglog", "hash", "list", "set", "sortedset", "geo", "stream")
DATA_CATEGORIES += ("json", "search")
# Only clients have scan(), and geosearch() covers the next two. The others are for servers and their operators.
WITHOUT_METHOD = {"scan", "georadius_ro", "georadiusbymember_ro", "migrate", "restore-asking", "pfdebug", "pfselftest"}
# Deprecated, or for operators.
WITHOUT_METHOD |= {"json_forget", "json_resp", "json_numpowby", "json_debug_memory", "ft_drop"}
WITHOUT_METHOD |= {"ft_dump", "ft_config_get", "ft_config_set", "scandigests"}
# ft_aggregate_iter() sends these to the cursor's node.
WITHOUT_METHOD |= {"ft_cursor_read", "ft_cursor_del"}


class OnEngine(Commands):
    """Runs each command on a node without sockets, and keeps its request."""

    def __init__(self, send):
        self.send = send
        self.requests = []

    def _run(self, convert, *arguments):
        self.requests.append([encode_argument(each) for each in arguments])
        (reply,) = self.send(encode_request(self.requests[-1]))
        return convert(reply)


def method_of(command):
    return "delete" if command == "del" else re.sub(r"[|.]_?", "_", command)


def methods_without_a_test():
    tests = "".join(path.read_text() for path in HERE.glob("test_*.py"))
    return METHODS - set(re.findall(r"\b(?:c|client|single)\.(\w+)", tests))


@pytest.mark.parametrize("method", sorted({"getdel", "hsetnx", *methods_without_a_test()}))
def test_a_method_without_a_test_sends_the_sample_of_its_command(method):
    """A method whose parameters are not simply the words of its request needs a test in this directory."""
    (command,) = [name for name in DATA_SAMPLES if method_of(name) == method]
    for sample in DATA_SAMPLES[command]:
        commands = OnEngine(sender(TestNode()))
        (request,) = parse_replies(sample.prepare(commands.send))
        getattr(commands, method)(*request[len(command.split("|")) :])
        assert commands.requests == [request]


def test_each_command_on_data_has_a_method():
    commands = {
        name for name, row in ROWS.items() if set(row.categories) & set(DATA_CATEGORIES) and not row.subcommands
    }
    assert {method_of(name) for name in commands if "|help" not in name} - METHODS <= WITHOUT_METHOD


@pytest.mark.release
def test_types_of_results_for_pyright(tmp_path):
    """mypy checks the same file in `make lint`, where it has read the client already."""
    sources = [str(HERE.parents[2] / name) for name in ("cluster_client", "wire")]
    (tmp_path / "pyrightconfig.json").write_text(json.dumps({"extraPaths": sources}))
    shutil.copy(HERE / "typed_calls.py", tmp_path)
    # With --outputjson, pyright does not ask for a newer version of itself.
    pyright = [sys.executable, "-m", "pyright", "--outputjson", "--pythonpath", sys.executable]
    run = subprocess.run(pyright, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert run.returncode == 0, run.stdout + run.stderr
    assert json.loads(run.stdout)["summary"]["filesAnalyzed"] == 1
