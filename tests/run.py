"""Runs the checks and tests. docs/development.md describes the tiers and their stages.

    python3 tests/run.py              the quick tier (`make test`)
    python3 tests/run.py PART...      tiers or single stages, such as `long`, `lint` or `release-alone`
    ... --area proxy                  only the tests of an area
    ... --resume                      only the stages that have failed or not run

It uses the Python of .venv, which has Trivet interpreted and editable. Another Python first creates .venv. If a stage
needs the compiled build, Trivet is compiled into .venv-compiled while lint and the site are checked.

If a program is missing, such as Docker, the tests that need it are skipped, and the summary names them. With CI=true
that is a failure. tests/support/tools.py unpacks Redis 7.0 into the clone if the machine has none or another one.
"""

import argparse
import atexit
import itertools
import math
import os
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from pathlib import Path

if sys.version_info < (3, 11):  # noqa: UP036 (macOS has 3.9)
    sys.exit("Trivet needs Python 3.11 or newer. `make test` finds one, or says what to install.")

import tomllib
from typing import IO, NamedTuple, Never

ROOT = Path(__file__).resolve().parent.parent
# tests/ is a package, but this file is run as a script.
sys.path.insert(0, str(ROOT))

from tests import timing  # noqa: E402
from tests.support import promtool, tools  # noqa: E402
from tests.tiers import STAGES, is_in_area  # noqa: E402

BIN = Path(sys.executable).parent
COMPILED = ROOT / ".venv-compiled"
WHEELS = ROOT / "build/wheels"
COMPILE = ROOT / "deploy/compiled.sh"
IN_CI = os.environ.get("CI") == "true"
PACKAGES = ("trivet_wire", "trivet_node", "trivet_sentinel", "trivet_proxy", "trivet_client", "trivet_deploy")
MYPY_PACKAGES = [f"--package={package}" for package in PACKAGES]
# The code of processes, real disks, drills and seeds. Windows imports some of it, but does not call what needs Unix.
NOT_FOR_WINDOWS = (
    r"trivet_(node|sentinel|proxy)/system/",
    r"trivet_wire/process/(?!portable|title|quick)\w+\.py",
    r"trivet_deploy/(drills|internal|admin/(backup|undo)|testing/in_process/simulated)/",
    r"trivet_deploy/servers/(supervisor/|(control|foreground|launcher/state)\.py)",
    r"trivet_deploy/(cli/(configure|container|drill|drill_on|keyboard|up)|faults/relay)\.py",
    r"embedded/process/directory\.py",
)
INSTALLATION = "dependencies of the compiled tests"
IN_BACKGROUND = " (in the background)"
FUZZ = (BIN / "python", "-m", "tests.fuzz", "--seconds")
# The tests import only a small part of their dependencies, so Python compiles that part when it needs it.
PIP_INSTALL = ("install", "--quiet", "--no-compile")
# All workers share a few thousand ports.
PROCESSORS = min(len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1, 8)
# Tests of later tiers wait more for servers. Too many workers cost time, because each collects all tests, and its
# servers also use the processor while they idle.
WORKERS_PER_PROCESSOR = {"quick": 1, "long": 1.5, "area": 2, "release": 1.5}
# The tests of a file stay together, because they share servers, in the order of tests/conftest.py.
BY_FILE = ("--dist=loadfile", "--no-loadscope-reorder")
# If pytest finds its plugins itself, it rewrites the assertions in all modules of their packages, Trivet's included.
PLUGINS = ("--disable-plugin-autoload", "-pxdist", "-ptimeout", "-ptrio", "-panyio", "-phypothesispytest")
PYTEST = ("-m", "pytest", "-q", *PLUGINS, "--durations=10")
# The stages of each tier.
TIERS = {
    "quick": ("quick",),
    "long": ("lint", "site", "long-containers", "long-interpreted", "long-compiled", "endurance"),
    "release": ("other-systems", "release-containers", "release-interpreted", "release-compiled", "release-alone"),
}
# These belong to no tier. `area` runs the quick and long tests of an area in one call, and builds nothing.
FURTHER_STAGES = ("area", "fuzz", "soak", "crashes", "bench")
NEEDING_BUILD = ("-compiled", "-containers", "endurance", "soak", "crashes", "bench")
# On two processors.
BUDGETS_S = {"quick": 4 * 60, "long": 21 * 60, "release": 45 * 60}
NO_TESTS_STATUS = 5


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
        self.results: list[Result] = []
        self.not_run: list[str] = []
        self._output = background_output
        self._is_stopped = False
        self._started_s, self._started_cpu_s = time.monotonic(), timing.machine_cpu_s()

    def step(self, name: str, *command: str | Path | int, harmless_status: int = 0, **extra: str) -> bool:
        """Run one command in the project's folder. Return whether it succeeded."""
        if self._is_stopped:
            self.results.append(Result(name, False, 0, 0))
            return False
        print(f"\n=== {name}", file=self._output, flush=True)
        started_s, started_cpu_s = time.monotonic(), timing.machine_cpu_s()
        arguments = list(map(str, command))
        output = {"stdout": self._output, "stderr": self._output}
        with subprocess.Popen(arguments, cwd=ROOT, env=self.environment | extra, **output) as process:
            has_passed = process.wait() in (0, harmless_status)
        cpu_s = timing.machine_cpu_s() - started_cpu_s
        self.results.append(Result(name, has_passed, time.monotonic() - started_s, cpu_s))
        return has_passed

    @contextmanager
    def in_background(self, steps: Callable[["Run"], object]) -> Iterator[None]:
        """Run steps while the body of the `with` runs, and print their output after the body's.

        They have the usual priority. With a lower one, they would hardly advance beside the tests, and then run alone
        on one processor.
        """
        with tempfile.TemporaryFile("a+") as output:
            other = Run(self.environment, output)
            try:
                with ThreadPoolExecutor(1) as thread:
                    future = thread.submit(steps, other)
                    try:
                        yield
                        future.result()
                    finally:
                        other.stop()
            finally:
                output.seek(0)
                print(output.read(), end="", flush=True)
        self.results += [each._replace(name=each.name + IN_BACKGROUND) for each in other.results]
        self.not_run += other.not_run

    def stop(self) -> None:
        """Start no further step. Ctrl-C also reaches the running one, which needs time to remove its containers."""
        self._is_stopped = True

    def has_passed(self, name: str) -> bool:
        """Return whether a step has run successfully."""
        return any(each.name.removesuffix(IN_BACKGROUND) == name and each.has_passed for each in self.results)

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
        # This is no failure, because a slow or busy machine exceeds any budget.
        if part in BUDGETS_S and rows[-1].elapsed_s > BUDGETS_S[part]:
            print(f"OVER BUDGET of {BUDGETS_S[part]} s: unless this machine is slow or busy, look into build/times")
        for what in dict.fromkeys(self.not_run):
            print(f"not run: {what}")
        timing.write_table(f"{part}-steps", [(row.elapsed_s, row.cpu_s, row.name) for row in rows])
        return 0 if has_passed else 1


def main() -> int:
    """Run the stages that the command line asks for."""
    known = [*itertools.chain(*TIERS.values()), *FURTHER_STAGES]
    parser = argparse.ArgumentParser(description="Run Trivet's checks and tests.")
    parser.add_argument("parts", nargs="*", default=["quick"], metavar="PART", help="a tier or a stage")
    limits = parser.add_mutually_exclusive_group()
    limits.add_argument("--area", help="only the tests that have this word in their path or name")
    limits.add_argument("--resume", action="store_true", help="omit what has passed in the last run")
    parser.add_argument("--seconds", type=int, default=600, help="duration of `soak` and `fuzz` (default: 600)")
    options = parser.parse_args()
    stages = [stage for part in options.parts for stage in TIERS.get(part, [part])]
    if unknown := set(stages) - set(known):
        parser.error(f"unknown part {min(unknown)}; choose from {', '.join(dict.fromkeys([*TIERS, *known]))}")
    if ("area" in stages or options.area) and not (options.area and count_files(options.area)):
        parser.error("--area needs a word that occurs in the path or name of a test, such as proxy")
    if sys.prefix == sys.base_prefix:
        continue_in_environment("quick" if stages == ["quick"] else "test")
    # Many container images set this. Each process that a test starts would then compile Trivet again.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    run = Run(dict(os.environ))
    if options.area:
        stages = [stage for stage in stages if stage in (*STAGES, "area")]
    elif options.resume:
        for stage in [each for each in stages if mark_of(each).exists()]:
            print(f"not repeated: {stage}, which passed at {mark_of(stage).read_text()}")
            stages.remove(stage)
    else:
        # Make starts one run for each tier. If this one fails, the later tiers must not count as passed.
        for stage in known[known.index(stages[0]) :] if options.parts[0] in TIERS else stages:
            mark_of(stage).unlink(missing_ok=True)
            timing.PassedTests.path_of(stage).unlink(missing_ok=True)
    run_stages(run, stages, options)
    return run.conclude("+".join(options.parts))


def count_files(area: str) -> int:
    directory = ROOT / "tests"
    return sum(is_in_area(area, path.relative_to(directory).as_posix()) for path in directory.rglob("test_*.py"))


def mark_of(stage: str) -> Path:
    """Return the file that exists if a stage has passed."""
    return timing.DIRECTORY / f"{stage}.passed"


def run_stages(run: Run, stages: list[str], options: argparse.Namespace) -> None:
    """Run the checks, the parallel tests, and the rest. The compilation and the containers are in the background."""

    def run_and_mark(runner: Run, chosen: list[str]) -> None:
        for stage in chosen:
            results, not_run = len(runner.results), len(runner.not_run)
            run_stage(runner, stage, options, has_build=run.has_passed(INSTALLATION))
            has_passed = all(each.has_passed for each in runner.results[results:]) and len(runner.not_run) == not_run
            if has_passed and not options.area:
                timing.DIRECTORY.mkdir(parents=True, exist_ok=True)
                mark_of(stage).write_text(time.strftime("%Y-%m-%d %H:%M"))

    checks = [stage for stage in stages if stage in ("lint", "site", "other-systems")]
    # Tests with containers mostly wait for Docker.
    containers = [stage for stage in stages if stage.endswith("-containers")]
    parallel = [stage for stage in stages if stage.endswith(("quick", "-interpreted", "-compiled"))]
    needs_build = any(stage.endswith(NEEDING_BUILD) for stage in stages)
    with run.in_background(install_compiled) if needs_build else nullcontext():
        run_and_mark(run, checks)
    if containers:
        prepare_for_containers(run)
    with run.in_background(lambda other: run_and_mark(other, containers)):
        run_and_mark(run, parallel)
    run_and_mark(run, [stage for stage in stages if stage not in (*checks, *containers, *parallel)])


def prepare_for_containers(run: Run) -> None:
    """Settle what the stage in the background shares with the others."""
    from trivet_deploy.network import reserve_ports  # noqa: PLC0415 (only the Python of .venv has Trivet)

    # Only one thread may unpack Redis.
    find_redis(run)
    # The bus ports of these are the ports of the sentinels in docker-compose.yml.
    reserve_ports(range(16379, 16382))


def run_stage(run: Run, stage: str, options: argparse.Namespace, *, has_build: bool) -> None:
    if stage.endswith(NEEDING_BUILD) and not has_build:
        run.missing(f"{stage} with a compiled build: there is none")
        if stage.endswith("-compiled"):
            tests(run, stage, options, BIN / "python")
            # A run that resumes with a build must not take these tests for passed.
            timing.PassedTests.path_of(stage).unlink(missing_ok=True)
        elif stage in options.parts:
            run.results.append(Result(stage, False, 0, 0))
        return
    # An old Python could not read a `match`, and so would not get as far as the advice at the top.
    if stage == "lint":
        lint(run)
    elif stage == "other-systems":
        check_other_systems(run)
    elif stage == "site":
        site(run)
    elif stage == "endurance":
        # Each of the two uses one processor.
        with run.in_background(lambda other: other.step("fuzzing", *FUZZ, 16)):
            soak(run, 30)
    elif stage == "fuzz":
        run.step("fuzzing", *FUZZ, options.seconds)
    elif stage == "soak":
        soak(run, options.seconds)
    elif stage == "crashes":
        run.step("crashes", COMPILED / "bin/python", "-m", "tests.crashes")
    elif stage == "bench":
        benchmarks(run)
    else:
        tests(run, stage, options, COMPILED / "bin/python" if stage.endswith("-compiled") else BIN / "python")


def tests(run: Run, stage: str, options: argparse.Namespace, python: Path) -> None:
    """Run a stage of pytest."""
    find_redis(run)
    if stage not in ("quick", "area"):
        fetch_programs(run, stage)
    arguments = [] if stage == "area" else [f"--stage={stage}"]
    arguments += [f"--area={options.area}"] if options.area else ["--resume"] if options.resume else []
    if stage.endswith("-containers"):
        build_image(run)
    elif stage != "release-alone":
        workers = math.ceil(PROCESSORS * WORKERS_PER_PROCESSOR[stage.partition("-")[0]])
        if options.area:
            workers = min(workers, count_files(options.area))
        arguments += [*BY_FILE, f"--numprocesses={workers}"]
    variables = {}
    if python.is_relative_to(COMPILED):
        # The simulation must run alike in both builds.
        variables["TRIVET_INTERPRETED_PYTHON"] = sys.executable
        # For the programs of the shared packages, such as `rq`.
        variables["PATH"] = f"{run.environment['PATH']}:{BIN}"
    may_be_empty = options.resume or (options.area and stage != "area")
    status = NO_TESTS_STATUS if may_be_empty else 0
    run.step(f"tests: {stage}", python, *PYTEST, *arguments, harmless_status=status, **variables)


def fetch_programs(run: Run, stage: str) -> None:
    """Install what the tests of a stage need now, so that the downloads do not count for their timeouts."""
    packages = [*tools.NEWER_SERVERS.values(), tools.REPORTED_REDIS, tools.KUBECTL, *tools.WORKFLOW_CHECKERS]
    if stage not in TIERS["long"]:
        packages += [tools.OTHER_PYTHON, tools.NEWER_COMPOSE, tools.ETCD]
    for package, version in packages:
        if tools.install_from_conda(package, version) is None:
            run.missing(f"tests with {package} {version}: micromamba is missing, or could not install it")
    if stage.endswith("-interpreted"):
        install_site_builder(run)
        if promtool.find_promtool() is None:
            run.missing("tests of the alert rules: apt-get is missing, or could not download promtool")


def benchmarks(run: Run) -> None:
    """Run all benchmarks. docs/performance.md shows those that help users to decide."""
    find_redis(run)
    newer = [tools.install_from_conda(*package) for package in tools.NEWER_SERVERS.values()]
    peers = [f"--peer={program}" for program in ("redis-server", *newer) if program is not None]
    bench = (COMPILED / "bin/trivet", "bench")
    interpreted = ("--quick", "--rounds=1", "--interpreted", f"--python={sys.executable}")
    run.step("tests of speed", BIN / "python", *PYTEST, "--stage=release-alone", "-m", "not alone")
    run.step("the work of a cache", *bench, "--leading", *peers)
    run.step("the same, interpreted", *bench, "--leading", *interpreted, *peers)
    run.step("libraries", *bench, "--libraries", "--rounds=3", *peers)
    run.step("the functions of scripts", *bench, "--sandbox", "--rounds=9", *peers)
    run.step("JSON and search", *bench, "--documents", "--rounds=3")
    run.step("single commands", *bench, "--quick", "--rounds=3", "--only=50 -P 16")
    run.step("memory", *bench, "--memory", *peers)
    run.step("memory after overwrites", *bench, "--memory", "--only=overwrites", *peers)
    run.step("hit rates", *bench, "--hit-rates")
    run.step("features", *bench, "--features", *peers)
    run.step("growth", *bench, "--growth", *peers)
    run.step("delays", *bench, "--delays", "--rounds=1", *peers)
    run.step("work on all data", *bench, "--all-data", *(peer for peer in peers if "valkey" in peer))
    run.step("synchronous replication", *bench, "--sync", "--rounds=3")
    run.step("durable writes", *bench, "--durable", *peers)
    run.step("failovers", *bench, "--failovers", *([peer for peer in peers if "valkey" in peer] or peers))
    run.step("receipts", *bench, "--receipts")
    run.step("the history of the append-only file", *bench, "--history", "--quick", "--rounds=45")
    run.step("the proxy", *bench, "--proxy", "--quick")
    run.step("failovers behind the proxy", *bench, "--proxy", "--only=failover")
    run.step("large clusters", *bench, "--large", "--nodes=6,100", *(peer for peer in peers if "valkey" in peer))
    run.step("elections", COMPILED / "bin/python", "-m", "tests.elections", "trivet", *filter(None, newer))
    run.step("a client to compare with", COMPILED / "bin/pip", "install", "--quiet", "valkey-glide")
    run.step("clients", *bench, "--clients", "--rounds=3", *(peer for peer in peers if "valkey" in peer))


def continue_in_environment(extra: str) -> Never:
    """Start again with the Python of .venv, where Trivet is installed editable and with this extra."""
    environment = ROOT / ".venv"
    subprocess.run([ROOT / "deploy/venv.sh", environment, "" if environment.exists() else sys.executable], check=True)
    subprocess.run([environment / "bin/pip", *PIP_INSTALL, "--editable", f".[{extra}]"], cwd=ROOT, check=True)
    python = environment / "bin/python"
    os.execv(python, [str(python), *sys.argv])


def lint(run: Run) -> None:
    """Check format, lint, types and layers."""
    run.step("ruff format", BIN / "ruff", "format", "--check", ".")
    run.step("ruff check", BIN / "ruff", "check", ".")
    # mypyc can be writing to the default cache meanwhile.
    mypy = (BIN / "mypy", "--cache-dir=.mypy_cache/lint")
    run.step("mypy --strict", *mypy, *MYPY_PACKAGES)
    run.step("types of the client's results", *mypy, "tests/client/commands/typed_calls.py")
    run.step("layers", BIN / "lint-imports")


def check_other_systems(run: Run) -> None:
    """Check the types as macOS and Windows have them."""
    portable = ["--follow-imports=silent", *(f"--exclude={pattern}" for pattern in NOT_FOR_WINDOWS)]
    for system, options in (("darwin", []), ("win32", portable)):
        other = (f"--platform={system}", "--always-true=IS_PORTABLE", f"--cache-dir=.mypy_cache/{system}")
        run.step(f"mypy for {system}", BIN / "mypy", *other, *options, *MYPY_PACKAGES)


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
    if install_site_builder(run):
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


def install_compiled(run: Run) -> None:
    """Compile Trivet, unless the last wheel is up to date, and install it into .venv-compiled."""
    if not tools.has_c_compiler():
        run.missing("the compiled build: there is no C compiler with Python's headers")
        return
    if run.step("compilation", COMPILE, sys.executable):
        extra = "" if share_packages() else "[test]"
        [wheel] = WHEELS.glob("trivet-*.whl")
        run.step(INSTALLATION, COMPILED / "bin/pip", *PIP_INSTALL, f"{wheel}{extra}")


def share_packages() -> bool:
    """Let .venv-compiled find the packages of this environment after its own. Return False if its Python differs.

    That saves a second installation. Python ignores the .pth files in a directory that a .pth file adds, so the
    editable Trivet stays out.
    """
    own = Path(sysconfig.get_path("purelib"))
    other = COMPILED / own.relative_to(sys.prefix)
    if other.exists():
        link = other / "test-packages.pth"
        link.write_text(f"{own}\n")
        # `make up` uses that environment too, and its servers must not depend on this one.
        atexit.register(link.unlink, missing_ok=True)
    return other.exists()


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
