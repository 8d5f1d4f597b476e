"""The commands and code of docs/tour.md work as written."""

import json
import re
import shutil

import pytest

from tests.support.manual import ROOT, Shell, examples
from tests.support.processes import require_redis_server, wait_until

pytestmark = pytest.mark.long

SOURCES = ("wire", "node", "sentinel", "cluster_client", "deploy")
# The tests that fail if a list of commands lacks one.
OVER_ALL_COMMANDS = (
    "tests/client/commands/test_interface.py::test_each_command_on_data_has_a_method",
    "tests/client/test_command_table.py::test_the_known_commands_are_as_the_server_describes_them",
    "tests/differential/test_server_commands.py::test_every_row_of_the_command_table_is_that_of_redis",
    "tests/processes/node/commands/test_table.py",
    "tests/unit/node/commands/test_samples.py::test_every_command_has_a_sample_or_a_reason",
    "tests/unit/node/test_commands_page.py",
)
TOUR = (ROOT / "docs/tour.md").read_text()


@pytest.mark.release
def test_a_failover_can_be_followed(tmp_path):
    require_redis_server()
    start, find, follow, kill, read = examples(
        "docs/tour.md", "sh", "1. Start a cluster", "2. Find a key", "3. Kill the primary"
    )
    events, durations = examples("docs/tour.md", "sh", "4. Read the vote")
    bring_back, clean_up = examples("docs/tour.md", "sh", "6. Bring the old primary back", "8. Clean up")
    with Shell(tmp_path) as shell:

        def shows(commands, expected):
            return re.search(expected, shell.run(commands, check=False), flags=re.DOTALL)

        assert "ready in" in shell.run(start)
        assert shows(find, r"^1420\n.*MOVED 1420 127.0.0.1:")
        assert "OK" in shell.run(follow)
        (killed,) = re.findall(r"killed (node-\d+)", shell.run(kill))
        wait_until(lambda: shows(read, "^tea"), 60, "a replica serves the key")
        # The replica serves the key before the sentinels have ended the failover.
        wait_until(lambda: shows(events, r"(\+switch-master.*){3}"), 30, "all sentinels know the new primary")
        named = re.findall(r"^\| `(\+[a-z-]+)` \|", TOUR, flags=re.MULTILINE)
        assert len(named) == 6
        wait_until(lambda: shows(durations, r"took \d+ ms: \+sdown=0 "), 30, "the leader writes the durations")
        # The leader's events come in this order. Those of other sentinels can be anywhere in between.
        assert shows(events, ".*".join(map(re.escape, named))), shell.run(events)
        # On a busy machine, a server can miss a timeout, and then `trivet status` fails.
        wait_until(
            lambda: shows(bring_back, rf"{killed} [^\n]* replica [^\n]* ok"), 120, "the old primary is a replica"
        )
        shell.run(clean_up)
        assert list(tmp_path.rglob("cluster.json")) == []


@pytest.mark.release
def test_the_simulation_finds_nothing(tmp_path):
    (simulate,) = examples("docs/tour.md", "sh", "5. Find the code")
    Shell(tmp_path).run(simulate)


@pytest.mark.release
@pytest.mark.needs("redis-server")
def test_a_command_can_be_added(tmp_path):
    if "SHOUT key" in (ROOT / "docs/commands.md").read_text():
        pytest.skip("a reader of the tour has added the command to this checkout")
    for name in (*SOURCES, "docs", "tests"):
        # Python's bytecode stays valid. pytest's has the old paths, and other workers may be writing some.
        shutil.copytree(ROOT / name, tmp_path / name, ignore=shutil.ignore_patterns("*-pytest-*.pyc", "*.pyc.*"))
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    handler, table, method, test = examples("docs/tour.md", "python", "7. Add a command")
    (entry,) = examples("docs/tour.md", "json", "7. Add a command")
    (commands,) = examples("docs/tour.md", "sh", "7. Add a command")
    family = tmp_path / "node/trivet_node/commands/strings"
    code = (family / "get_set.py").read_text()
    start, row, *_ = table.splitlines(keepends=True)
    assert start in code
    (family / "get_set.py").write_text(code.replace(start, f"{handler}\n\n{start}{row}"))
    entries = json.loads((family / "docs.json").read_text())
    (family / "docs.json").write_text(json.dumps(entries | json.loads(f"{{{entry}}}")))
    client = tmp_path / "cluster_client/trivet_client/commands/strings.py"
    client.write_text(client.read_text().replace("    def getdel(", f"{method}\n    def getdel("))
    (tmp_path / "test_shout.py").write_text(test)
    shell = Shell(tmp_path, PYTHONPATH=":".join(str(tmp_path / name) for name in (*SOURCES, ".")))
    assert re.findall(r"(\d+) passed", shell.run(commands, timeout_s=550)) == ["1", "3"]
    shell.run(f"pytest {' '.join(OVER_ALL_COMMANDS)}", timeout_s=550)
    assert "SHOUT key" in (tmp_path / "docs/commands.md").read_text()
