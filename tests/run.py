"""Runs the checks and tests. tests/tiers.py says which tests belong to which tier.

    python3 tests/run.py                the quick tests, interpreted (`make test`)
    python3 tests/run.py --all          then lint, the site, long, compiled and container tests (`make test-all`)
    python3 tests/run.py --only PART    one part; `long` is what --all adds, `release` what `make test-release` adds
    ... --stage NAME                    of the tests, only this stage; the option can be repeated

It uses the Python of .venv, which has Trivet interpreted and editable. Another Python first creates .venv. While the
long interpreted tests run, it compiles Trivet in the background, and installs the wheel in .venv-compiled, for the
compiled tests, the soak test and the benchmarks.

The summary has the time of each step, and of each tier against its budget. build/times also has each file and test.

If a program is missing, such as Docker, the tests that need it are skipped, and the summary names them. With CI=true
that is a failure. tests/support/tools.py unpacks Redis 7.0 into the clone if the machine has none or another one.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
import tomllib
import venv
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import IO, NamedTuple, Never

ROOT = Path(__file__).resolve().parent.parent
# tests/ is a package, but this file is run as a script.
sys.path.insert(0, str(ROOT))

from tests import timing  # noqa: E402
from tests.support import promtool, tools  # noqa: E402
from tests.tiers import BUDGETS_CPU_S, Stage  # noqa: E402

BIN = Path(sys.executable).parent
COMPILED = ROOT / ".venv-compiled"
OTHER_ENVIRONMENT = ROOT / ".venv-other-python"
WHEELS = ROOT / "build/wheels"
COMPILE = ROOT / "deploy/compiled.sh"
IN_CI = os.environ.get("CI") == "true"
PACKAGES = ("trivet_wire", "trivet_node", "trivet_sentinel", "trivet_proxy", "trivet_client", "trivet_deploy")
INSTALLATION = "dependencies of the compiled tests"
IN_BACKGROUND = " (in the background)"
FUZZ = (BIN / "python", "-m", "tests.fuzz", "--seconds")
# The tests import only a small part of their dependencies, so Python compiles that part when it needs it.
PIP_INSTALL = ("install", "--quiet", "--no-compile")
# All workers share a few thousand ports.
PROCESSORS = min(len(os.sched_getaffinity(0)) if sys.platform == "linux" else os.cpu_count() or 1, 8)
# The tests of a file stay together, because they share servers, in the order of tests/conftest.py.
BY_FILE = ("--dist=loadfile", "--no-loadscope-reorder")
# If pytest finds its plugins itself, it rewrites the assertions in all modules of their packages, Trivet's included.
PLUGINS = ("--disable-plugin-autoload", "-pxdist", "-ptimeout", "-ptrio", "-panyio", "-phypothesispytest")
# Many long tests wait for servers: two workers for each processor keep it busy.
IN_PARALLEL = (*BY_FILE, f"--numprocesses={2 * PROCESSORS}")


class Result(NamedTuple):
    """How a step has ended. The CPU time is that of the whole machine meanwhile, so it includes containers."""

    name: str
    has_passed: bool
    elapsed_s: float
    cpu_s: float


class Run:
    """The results of all steps, and the checks that could not run."""

    def __init__(self, environment: dict[str, str], background_output: IO[str] | None = None) -> None:
        self.environment = environment
        self.stages = set(Stage)
        self.results: list[Result] = []
        self.not_run: list[str] = []
        self._tiers_cpu_s: dict[str, float] = {}
        self._output = background_output
        self._process: subprocess.Popen[bytes] | None = None
        self._is_stopped = False
        self._started_s, self._started_cpu_s = time.monotonic(), timing.machine_cpu_s()

    def step(self, name: str, *command: str | Path | int, **extra: str) -> bool:
        """Run one command in the project's folder. Return whether it succeeded."""
        if self._is_stopped:
            return False
        print(f"\n=== {name}", file=self._output, flush=True)
        started_s, started_cpu_s = time.monotonic(), timing.machine_cpu_s()
        arguments = list(map(str, command))
        output = {"stdout": self._output, "stderr": self._output}
        with subprocess.Popen(arguments, cwd=ROOT, env=self.environment | extra, **output) as self._process:
            has_passed = self._process.wait() == 0
        cpu_s = timing.machine_cpu_s() - started_cpu_s
        self.results.append(Result(name, has_passed, time.monotonic() - started_s, cpu_s))
        return has_passed

    @contextmanager
    def in_background(self, steps: Callable[["Run"], object]) -> Iterator[None]:
        """Run steps while the body of the `with` runs, and print their output after the body's.

        They have the usual priority. With a lower one, they would hardly advance beside the tests, and then run alone
        on one processor.
        """
        with tempfile.TemporaryFile("a+") as output, ThreadPoolExecutor(1) as thread:
            other = Run(self.environment, output)
            future = thread.submit(steps, other)
            try:
                yield
                future.result()
            finally:
                other.stop()
            output.seek(0)
            print(output.read(), flush=True)
        self.results += [each._replace(name=each.name + IN_BACKGROUND) for each in other.results]
        self.not_run += other.not_run

    @contextmanager
    def tier(self, name: str) -> Iterator[None]:
        """Count the body of the `with` against the budget of a tier."""
        started_cpu_s = timing.machine_cpu_s()
        yield
        self._tiers_cpu_s[name] = timing.machine_cpu_s() - started_cpu_s

    def stop(self) -> None:
        """End the step that another thread runs, and start no further one."""
        self._is_stopped = True
        if self._process is not None:
            self._process.kill()

    def has_passed(self, name: str) -> bool:
        """Return whether a step has run successfully."""
        return any(each.name.removesuffix(IN_BACKGROUND) == name and each.has_passed for each in self.results)

    def expect(self, name: str) -> None:
        """Fail the run if it has had no step of this name."""
        if all(each.name != name for each in self.results):
            self.results.append(Result(f"{name} (this part has not run it)", False, 0, 0))

    def missing(self, what: str) -> None:
        """Record a check that cannot run on this machine."""
        self.not_run.append(what)

    def conclude(self, part: str) -> int:
        """Print the summary, write it to build/times/PART-steps.tsv, and return the exit status."""
        has_passed = all(each.has_passed for each in self.results) and not (IN_CI and self.not_run)
        cpu_s = timing.machine_cpu_s() - self._started_cpu_s
        rows = [*self.results, Result("in all", has_passed, time.monotonic() - self._started_s, cpu_s)]
        print("\n=== summary\n        elapsed  CPU of the machine")
        for row in rows:
            print(f"{'ok    ' if row.has_passed else 'FAILED'} {row.elapsed_s:6.1f} s  {row.cpu_s:6.1f} s  {row.name}")
        for name, used_s in self._tiers_cpu_s.items():
            budget_s = BUDGETS_CPU_S[name]
            print(f"{name} tier: {used_s:.0f} s of CPU, {used_s / budget_s:.0%} of its budget of {budget_s} s")
            # This is no failure, because a slow or busy machine exceeds any budget.
            if used_s > budget_s:
                print("OVER BUDGET: unless this machine is slow or busy, look for expensive tests in build/times")
        if self.stages != set(Stage):
            print(f"not run: all stages except {', '.join(sorted(self.stages))}")
        for what in self.not_run:
            print(f"not run: {what}")
        timing.write_table(f"{part}-steps", [(row.elapsed_s, row.cpu_s, row.name) for row in rows])
        return 0 if has_passed else 1


def main() -> int:
    """Run the steps that the command line asks for."""
    parser = argparse.ArgumentParser(description="Run Trivet's checks and tests.")
    parts = parser.add_mutually_exclusive_group()
    parts.add_argument("--all", action="store_true", help="also run the long, compiled and container tests")
    parts.add_argument(
        "--only", choices=("lint", "site", "long", "release", "install", "tests", "soak", "crashes", "fuzz", "bench")
    )
    parser.add_argument(
        "--seconds", type=int, help="duration of the soak test or of fuzzing (default: 600 alone, else 30 and 16)"
    )
    parser.add_argument("--stage", action="append", type=Stage, choices=list(Stage), help="omit the other stages")
    options = parser.parse_args()
    if sys.prefix == sys.base_prefix:
        continue_in_environment("test" if options.all or options.only else "quick")
    # Many container images set this. Each process that a test starts would then compile Trivet again.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    run = Run(dict(os.environ))
    run.stages = set(options.stage or Stage)
    if options.only == "lint":
        lint(run)
    elif options.only == "site":
        if install_site_builder(run):
            site(run)
    elif options.only == "fuzz":
        run.step("fuzzing", *FUZZ, options.seconds or 600)
    elif options.only in ("install", "soak", "crashes", "bench"):
        if install_compiled(run) and options.only != "install":
            with_compiled_node(run, options.only, options.seconds or 600)
    elif options.only == "release":
        find_redis(run)
        with run.tier("release"):
            release_tier(run)
    else:
        find_redis(run)
        if options.only != "long":
            with run.tier("quick"):
                quick_tier(run)
        if options.all or options.only:
            with run.tier("long"):
                long_tier(run, options.seconds, only_tests=options.only == "tests")
    for stage in options.stage or ():
        run.expect(f"tests: {stage}")
    return run.conclude(options.only or ("all" if options.all else "quick"))


def quick_tier(run: Run) -> None:
    """Run `make test`. Each worker collects all tests, so more workers than processors would cost more than gain."""
    tests(run, Stage.QUICK, *BY_FILE, f"--numprocesses={PROCESSORS}")


def long_tier(run: Run, seconds: int | None = None, only_tests: bool = False) -> None:
    """Run what `make test-all` adds. `seconds` is for fuzzing and the soak test.

    `only_tests` omits these two, and lint.
    """
    with run.in_background(install_compiled_if_possible):
        # This uses one processor, and the installation in the background another.
        if not only_tests:
            lint(run)
        fetch_from_conda(run, *tools.NEWER_SERVERS.values(), tools.REPORTED_REDIS, *tools.WORKFLOW_CHECKERS)
        if promtool.find_promtool() is None:
            run.missing("tests of the alert rules: apt-get is missing, or could not download promtool")
        can_build_site = install_site_builder(run)
        tests(run, Stage.LONG, *IN_PARALLEL)
        # The compilation ends on one processor, and this uses another.
        if can_build_site:
            site(run)
    compiled_tests(run, Stage.COMPILED)
    if not run.has_passed(INSTALLATION):
        return
    # Nine containers need all processors, so their tests run one after the other.
    tests(run, Stage.CONTAINERS)
    if not only_tests:
        # Each of the two uses one processor.
        with run.in_background(lambda other: other.step("fuzzing", *FUZZ, seconds or 16)):
            soak(run, seconds or 30)


def release_tier(run: Run) -> None:
    """Run what `make test-release` adds."""
    with run.in_background(install_compiled_if_possible):
        fetch_from_conda(
            run, *tools.NEWER_SERVERS.values(), tools.REPORTED_REDIS, tools.OTHER_PYTHON, tools.NEWER_COMPOSE
        )
        tests(run, Stage.RELEASE_INTERPRETED, *IN_PARALLEL)
    compiled_tests(run, Stage.RELEASE_COMPILED, TRIVET_PART="1")
    if Stage.OTHER_PYTHON in run.stages:
        other_python_tests(run)
    tests(run, Stage.MACHINES)
    tests(run, Stage.HEAVY)
    tests(run, Stage.BENCHMARKS)
    if not run.has_passed(INSTALLATION):
        return
    tests(run, Stage.RELEASE_CONTAINERS)
    from tests.support.kubernetes import kubernetes_problem  # noqa: PLC0415 (only the Python of .venv has Trivet)

    if problem := kubernetes_problem():
        run.missing(f"tests with Kubernetes: {problem}")
    else:
        tests(run, Stage.KUBERNETES)


def tests(run: Run, stage: Stage, *options: str, python: Path = BIN / "python", **variables: str) -> None:
    """Run the tests of a stage. TRIVET_PART shortens those with many repetitions: see tests/support/amount.py."""
    if stage not in run.stages:
        return
    command = (python, "-m", "pytest", "-q", *PLUGINS, "--durations=10", f"--stage={stage}", *options)
    run.step(f"tests: {stage}", *command, **{"TRIVET_PART": "4", **variables})


def compiled_tests(run: Run, stage: Stage, **variables: str) -> None:
    """Run the tests of compiled modules, and build the image. Without a compiled build, run them interpreted."""
    if not run.has_passed(INSTALLATION):
        tests(run, stage, *IN_PARALLEL, **variables)
        return
    with run.in_background(build_image):
        # The simulation must run alike in both builds.
        variables["TRIVET_INTERPRETED_PYTHON"] = sys.executable
        tests(run, stage, *IN_PARALLEL, python=COMPILED / "bin/python", **variables)


def other_python_tests(run: Run) -> None:
    """Install Trivet for a newer Python, and run the tests that depend on the inner workings of Python."""
    program = tools.install_from_conda(*tools.OTHER_PYTHON)
    python = OTHER_ENVIRONMENT / "bin/python"
    if (
        program is not None
        and run.step("environment of another Python", program, "-m", "venv", OTHER_ENVIRONMENT)
        and run.step("installation for another Python", python, "-m", "pip", *PIP_INSTALL, "--editable", ".[test]")
    ):
        tests(run, Stage.OTHER_PYTHON, *IN_PARALLEL, python=python)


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
    tests(run, Stage.BENCHMARKS)
    run.step("the work of a cache", *bench, "--leading", "--rounds=15", *peers)
    run.step("the same, interpreted", *bench, "--leading", *interpreted, *peers)
    run.step("libraries", *bench, "--libraries", "--rounds=9", *peers)
    run.step("the functions of scripts", *bench, "--sandbox", "--rounds=9", *peers)
    run.step("JSON and search", *bench, "--documents")
    run.step("single commands", *bench, "--quick", "--rounds=3", "--only=50 -P 16")
    run.step("memory", *bench, "--memory", *peers)
    run.step("hit rates", *bench, "--hit-rates")
    run.step("growth", *bench, "--growth", *peers)
    run.step("delays", *bench, "--delays", "--rounds=3", *peers)
    run.step("synchronous replication", *bench, "--sync", "--rounds=3")
    run.step("receipts", *bench, "--receipts")
    run.step("the history of the append-only file", *bench, "--history", "--quick", "--rounds=45")
    run.step("the proxy", *bench, "--proxy", "--quick")
    run.step("failovers behind the proxy", *bench, "--proxy", "--only=failover")
    run.step("large clusters", *bench, "--large", "--nodes=6,30,100", *(peer for peer in peers if "valkey" in peer))
    run.step("a client to compare with", COMPILED / "bin/pip", "install", "--quiet", "valkey-glide")
    run.step("clients", *bench, "--clients")
    run.step("embedded servers", BIN / "trivet", "bench", "--embedded")


def continue_in_environment(extra: str) -> Never:
    """Start again with the Python of .venv, where Trivet is installed editable and with this extra."""
    environment = ROOT / ".venv"
    if not (environment / "bin/python").exists():
        venv.create(environment, with_pip=True)
    subprocess.run([environment / "bin/pip", *PIP_INSTALL, "--editable", f".[{extra}]"], cwd=ROOT, check=True)
    python = environment / "bin/python"
    os.execv(python, [str(python), *sys.argv])


def lint(run: Run) -> None:
    """Check format, lint, types and layers."""
    run.step("ruff format", BIN / "ruff", "format", "--check", ".")
    run.step("ruff check", BIN / "ruff", "check", ".")
    # mypyc can be writing to the default cache meanwhile.
    mypy = (BIN / "mypy", "--cache-dir=.mypy_cache/lint")
    run.step("mypy --strict", *mypy, *(part for package in PACKAGES for part in ("-p", package)))
    run.step("types of the client's results", *mypy, "tests/client/commands/typed_calls.py")
    run.step("layers", BIN / "lint-imports")


def packages_of(extra: str) -> Iterator[str]:
    """Yield the requirements of an extra, and of the extras that it includes, without Trivet itself."""
    for requirement in tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"][extra]:
        if requirement.startswith("trivet["):
            for included in requirement.removeprefix("trivet[").removesuffix("]").split(","):
                yield from packages_of(included)
        else:
            yield requirement


def install_site_builder(run: Run) -> bool:
    """Install what the site and its tests need. Return whether this system has it."""
    # Installing `.[docs]` would build Trivet again, perhaps while it is being compiled.
    is_installed = subprocess.run([BIN / "pip", *PIP_INSTALL, *packages_of("docs")], check=False).returncode == 0
    if not is_installed:
        run.missing("the site of the manual: pip could not install the extra `docs` on this system")
    return is_installed


def site(run: Run) -> None:
    """Build the site of the manual, which fails on a broken link, anchor or diagram."""
    run.step("site", BIN / "python", "-m", "docs.tools.site")


def find_redis(run: Run) -> None:
    """Put redis-server and its tools on the path of the steps that follow."""
    if tools.redis_problem():
        tools.unpack_redis()
    if problem := tools.redis_problem():
        run.missing(
            f"tests and benchmarks beside Redis {tools.COMPARED_REDIS}: {problem}, and apt cannot fetch that version"
        )
    run.environment["PATH"] = f"{tools.UNPACKED}/bin:{tools.MACHINE_PATH}"


def fetch_from_conda(run: Run, *packages: tuple[str, str]) -> None:
    """Install the programs of conda-forge now, so that the downloads do not count for the timeouts of tests."""
    for package, version in packages:
        if tools.install_from_conda(package, version) is None:
            run.missing(f"tests with {package} {version}: micromamba is missing, or could not install it")


def install_compiled_if_possible(run: Run) -> None:
    """Run install_compiled() if there is a C compiler."""
    if tools.has_c_compiler():
        install_compiled(run)
    else:
        run.missing("compiled tests, and those of containers: there is no C compiler with Python's headers")


def install_compiled(run: Run) -> bool:
    """Compile Trivet, unless the last wheel is up to date, and install it into .venv-compiled. Return its success."""
    # This takes one processor, so it comes first, while tests still use the others.
    if not (COMPILED / "bin/pip").exists() and run.step("compiled environment", sys.executable, "-m", "venv", COMPILED):
        run.step("packages of the compiled environment", COMPILED / "bin/pip", *PIP_INSTALL, *packages_of("test"))
    if not run.step("compilation", COMPILE, sys.executable):
        return False
    [wheel] = WHEELS.glob("trivet-*.whl")
    return run.step(INSTALLATION, COMPILED / "bin/pip", *PIP_INSTALL, f"{wheel}[test]")


def build_image(run: Run) -> None:
    """Build trivet:latest from the compiled wheel, if there is Docker."""
    from tests.support.containers import has_docker  # noqa: PLC0415 (only the Python of .venv has Trivet)

    if has_docker():
        run.step("image", ROOT / "deploy/image/build.sh")
    else:
        run.missing("tests with containers: there is no Docker engine here, or no docker-compose")


def soak(run: Run, seconds: int) -> None:
    """Put a compiled node under mixed load, and check it afterwards."""
    run.step("soak", COMPILED / "bin/python", "-m", "tests.soak", "--seconds", str(seconds))


if __name__ == "__main__":
    sys.exit(main())
