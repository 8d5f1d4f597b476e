"""Rules for the layout: docs/architecture.md names every folder, and tests share code through tests/support."""

import ast
import fnmatch
import re
import sys
import tomllib
from pathlib import Path

import pytest

from tests.support.without_linux.sitecustomize import LINUX_NAMES

ROOT = Path(__file__).resolve().parent.parent
PAGE = (ROOT / "docs" / "architecture.md").read_text()
# Code blocks contain backticks of their own.
NAMED = set(re.findall(r"`([^`\s]+)`", re.sub(r"```.*?```", "", PAGE, flags=re.DOTALL)))
SOURCE_ROOTS = ("wire", "node", "sentinel", "cluster_client", "deploy")


@pytest.mark.parametrize("package", ["wire/trivet_wire", "node/trivet_node", "sentinel/trivet_sentinel"])
def test_every_folder_is_named(package: str) -> None:
    assert {f"{path.parent.name}/" for path in (ROOT / package).glob("*/__init__.py")} - NAMED == set()


def test_everything_named_exists() -> None:
    paths = [path for root in SOURCE_ROOTS for path in (ROOT / root).rglob("*")]
    there = [f"/{path.relative_to(ROOT)}{'/' if path.is_dir() else ''}" for path in (*paths, *ROOT.glob("*"))]
    places = {name for name in NAMED if name.endswith((".py", "/"))}
    assert {name for name in places if not any(path.endswith(f"/{name}") for path in there)} == set()


def test_the_lists_of_modules_in_docstrings_are_true() -> None:
    packages = [path.parent for root in SOURCE_ROOTS for path in (ROOT / root).glob("trivet_*/**/__init__.py")]
    faults = {str(package.relative_to(ROOT)): _faults_of_list(package) for package in packages}
    assert {package: found for package, found in faults.items() if found} == {}


def test_a_wrong_list_of_modules_is_found(tmp_path: Path) -> None:
    (tmp_path / "__init__.py").write_text('"""Title.\n\none.py   first\ntwo_*   second\ngone   third\n"""')
    for name in ("one", "two_a", "new"):
        (tmp_path / f"{name}.py").touch()
    assert _faults_of_list(tmp_path) == ["new is not listed", "gone does not exist"]


def _faults_of_list(package: Path) -> list[str]:
    """A list is a paragraph in which several rows begin with a module. A package need not have one."""
    text = (ast.get_docstring(ast.parse((package / "__init__.py").read_text())) or "").replace(".py", "")
    members = {path.stem for path in package.glob("[!_]*.py")} | {path.parent.name for path in package.glob("*/*.py")}
    others = {path.stem for path in package.iterdir()}
    listed = []
    for paragraph in text.split("\n\n"):
        rows = [re.split("  +", line.strip()) for line in paragraph.splitlines()]
        # A row has names and their description, perhaps twice.
        names = re.findall(r"([\w*]+)\S*", " ".join(cell for row in rows for cell in row[:-1:2]))
        if sum(bool(fnmatch.filter(members, name)) for name in names) >= max(2, len(names) / 2):
            listed += names
    mentioned = {member for word in re.findall(r"\w[\w*]*", text) for member in fnmatch.filter(members, word)}
    unlisted = [f"{name} is not listed" for name in sorted(members - mentioned) if listed]
    return unlisted + [f"{name} does not exist" for name in listed if not fnmatch.filter(others, name)]


@pytest.mark.long
def test_tests_do_not_import_from_other_tests() -> None:
    """Shared code belongs to tests/support, or to a harness such as tests/simulation."""
    wrong = [
        f"{path.relative_to(ROOT)}: {name}"
        for path in ROOT.glob("tests/**/*.py")
        # The search saves the time to parse most files.
        if re.search(r"(?<!def )\b(conftest|test_)", path.read_text())
        for name in _imported_names(path)
        if any(part == "conftest" or part.startswith("test_") for part in name.split("."))
    ]
    assert wrong == []


def _list_of_setup(name: str) -> list:
    """The quick tests have no setuptools, and so cannot import setup.py."""
    [code] = re.findall(rf"(?ms)^{name} = (\[.*?^\])", (ROOT / "setup.py").read_text())
    return eval(code)


def _files_of(patterns: list[str]) -> set[Path]:
    assert [pattern for pattern in patterns if not any(ROOT.glob(pattern))] == []
    return {path for pattern in patterns for path in ROOT.glob(pattern)}


def _compiled_files() -> set[Path]:
    return _files_of(_list_of_setup("COMPILED")) - _files_of(_list_of_setup("INTERPRETED"))


def test_hot_modules_and_those_with_loops_for_each_build_are_compiled() -> None:
    """IS_COMPILED is one flag for all modules. An interpreted module would take the loops that are slow there."""
    hot = _files_of([pattern for patterns in _list_of_setup("HOT") for pattern in patterns])
    sources = [path for root in SOURCE_ROOTS for path in (ROOT / root).glob("trivet_*/**/*.py")]
    asking = {path for path in sources if "IS_COMPILED" in path.read_text()}
    assert (hot | asking) - _compiled_files() == {ROOT / "node/trivet_node/system/installation.py"}


def test_compiling_needs_only_the_libraries_that_pip_provides() -> None:
    """pip compiles with the extra "compile" alone, and mypyc fails for an import that it cannot find."""
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())
    provided = {re.split("[<=>]", line)[0] for line in settings["project"]["optional-dependencies"]["compile"]}
    overrides = [each for each in settings["tool"]["mypy"]["overrides"] if each.get("ignore_missing_imports")]
    untyped = {module.removesuffix(".*") for each in overrides for module in each["module"]}
    waiting = list(_compiled_files())
    reached, libraries = set(waiting), set()
    while waiting:
        for name in re.findall(r"^ *(?:import|from(?= \S+ import)) ([\w.]+)", waiting.pop().read_text(), re.MULTILINE):
            libraries.add(name.split(".")[0])
            paths = {ROOT / root / f"{name.replace('.', '/')}.py" for root in ("node", "sentinel", "wire")}
            waiting += [path for path in paths - reached if path.exists()]
            reached |= paths
    own = {"trivet_node", "trivet_proxy", "trivet_wire"}
    assert libraries - sys.stdlib_module_names - provided - untyped == {*own, "mypy_extensions"}


def test_only_one_module_uses_what_only_linux_has() -> None:
    # Each pattern begins with plain text, which makes its search many times faster.
    patterns = [rf"from {module} import .*\b({names})\b" for module, names in LINUX_NAMES.items()]
    patterns += [rf"{module}(?<!\w{module})\.({names})\b" for module, names in LINUX_NAMES.items()]
    patterns += [r'"/(proc|sys|dev/shm)\b', r"\.(prctl|madvise|malloc_trim)\(", r'bind\(f?"\\0']
    paths = [path for root in SOURCE_ROOTS for path in (ROOT / root).glob("trivet_*/**/*.py")]
    texts = {str(path.relative_to(ROOT)): path.read_text() for path in paths}
    users = {name for name, text in texts.items() if any(re.search(each, text) for each in patterns)}
    assert users == {"wire/trivet_wire/process/linux.py"}


@pytest.mark.long
@pytest.mark.parametrize(
    ("pattern", "owners"),
    [
        (r"\brole\.(change|keep_primary)\(", {"server/failover/roles.py"}),
        (r"\brole\.\w+ = ", set()),
        (r"\bmyself\.config_epoch = [^0]", {"cluster/epochs.py"}),
        (r"\bconfig\.replicaof = ", {"server/failover/roles.py"}),
        (r"\bkeyspace\.now_ms [-+]?= ", {"server/state.py"}),
        (r"\b(server\.checks|propagation\.enabled|keyspace\.report_expired) [|&]?= ", {"server/checks.py"}),
        (r"(\.synchronous|\bin_sync|\bvoting|\bheld(_replies)?|\blocal_member)\.[\w.]+ [-+|]?= ", set()),
    ],
    ids=["role", "fields of the role", "config epoch", "replicaof", "time", "derived", "synchronous replication"],
)
def test_state_of_a_node_has_one_writer(pattern: str, owners: set[str]) -> None:
    node = ROOT / "node" / "trivet_node"
    assert {
        str(path.relative_to(node)) for path in node.rglob("*.py") if re.search(pattern, path.read_text())
    } == owners


@pytest.mark.parametrize(
    ("pattern", "owners"),
    [
        # The metrics only export these fields.
        (r'"(master_link_status|cluster_state)"', {"admin/monitoring/families.py"}),
        (r"signal\.SIGSTOP", {"servers/supervisor/processes.py"}),
        (r'\["docker", "|import docker', {"servers/control.py", "servers/backends/compose.py"}),
    ],
    ids=["health", "processes", "containers"],
)
def test_tools_have_no_copies_of_shared_jobs(pattern: str, owners: set[str]) -> None:
    """The checks of Trivet itself keep their own oracles, so that a fault of the model cannot hide another."""
    tools = ROOT / "deploy" / "trivet_deploy"
    found = {str(path.relative_to(tools)) for path in tools.rglob("*.py") if re.search(pattern, path.read_text())}
    assert {name for name in found if not name.startswith(("model/", "internal/"))} == owners


def _imported_names(path: Path) -> list[str]:
    names: list[str] = []
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            # A module can be named on either side: `from tests.unit import test_x`.
            names += [f"{node.module}.{alias.name}" for alias in node.names]
    return names
