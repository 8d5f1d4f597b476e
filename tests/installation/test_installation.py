"""Trivet as users install it: outside the checkout, in a folder with a space, without the packages of our tests."""

import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tomllib
import zipfile
from importlib.metadata import distributions
from urllib.parse import quote

import pytest
from trove_classifiers import classifiers

from tests.support.builds import compile_few_modules
from tests.support.manual import examples
from tests.support.tools import OTHER_PYTHON, ROOT, conda_program
from trivet_deploy import LocalCluster
from trivet_deploy.internal.bench.servers import node_command, running

# The limit only ends a test that hangs. Some of these build Trivet three times, while other workers load the machine.
pytestmark = [pytest.mark.long, pytest.mark.needs("git"), pytest.mark.timeout(1800)]

SETTINGS = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
PROJECT = SETTINGS["project"]
CLIENT = tomllib.loads((ROOT / "cluster_client/pyproject.toml").read_text(encoding="utf-8"))["project"]
README = (ROOT / "README.md").read_text(encoding="utf-8")
GIT = ("git", "-c", "user.name=Test", "-c", "user.email=test@example.invalid", "-c", "commit.gpgsign=false")
# These tests of the client and of the test kit run again with the lowest dependencies. They have several shells, TLS,
# cancellations and `async with` on faults. All tests of both would take many minutes more.
KIT = "processes/deploy/testing/test_local_servers.py"
LOWEST_TESTS = (
    "client/test_callers.py",
    "client/test_connecting.py",
    "client/test_deadlines_and_order.py",
    "client/test_single.py",
    "client/test_subscriptions.py",
    "client/test_tasks.py",
    f"{KIT}::test_an_application_survives_a_killed_primary",
    f"{KIT}::test_async_with_lets_the_event_loop_continue",
    f"{KIT}::test_async_with_lets_the_event_loop_of_asyncio_continue",
    f"{KIT}::test_the_faults_of_a_single_server_need_no_node",
    # These use msgspec and the packages of the extra `search`.
    "unit/node/values/test_json_text.py",
    "unit/node/search/test_searching.py::test_every_language_has_a_stemmer_and_takes_any_bytes",
    "unit/node/search/test_index_equals_scan.py",
)
# Later versions of anyio need a later trio.
TEST_PACKAGES = ("pytest-trio", "pytest-timeout", "anyio<4.11", "uvloop", "opentelemetry-sdk", "hypothesis")
PRINT_NOTICE = "from trivet_node.system.installation import *; print(interpreted_notice())"
IMPORT_ALL = """
import importlib, pkgutil, sys
for name in ("trivet_wire", "trivet_node", "trivet_sentinel", "trivet_proxy", "trivet_client", "trivet_deploy"):
    package = importlib.import_module(name)
    assert package.__file__.startswith(sys.prefix), package
    for module in pkgutil.walk_packages(package.__path__, name + "."):
        try:
            importlib.import_module(module.name)
        except ModuleNotFoundError as error:
            libraries = ("arq", "bullmq", "cacheops", "celery", "dramatiq", "huey", "limits", "rq")
            if error.name not in libraries and (module.name, error.name) != ("trivet_deploy.cli.windows", "msvcrt"):
                raise
"""
USE_CLIENT = """
import asyncio, importlib, importlib.util, pkgutil, sys
import trivet_client.recipes, trivet_client.sync.recipes

for module in pkgutil.walk_packages(trivet_client.__path__, "trivet_client."):
    try:
        assert importlib.import_module(module.name).__file__.startswith(sys.prefix)
    except ModuleNotFoundError as error:
        assert error.name in ("asgiref", "django", "opentelemetry", "redis", "trio"), error

with trivet_client.sync.ClusterClient.from_url(sys.argv[1]) as client:
    with trivet_client.sync.recipes.Lock(client, "lock", ttl_s=60):
        print("blocking", client.incr("count"))

async def main(name):
    async with trivet_client.ClusterClient.from_url(sys.argv[1]) as client:
        async with trivet_client.recipes.Lock(client, "lock", ttl_s=60):
            print(name, await client.incr("count"))

asyncio.run(main("asyncio"))
if importlib.util.find_spec("trio"):
    importlib.import_module("trio").run(main, "trio")
if importlib.util.find_spec("redis"):
    print("redis-py", trivet_client.redis_py.Redis.from_url(sys.argv[1]).incr("count"))
"""


def run(folder, *command):
    """Run a command that must succeed, and return its output."""
    inherited = {name: value for name, value in os.environ.items() if not re.match("PYTHON|PYTEST|TRIVET|GIT_", name)}
    environment = inherited | {"TMPDIR": str(folder), "XDG_STATE_HOME": str(folder / "state")}
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    """A git repository with the present files of the project."""
    copy = tmp_path_factory.mktemp("source") / "trivet"
    ignored = [line.rstrip("/") for line in (ROOT / ".gitignore").read_text().split()]
    shutil.copytree(ROOT, copy, ignore=shutil.ignore_patterns(".git", *ignored))
    for step in (["init"], ["add", "."], ["commit", "--message=Copy"]):
        run(copy, *GIT, *step)
    return copy


@pytest.fixture(scope="module")
def built(source):
    """The sdist, and the wheel that is built from it."""
    run(source.parent, sys.executable, "-m", "build", "--outdir", source.parent, source)
    return {"sdist": next(source.parent.glob("*.tar.gz")), "wheel": next(source.parent.glob("*.whl"))}


@pytest.fixture
def folder(tmp_path_factory):
    path = tmp_path_factory.mktemp("user") / "my shop"
    path.mkdir()
    yield path
    shutil.rmtree(path / "venv", ignore_errors=True)


def install(folder, *requirements, python=sys.executable):
    run(folder, python, "-m", "venv", "--without-pip", "venv")
    run(folder, python, "-m", "pip", "--python", folder / "venv", "install", "--no-compile", *requirements)


def check_first_steps(folder):
    """Do what the README shows."""
    path = f"PATH={folder}/venv/bin:{os.defpath}"
    output = run(folder, "env", path, ROOT / "tests/installation/first-steps.sh")
    assert "HEALED: all 16384 slots serve again" in output
    assert "1 passed" in output
    assert "stopped 9 processes" in output
    assert run(folder, "venv/bin/trivet", "--version").startswith(f"trivet {PROJECT['version']} (interpreted)")


def test_a_package_index_accepts_the_archives_and_can_show_their_description(source, built):
    run(source, sys.executable, "-m", "twine", "check", "--strict", *built.values())
    with zipfile.ZipFile(built["wheel"]) as wheel:
        metadata = wheel.read(f"trivet-{PROJECT['version']}.dist-info/METADATA").decode()
    assert set(re.findall("(?m)^Classifier: (.*)", metadata)) == set(PROJECT["classifiers"]) <= classifiers
    description = metadata.partition("\n\n")[2]
    assert description.startswith("# Trivet\n")
    assert re.findall(r"!\[.*|\]\((?!https?:).*", description) == []


def test_the_archives_have_all_files_of_the_packages(source, built):
    files = {path.relative_to(source).as_posix() for path in source.glob("*/trivet_*/**/*") if path.is_file()}
    assert any(name.endswith(".lua") for name in files)
    with tarfile.open(built["sdist"]) as sdist:
        assert files - {name.partition("/")[2] for name in sdist.getnames()} == set()
    with zipfile.ZipFile(built["wheel"]) as wheel:
        assert {name.partition("/")[2] for name in files} - set(wheel.namelist()) == set()


def test_the_wheel_of_the_client_builds_from_its_sdist(folder, source):
    run(folder, sys.executable, "-m", "build", "--outdir", folder, source / "cluster_client")
    with zipfile.ZipFile(next(folder.glob("*.whl"))) as wheel:
        names = set(wheel.namelist())
    assert {"trivet_client/py.typed", "trivet_wire/addresses.py"} <= names
    assert any(name.endswith("/LICENSE") for name in names)


def use_client(folder):
    with LocalCluster(replicas=0, sentinels=0, down_after_ms=20_000) as cluster:
        return run(folder, "venv/bin/python", "-c", USE_CLIENT, cluster.url).splitlines()


def test_the_client_alone_is_small_and_needs_no_compiler(folder, source):
    (command,) = examples("docs/install.md", "sh", "The client alone")
    shutil.copytree(source, folder.parent / "trivet")
    # Other tests have installed from the same source.
    run(folder.parent / "trivet", "git", "clean", "-fdxq")
    # --compile counts the bytecode, too.
    install(folder, "--only-binary=:all:", "--compile", *command.removeprefix("pip install").split())
    assert run(folder.parent / "trivet", "git", "status", "--porcelain", "--ignored") == ""
    [packages] = folder.glob("venv/lib/*/site-packages")
    installed = {each.name: each for each in distributions(path=[str(packages)])}
    assert len(installed) == 6
    assert sum(path.stat().st_size for path in packages.rglob("*")) < 10_000_000
    assert installed["trivet-client"].version == PROJECT["version"]
    files = {path.as_posix() for path in installed["trivet-client"].files if not re.search("-info|pyc$", str(path))}
    wanted = [*source.glob("wire/trivet_wire/**/*"), *source.glob("cluster_client/trivet_client/**/*")]
    assert files == {path.relative_to(source).as_posix().partition("/")[2] for path in wanted if path.is_file()}
    assert use_client(folder) == ["blocking 1", "asyncio 2"]


@pytest.mark.release
@pytest.mark.parametrize("origin", ["git", "sdist"])
def test_the_client_alone_with_its_lowest_dependencies_and_trio(folder, source, request, origin):
    url = (
        f"git+file://localhost{quote(str(source))}"
        if origin == "git"
        else request.getfixturevalue("built")[origin].as_uri()
    )
    oldest = PROJECT["requires-python"].removeprefix(">=")
    python = sys.executable if sys.version.startswith(f"{oldest}.") else conda_program("python", oldest)
    lowest = [each.replace(">=", "==") for each in CLIENT["dependencies"] + CLIENT["optional-dependencies"]["redis-py"]]
    install(folder, f"trivet-client[redis-py] @ {url}#subdirectory=cluster_client", *lowest, "trio", python=python)
    assert use_client(folder) == ["blocking 1", "asyncio 2", "trio 3", "redis-py 4"]


def test_the_client_alone_has_the_bounds_of_the_whole():
    assert CLIENT["requires-python"] == PROJECT["requires-python"]
    assert set(CLIENT["dependencies"]) < set(SETTINGS["tool"]["trivet"]["dependencies"])
    assert CLIENT["optional-dependencies"].items() <= PROJECT["optional-dependencies"].items()


@pytest.mark.release
def test_from_the_sdist(folder, built):
    install(folder, built["sdist"])
    assert run(folder, "venv/bin/trivet", "--version").startswith(f"trivet {PROJECT['version']} (interpreted)")
    assert re.search("--no-deps 'librt<", run(folder, "venv/bin/python", "-c", PRINT_NOTICE))


@pytest.mark.release
def test_from_git_on_another_python(folder, source):
    url = f"git+file://localhost{quote(str(source))}"
    install(folder, f"trivet[pytest] @ {url}", "redis", python=conda_program(*OTHER_PYTHON))
    check_first_steps(folder)


@pytest.mark.release
def test_from_the_wheel_with_the_lowest_dependencies(folder, source, built):
    oldest = PROJECT["requires-python"].removeprefix(">=")
    python = sys.executable if sys.version.startswith(f"{oldest}.") else conda_program("python", oldest)
    optional = PROJECT["optional-dependencies"]
    for_development = {"quick", "test", "windows-test", "docs", "bounds", "compile"}
    # The README's test needs a newer redis-py than the benchmarks do, and Celery needs a newer click than Trivet does.
    omitted = for_development | {"bench", "libraries", "training", "frameworks", "arq", "redis-py"}
    extras = [each for name in optional.keys() - omitted for each in optional[name]]
    lowest = [each.replace(">=", "==") for each in (*SETTINGS["tool"]["trivet"]["dependencies"], *extras)]
    install(folder, built["wheel"], *lowest, "redis", "django==5.2", *TEST_PACKAGES, python=python)
    run(folder, "venv/bin/python", "-c", IMPORT_ALL)
    check_first_steps(folder)
    tests = [source / "tests" / path for path in LOWEST_TESTS]
    options = ("-q", "-pno:cacheprovider", "--basetemp=tests", "--up-to=long")
    assert " passed" in run(folder, "venv/bin/pytest", *options, *tests)


@pytest.fixture(scope="module")
def quickly_compiled(source, tmp_path_factory):
    """The URL of a git repository in which only one small module is compiled: the one that tells the build."""
    copy = tmp_path_factory.mktemp("small") / "trivet"
    run(source, "git", "clone", source, copy)
    compile_few_modules(copy)
    run(copy, *GIT, "commit", "--all", "--message=Compile less")
    return f"git+file://localhost{quote(str(copy))}@{run(copy, 'git', 'rev-parse', 'HEAD').strip()}"


@pytest.mark.release
@pytest.mark.parametrize(("tool", "environment"), [("uv tool", "uv/trivet"), ("pip", "venv")])
@pytest.mark.needs("gcc")
def test_the_shown_command_and_that_of_the_manual_compile(folder, quickly_compiled, monkeypatch, tool, environment):
    """The installer has an interpreted wheel of the same commit in its cache."""
    homes = {"UV_TOOL_DIR": "uv", "UV_TOOL_BIN_DIR": "bin", "UV_CACHE_DIR": "cache/uv", "PIP_CACHE_DIR": "cache/pip"}
    for name, path in homes.items():
        monkeypatch.setenv(name, str(folder / path))
    monkeypatch.setenv("UV_PYTHON", sys.executable)
    monkeypatch.setenv("PATH", f"{folder}/venv/bin:{os.path.dirname(sys.executable)}:{os.environ['PATH']}")
    python = folder / environment / "bin/python"

    def is_compiled():
        return "(compiled)" in run(folder, python.with_name("trivet"), "--version")

    if tool == "pip":
        run(folder, sys.executable, "-m", "venv", "venv")
    run(folder, *tool.split(), "install", quickly_compiled)
    assert not is_compiled()
    notice = run(folder, python, "-c", PRINT_NOTICE)
    run(folder, "sh", "-c", notice.partition("To compile it: ")[2])
    assert is_compiled()
    for path in (folder / environment).rglob("build.*.so"):
        path.unlink()
    [commands] = examples("docs/install.md", "sh", "Compile for pip, pipx or uv")
    [documented] = re.findall(rf"^TRIVET_COMPILED=1 {tool} install .*SOURCE$", commands, re.MULTILINE)
    run(folder, "sh", "-c", documented.replace("SOURCE", quickly_compiled))
    assert is_compiled()


@pytest.mark.release
@pytest.mark.needs("gcc", "make", "objdump")
def test_make_tuned_compiles_with_the_profiles_of_the_node_and_the_proxy(folder, source):
    """One compiled module runs only in the node, and one only in the proxy. The training is short."""
    run(folder, "git", "clone", source, "trivet")
    clone = folder / "trivet"
    # gcc puts a function into the section .text.hot only if a profile says so. The linker would merge the sections.
    small = "TRAINING += ['--scale', '0.02', 'scripts', 'proxy']\nUSING_PROFILE += ['-ffat-lto-objects']"
    modules = ("node/trivet_node/keyspace/segments.py", "sentinel/trivet_proxy/shell/wanted.py")
    compile_few_modules(clone, *modules, further_code=small)
    assert "not tuned" not in run(clone, "make", "tuned", f"PYTHON={sys.executable}")
    symbols = run(clone, "objdump", "--syms", *clone.glob("build/tuning/temp*/units/*.o"))
    hot = {line.split()[-1] for line in symbols.splitlines() if " .text.hot" in line}
    assert any(name.endswith("Segment___find") for name in hot)
    assert not any(name.endswith("check_invariants") for name in hot)
    assert any(name.startswith("CPyDef_") and "wanted" in name for name in hot)
    with zipfile.ZipFile(next(clone.glob("build/wheels/trivet-*.whl"))) as wheel:
        assert not [name for name in wheel.namelist() if name.endswith((".gcda", ".pyc"))]
        assert not [name for name in wheel.namelist() if name.endswith(".so") and b"__gcov" in wheel.read(name)]
    python = clone / ".venv-compiled/bin/python"
    assert run(folder, python.with_name("trivet"), "--version").startswith(
        f"trivet {PROJECT['version']} (compiled), tuned\n"
    )
    with running("node", node_command(str(python)), folder) as node:
        assert node.info("server").items() >= {"trivet_build": "compiled", "trivet_tuned": "yes"}.items()
    assert run(clone, "make", "--silent", "compiled") == ""


@pytest.mark.release
@pytest.mark.parametrize(("compiled", "bounded"), [(0, []), (1, ["librt"])])
def test_only_the_compiled_build_has_upper_bounds(folder, built, compiled, bounded):
    """mypy needs librt, too, so a bound would block its updates."""
    pip = ["env", f"TRIVET_COMPILED={compiled}", sys.executable, "-m", "pip", "install", "--quiet", "--dry-run"]
    [report] = json.loads(run(folder, *pip, "--no-deps", "--ignore-installed", "--report=-", built["sdist"]))["install"]
    required = [each for each in report["metadata"]["requires_dist"] if "extra" not in each]
    assert [each.partition("<")[0] for each in required if re.search("<|[=~]=", each)] == bounded


def test_the_compiler_has_the_librt_that_the_compiled_build_allows():
    extras = PROJECT["optional-dependencies"]
    assert extras["bounds"][0] in extras["compile"]


@pytest.mark.release
@pytest.mark.skipif(sys.version_info >= (3, 14), reason="old versions of pytest do not run on this Python")
@pytest.mark.parametrize(
    "options",
    [
        ["-pno:anyio"],
        pytest.param(
            [], marks=pytest.mark.xfail(strict=True, reason="httpx installs anyio, whose plugin needs pytest 7")
        ),
    ],
)
def test_the_plugin_works_with_an_old_pytest_and_pluggy(folder, built, options):
    install(folder, built["wheel"], "pytest==6.2.5", "pluggy==1.0.0")
    tests = "def test_unrelated(): assert 1 < 2\ndef test_server(trivet_server): assert trivet_server.url\n"
    (folder / "test_other.py").write_text(tests)
    assert "2 passed" in run(folder, "venv/bin/pytest", *options, "test_other.py")
