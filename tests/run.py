"""Runs the checks and tests.

    python3 tests/run.py                lint, types, layers and the quick tests, interpreted (`make test`)
    python3 tests/run.py --all          then the site, long and compiled tests, containers, fuzz, soak (`make test-all`)
    python3 tests/run.py --only PART    one part; `long` is what --all adds, `tests` is all that pytest runs

It uses the Python of .venv, which has Trivet interpreted and editable. Another Python first creates .venv. While the
long interpreted tests run, `--only install` runs in the background: it compiles Trivet, and installs the wheel in
.venv-compiled, for the compiled tests, the soak test and the benchmarks.

If a program is missing, such as Docker, the tests that need it are skipped, and the summary names them. With CI=true
that is a failure. tests/support/tools.py downloads redis-server if it is missing.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
import tomllib
import venv
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path
from typing import Never

ROOT = Path(__file__).resolve().parent.parent
# tests/ is a package, but this file is run as a script.
sys.path.insert(0, str(ROOT))

from tests.support import promtool, tools  # noqa: E402

BIN = Path(sys.executable).parent
COMPILED = ROOT / ".venv-compiled"
WHEELS = ROOT / "build/wheels"
COMPILE = ROOT / "deploy/compiled.sh"
IN_CI = os.environ.get("CI") == "true"
PACKAGES = ("trivet_wire", "trivet_node", "trivet_sentinel", "trivet_client", "trivet_deploy")
CONTAINER_TESTS = "tests/docker"
KUBERNETES_TESTS = "tests/kubernetes"
# The tests of compiled modules. Compiled, all of them run.
COMPILED_TESTS = (
    "tests/unit/wire",
    "tests/unit/node",
    "tests/processes/wire",
    "tests/processes/node",
    "tests/simulation",
    "tests/differential",
    "tests/interop",
)
# Sentinels are interpreted in either form, so these run only once, interpreted.
SENTINEL_TESTS = ("tests/interop/test_redis_sentinel.py", "tests/interop/test_sentinel_clusters.py")
INSTALLATION = "compilation and installation"
FUZZ = (BIN / "python", "-m", "tests.fuzz", "--seconds")
# All workers share a few thousand ports.
PROCESSORS = min(len(os.sched_getaffinity(0)) if sys.platform == "linux" else os.cpu_count() or 1, 8)
# The tests of a file stay together, because they share servers, in the order of tests/conftest.py.
PYTEST = ("-m", "pytest", "-q", "--durations=10", "--dist=loadfile", "--no-loadscope-reorder", "--numprocesses")


class Run:
    """The results of all steps, and the checks that could not run."""

    def __init__(self, environment: dict[str, str]) -> None:
        self.environment = environment
        self.results: list[tuple[str, bool, float]] = []
        self.not_run: list[str] = []

    def step(self, name: str, *command: str | Path | int, **extra: str) -> bool:
        """Run one command in the project's folder. Return whether it succeeded."""
        print(f"\n=== {name}", flush=True)
        started = time.monotonic()
        arguments = [str(part) for part in command]
        status = subprocess.run(arguments, cwd=ROOT, env=self.environment | extra, check=False).returncode
        self.results.append((name, status == 0, time.monotonic() - started))
        return status == 0

    @contextmanager
    def in_background(self, name: str, *command: str | Path, **extra: str) -> Iterator[None]:
        """Run one command while the body of the `with` runs. Print its output after the body's."""
        print(f"\n=== {name}: started in the background", flush=True)
        started = time.monotonic()
        arguments = [str(part) for part in command]
        with tempfile.TemporaryFile("w+") as output:
            process = subprocess.Popen(
                arguments, cwd=ROOT, env=self.environment | extra, stdout=output, stderr=subprocess.STDOUT
            )
            try:
                yield
                status = process.wait()
            finally:
                process.kill()
                process.wait()
            output.seek(0)
            print(f"\n=== {name}\n{output.read()}", flush=True)
        self.results.append((name, status == 0, time.monotonic() - started))

    def has_passed(self, name: str) -> bool:
        """Return whether a step has run successfully."""
        return any(each == name and passed for each, passed, _ in self.results)

    def missing(self, what: str) -> None:
        """Record a check that cannot run on this machine."""
        self.not_run.append(what)

    def conclude(self) -> int:
        """Print the summary and return the exit status."""
        print("\n=== summary")
        for name, passed, seconds in self.results:
            print(f"{'ok    ' if passed else 'FAILED'} {seconds:6.1f} s  {name}")
        for what in self.not_run:
            print(f"not run: {what}")
        failed = not all(passed for _, passed, _ in self.results)
        return 1 if failed or (IN_CI and self.not_run) else 0


def main() -> int:
    """Run the steps that the command line asks for."""
    parser = argparse.ArgumentParser(description="Run Trivet's checks and tests.")
    parts = parser.add_mutually_exclusive_group()
    parts.add_argument("--all", action="store_true", help="also run the long, compiled and container tests")
    parts.add_argument(
        "--only", choices=("lint", "site", "long", "install", "tests", "soak", "crashes", "fuzz", "bench")
    )
    parser.add_argument(
        "--seconds", type=int, help="duration of the soak test or of fuzzing (default: 600 alone, else 30 and 16)"
    )
    options = parser.parse_args()
    if sys.prefix == sys.base_prefix:
        continue_in_environment()
    # Many container images set this. Each process that a test starts would then compile Trivet again.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    run = Run(dict(os.environ))
    if options.only == "lint":
        lint(run)
    elif options.only == "site":
        site(run)
    elif options.only == "fuzz":
        run.step("fuzzing", *FUZZ, options.seconds or 600)
    elif options.only in ("install", "soak", "crashes", "bench"):
        if install_compiled(run) and options.only != "install":
            with_compiled_node(run, options.only, options.seconds or 600)
    else:
        find_redis(run)
        if options.only is None:
            with run.in_background("lint, types and layers", "nice", sys.executable, __file__, "--only", "lint"):
                quick_tests(run)
        elif options.only == "tests":
            quick_tests(run)
        if options.all or options.only:
            long_steps(run, options.seconds, only_tests=options.only == "tests")
    return run.conclude()


def long_steps(run: Run, seconds: int | None, only_tests: bool) -> None:
    """Run what `make test` leaves out. `seconds` is for fuzzing and the soak test, which `only_tests` omits."""
    with installing(run):
        fetch_from_conda(run)
        site(run)
        if promtool.find_promtool() is None:
            run.missing("tests of the alert rules: apt-get is missing, or could not download promtool")
        long_tests(run)
    if not run.has_passed(INSTALLATION):
        return
    compiled_tests(run)
    if only_tests:
        container_tests(run)
        return
    # With a low priority, it uses the time in which containers start.
    with run.in_background("fuzzing", "nice", *FUZZ, str(seconds or 16)):
        container_tests(run)
    soak(run, seconds or 30)


def with_compiled_node(run: Run, what: str, seconds: int) -> None:
    """Run the soak test, the kills or the benchmarks. `seconds` is for the soak test."""
    if what == "soak":
        soak(run, seconds)
    elif what == "crashes":
        run.step("crashes", COMPILED / "bin/python", "-m", "tests.crashes")
    else:
        benchmarks(run)


def benchmarks(run: Run) -> None:
    """Run the commands that docs/performance.md names."""
    find_redis(run)
    newer = [tools.install_from_conda(*package) for package in tools.NEWER_SERVERS.values()]
    peers = [f"--peer={program}" for program in ("redis-server", *newer) if program is not None]
    bench = (COMPILED / "bin/trivet", "bench")
    interpreted = ("--quick", "--rounds=3", "--interpreted", f"--python={sys.executable}")
    run.step("the work of a cache", *bench, "--leading", "--rounds=15", *peers)
    run.step("the same, interpreted", *bench, "--leading", *interpreted, *peers)
    run.step("single commands", *bench, "--quick", "--rounds=3", "--only=50 -P 16")
    run.step("memory", *bench, "--memory", *peers)
    run.step("hit rates", *bench, "--hit-rates")
    run.step("growth", *bench, "--growth", *peers)
    run.step("delays", *bench, "--delays", "--rounds=3", *peers)
    run.step("synchronous replication", *bench, "--sync", "--rounds=3")
    run.step("large clusters", *bench, "--large", "--nodes=6,30,100")
    run.step("a client to compare with", COMPILED / "bin/pip", "install", "--quiet", "valkey-glide")
    run.step("clients", *bench, "--clients")
    run.step("embedded servers", BIN / "trivet", "bench", "--embedded")


def continue_in_environment() -> Never:
    """Start again with the Python of .venv, where Trivet is installed interpreted and editable."""
    environment = ROOT / ".venv"
    if not (environment / "bin/python").exists():
        venv.create(environment, with_pip=True)
    subprocess.run([environment / "bin/pip", "install", "--quiet", "--editable", ".[test]"], cwd=ROOT, check=True)
    python = environment / "bin/python"
    os.execv(python, [str(python), *sys.argv])


def lint(run: Run) -> None:
    """Check format, lint, types and layers."""
    run.step("ruff format", BIN / "ruff", "format", "--check", ".")
    run.step("ruff check", BIN / "ruff", "check", ".")
    run.step("mypy --strict", BIN / "mypy", *(part for package in PACKAGES for part in ("-p", package)))
    run.step("types of the client's results", BIN / "mypy", "tests/client/commands/typed_calls.py")
    run.step("layers", BIN / "lint-imports")


def site(run: Run) -> None:
    """Build the site of the manual, which fails on a broken link, anchor or diagram."""
    # Installing `.[docs]` would build Trivet again, perhaps while it is being compiled.
    packages = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]["docs"]
    if subprocess.run([BIN / "pip", "install", "--quiet", *packages], check=False).returncode == 0:
        run.step("site", BIN / "python", "-m", "docs.tools.site")
    else:
        run.missing("the site of the manual: pip could not install the extra `docs` on this system")


def find_redis(run: Run) -> None:
    """Put redis-server and its tools on the path of the steps that follow."""
    found = tools.redis_environment()
    if found is None:
        run.missing("tests and benchmarks beside redis-server: it is not installed, and could not be fetched")
    else:
        run.environment |= found


def fetch_from_conda(run: Run) -> None:
    """Install the programs of conda-forge now, so that the downloads do not count for the timeouts of tests."""
    packages = (*tools.NEWER_SERVERS.values(), tools.OTHER_PYTHON, tools.NEWER_COMPOSE, *tools.WORKFLOW_CHECKERS)
    for package, version in packages:
        if tools.install_from_conda(package, version) is None:
            run.missing(f"tests with {package} {version}: micromamba is missing, or could not install it")


def quick_tests(run: Run) -> None:
    """Run the tests without the marker `long`."""
    interpreted_tests(run, "quick tests", "-m", "not long")


def long_tests(run: Run) -> None:
    """Run the long tests that need no containers, except those that compiled_tests() will run."""
    later, markers = [CONTAINER_TESTS, KUBERNETES_TESTS], "long and not release"
    if tools.has_c_compiler():
        later += compiled_only()
        markers = "long and not release and (interpreted or not also_compiled)"
    interpreted_tests(run, "long tests", "-m", markers, *(f"--ignore={path}" for path in later))


def interpreted_tests(run: Run, name: str, *selection: str) -> None:
    """Run tests with the Python of .venv. One further worker uses the time in which others wait for servers."""
    # TRIVET_PART shortens tests with many repetitions: see tests/support/amount.py. The compiled run does all of them.
    run.step(f"{name}, interpreted", BIN / "python", *PYTEST, PROCESSORS + 1, *selection, TRIVET_PART="4")


def compiled_only() -> Iterator[str]:
    """Yield the files with long tests: of whole servers, and with many random requests."""
    for folder in ("differential", "interop"):
        paths = {path.relative_to(ROOT).as_posix() for path in ROOT.glob(f"tests/{folder}/test_*.py")}
        yield from sorted(paths.difference(SENTINEL_TESTS))


def installing(run: Run) -> AbstractContextManager[None]:
    """Run install_compiled() while the body of the `with` runs, if there is a C compiler."""
    if not tools.has_c_compiler():
        run.missing("compiled tests, and those of containers: there is no C compiler with Python's headers")
        return nullcontext()
    # With a low priority, it uses the time in which tests wait.
    return run.in_background(INSTALLATION, "nice", sys.executable, __file__, "--only", "install")


def install_compiled(run: Run) -> bool:
    """Compile Trivet, unless the last wheel is up to date, and install it into .venv-compiled. Return its success."""
    if not run.step("compilation", COMPILE, sys.executable):
        return False
    [wheel] = WHEELS.glob("trivet-*.whl")
    return run.step("dependencies of the compiled tests", COMPILED / "bin/pip", "install", "--quiet", f"{wheel}[test]")


def compiled_tests(run: Run) -> None:
    """Run the tests of compiled modules, and build the image."""
    ignored = [f"--ignore={path}" for path in SENTINEL_TESTS]
    # Many tests wait for servers: two workers for each processor keep it busy.
    workers = 2 * PROCESSORS
    with image_built(run):
        command = (COMPILED / "bin/python", *PYTEST, workers, "-m", "not release", *COMPILED_TESTS, *ignored)
        # The simulation must run alike in both builds.
        run.step("tests, compiled", *command, TRIVET_INTERPRETED_PYTHON=sys.executable)


def container_tests(run: Run) -> None:
    """Run the tests with containers, one after the other: nine containers need all processors."""
    run.step("tests of containers", BIN / "python", "-m", "pytest", "-q", "-m", "not release", CONTAINER_TESTS)
    from tests.support.kubernetes import kubernetes_problem  # noqa: PLC0415 (only the Python of .venv has Trivet)

    if problem := kubernetes_problem():
        run.missing(f"tests with Kubernetes: {problem}")
    else:
        run.step("tests of Kubernetes", BIN / "python", "-m", "pytest", "-q", KUBERNETES_TESTS)


def image_built(run: Run) -> AbstractContextManager[None]:
    """Build trivet:latest from the compiled wheel while the body of the `with` runs, if there is Docker."""
    from tests.support.containers import has_docker  # noqa: PLC0415 (only the Python of .venv has Trivet)

    if not has_docker():
        run.missing("tests with containers: there is no Docker engine here, or no docker-compose")
        return nullcontext()
    return run.in_background("image", ROOT / "deploy/image/build.sh")


def soak(run: Run, seconds: int) -> None:
    """Put a compiled node under mixed load, and check it afterwards."""
    run.step("soak", COMPILED / "bin/python", "-m", "tests.soak", "--seconds", str(seconds))


if __name__ == "__main__":
    sys.exit(main())
