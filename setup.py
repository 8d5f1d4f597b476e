"""What pyproject.toml cannot say: the compiled modules, their dependencies, and the description of the package.

mypyc compiles the hot modules if TRIVET_COMPILED=1. Without it the same modules run interpreted, and the installation
needs neither mypy nor a C compiler. With TRIVET_TUNED=1 they are compiled twice: first with counters on all branches,
and after a training with the profile that the counters have given.

All compiled modules are in one shared library, so that they call each other directly. mypyc writes a C file for each.
The C compiler gets these in units of about equal size, which it compiles in parallel.
"""

import multiprocessing
import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import suppress
from glob import glob
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

IS_COMPILED = "1" in (os.environ.get("TRIVET_COMPILED"), os.environ.get("TRIVET_TUNED"))
# The compiler of macOS is clang.
IS_TUNED = os.environ.get("TRIVET_TUNED") == "1" and sys.platform == "linux"
LIBRARY = "trivet"
COMPILED = [
    "node/trivet_node/[!_]*.py",
    *(f"node/trivet_node/{name}/**/*.py" for name in ("cluster", "commands", "server")),
    *(f"node/trivet_node/{name}/*.py" for name in ("clients", "keyspace", "metrics", "persistence", "receipts")),
    *(f"node/trivet_node/{name}/*.py" for name in ("replication", "scripting", "values")),
    *(f"node/trivet_node/shell/{name}.py" for name in ("bus_link", "clock", "cluster_bus", "cron")),
    *(f"node/trivet_node/shell/{name}.py" for name in ("other_tasks", "reactor")),
    *(f"node/trivet_node/system/{name}.py" for name in ("clock", "other_tasks")),
    *(f"node/trivet_node/values/json/{name}.py" for name in ("budget", "documents", "edits", "paths", "sizes")),
    *(f"node/trivet_node/values/json/{name}.py" for name in ("steps", "text", "trees")),
    *(f"node/trivet_node/search/{name}.py" for name in ("arguments", "fields", "*finders", "index", "matching")),
    *(f"node/trivet_node/search/{name}.py" for name in ("proximity", "ranking", "requests", "scorers")),
    *(f"node/trivet_node/search/{name}.py" for name in ("hits", "searching", "views", "words")),
    *(f"node/trivet_node/search/aggregation/{name}.py" for name in ("cells", "expressions", "functions", "loading")),
    *(f"node/trivet_node/search/aggregation/{name}.py" for name in ("reducers", "replies", "steps", "values")),
    *(f"node/trivet_node/search/indexes/{name}.py" for name in ("base", "numbers", "places", "t*", "vectors")),
    *(f"node/trivet_node/search/query/{name}.py" for name in ("filters", "lexer", "options", "pa*", "t*")),
    "sentinel/trivet_proxy/machine/[!_]*.py",
    *(f"sentinel/trivet_proxy/shell/{name}.py" for name in ("peer", "reactor", "wanted")),
    *(f"wire/trivet_wire/{name}.py" for name in ("build", "decimals", "errors", "glob", "option_keys", "pushes")),
    *(f"wire/trivet_wire/{name}.py" for name in ("quoting", "replies", "requests", "slots", "tracking", "units")),
    "wire/trivet_wire/silence.py",
    *(f"wire/trivet_wire/commands/{name}.py" for name in ("arguments", "client", "connection")),
    "wire/trivet_wire/host/acceptor.py",
    "wire/trivet_wire/process/clock.py",
]
# These modules stay interpreted: compiling them takes long, and does not speed up the requests of applications.
INTERPRETED = [
    # What a cluster rarely does. Redirection is compiled, and so is all that each heartbeat runs in an idle node.
    *(f"node/trivet_node/cluster/{name}.py" for name in ("administration", "config_file")),
    *(f"node/trivet_node/cluster/{name}.py" for name in ("invariants", "slot_ledger", "slot_migration", "timeline")),
    # All but topology.py, whose commands every client sends.
    "node/trivet_node/commands/cluster/[!t]*.py",
    "node/trivet_node/commands/cluster/timeline.py",
    "node/trivet_node/commands/connections/client_list.py",
    "node/trivet_node/commands/debug/*.py",
    "node/trivet_node/commands/keys/migrate.py",
    "node/trivet_node/commands/scripting/functions.py",
    *(f"node/trivet_node/commands/search/{name}.py" for name in ("aggregate", "config", "definitions", "refused")),
    "node/trivet_node/commands/search/hybrid.py",
    # All but info.py and time.py.
    "node/trivet_node/commands/server/[!it]*.py",
    "node/trivet_node/commands/streams/info.py",
    "node/trivet_node/commands/documentation.py",
    "node/trivet_node/persistence/aof_manifest.py",
    "node/trivet_node/persistence/rdb_json_trees.py",
    "node/trivet_node/replication/handshake.py",
    "node/trivet_node/server/config.py",
    "node/trivet_node/server/users/[!_]*.py",
    *(f"node/trivet_node/server/search/{name}.py" for name in ("changes", "redis_changes", "sharing")),
    # All but usage.py, which each message of the cluster bus asks.
    "node/trivet_node/server/search/cluster/[!u]*.py",
    "node/trivet_node/server/modules.py",
    *(f"node/trivet_node/server/info/{name}.py" for name in ("__init__", "memory_doctor")),
    # Of synchronous replication, only what runs in each burst or for INFO is compiled.
    *(
        f"node/trivet_node/server/synchronous/**/{name}.py"
        for name in ("driver", "effects", "facts", "handshake", "identity", "in_sync_set", "machine")
    ),
    *(f"node/trivet_node/server/synchronous/machine/{name}.py" for name in ("electorate", "suspicion", "vot*")),
    *(f"node/trivet_node/server/synchronous/{name}.py" for name in ("bus", "mode", "orders", "own_votes", "watch")),
    *(f"node/trivet_node/server/synchronous/{name}.py" for name in ("role_waits", "shard_claim", "state_file")),
    "sentinel/trivet_proxy/machine/primary.py",
]
# A node spends most of its time in these modules, so they get -O2. The modules of each list share a unit, so that the C
# compiler can inline their calls.
HOT = [
    [
        *(f"wire/trivet_wire/{name}.py" for name in ("process/clock", "replies", "requests", "slots")),
        *(f"node/trivet_node/{name}.py" for name in ("command", "engine", "clients/client", "clients/memory")),
        *(f"node/trivet_node/{name}.py" for name in ("shell/reactor", "system/clock", "system/other_tasks")),
        *(f"node/trivet_node/metrics/{name}.py" for name in ("clock", "histogram", "stopwatch")),
        *(f"node/trivet_node/server/{name}.py" for name in ("checks", "output", "propagation", "state")),
        *(f"node/trivet_node/server/{name}.py" for name in ("execution/execute", "monitoring/latency")),
        "node/trivet_node/replication/propagation.py",
    ],
    [
        *(f"node/trivet_node/keyspace/{name}.py" for name in ("entries", "eviction", "expiry", "key_table")),
        *(f"node/trivet_node/keyspace/{name}.py" for name in ("keyspace", "prefetch", "segments")),
        *(f"node/trivet_node/values/{name}.py" for name in ("allocation", "hashing", "strings")),
        *(f"node/trivet_node/commands/{name}.py" for name in ("arguments", "strings/get_set")),
    ],
    [
        *(f"node/trivet_node/values/{name}.py" for name in ("bucket_packs", "buckets", "doubles", "hyperloglog")),
        *(f"node/trivet_node/values/{name}.py" for name in ("listpack", "packed", "ranked_blocks", "score_table")),
        *(f"node/trivet_node/persistence/{name}.py" for name in ("crc64", "lzf", "rdb_sink", "rdb_source")),
        *(f"wire/trivet_wire/{name}.py" for name in ("decimals", "glob")),
    ],
]
# The other modules mostly call functions, and get -O1. Without these passes of gcc, they compile in three quarters of
# the time, which is less than half of that of -O2. With -Og or -O0, even the sum of two integers would be a call.
SKIPPED_PASSES = [
    *(f"-fno-tree-{name}" for name in ("bit-ccp", "dominator-opts", "dse", "fre", "loop-optimize", "pta")),
    *(f"-fno-{name}" for name in ("dse", "forward-propagate", "inline-functions-called-once", "move-loop-invariants")),
    "-fira-region=one",
]
# Larger units need more memory, and leave processors idle at the end. Each unit costs 0.2 seconds for the headers.
UNIT_BYTES = 2_000_000
MEMORY_FOR_EACH_COMPILER_BYTES = 500_000_000
# The top level of a module runs once, but is a third of its C.
RUNS_ONCE = """
#ifdef __clang__
#define RUNS_ONCE(function) __typeof__(function) function __attribute__((optnone));
#else
#define RUNS_ONCE(function) __typeof__(function) function __attribute__((optimize("O0")));
#endif
"""
# Only the library's own table exports functions, so calls within it need no indirection. Looking for warnings in the
# generated code would take a third of the time.
QUICKER = ["-fvisibility=hidden", "-fno-plt", "-Wno-all", "-pipe"]
# On ARM, gcc and clang would round `a * b + c` once, and so get other last digits than Python and x86, which round it
# twice. A `char` would have no sign there.
SAME_ON_ALL_PROCESSORS = ["-ffp-contract=off", "-fsigned-char"]
# pip hides what a build prints, so deploy/wheels.sh shows this file.
PROGRESS = Path("build/progress")

# A tuned build has a folder of its own, so that no other build takes its library for up to date.
TUNING = Path("build/tuning")
TRAINING = ["-m", "trivet_deploy.internal.bench.training"]
# Both compilations need these, because the profile fits only the same control flow. At link time, gcc inlines calls
# between units, and puts all hot code together. Libraries such as Celery gain 5% from that.
FULLY_OPTIMIZED = ["-O3", "-flto", "-g0"]
# The counters are placed before these passes of gcc run. Leaving them out only saves time.
COUNTING = [
    *FULLY_OPTIMIZED,
    "-fprofile-generate",
    *(f"-fno-{name}" for name in ("gcse", "schedule-insns2", "tree-pre", "code-hoisting", "tree-dominator-opts")),
    *(f"-fno-{name}" for name in ("tree-loop-optimize", "crossjumping", "rerun-cse-after-loop")),
]
USING_PROFILE = [
    *FULLY_OPTIMIZED,
    "-fprofile-use",
    # Threads and forks make counters slightly inconsistent. But a unit without a profile is a fault of the training.
    "-fprofile-correction",
    "-Werror=missing-profile",
    # By default, gcc makes code small instead of fast if the training has not run it. Somebody's application consists
    # of such commands.
    "-fprofile-partial-training",
]


class CompiledBuild(build_ext):
    """Builds the library, and for each module a small extension that only imports the module from the library."""

    def build_extensions(self) -> None:
        self._library, *self._importers = self.extensions
        # What an earlier build has left would get into the wheel, and hide a module that is now interpreted.
        for stale in Path(self.build_lib).rglob("*.so"):
            stale.unlink()
        self._units = list(write_units(self._library, Path(self.build_temp, "units")))
        gcc = gcc_version(self.compiler.compiler_so)
        if gcc:
            self._precompile_python_header()
        # Only gcc 10 and later can leave alone what the training has not run.
        if not IS_TUNED or gcc < 10:
            self._build("compiling C", ["-O2"], ["-O1", *(SKIPPED_PASSES if gcc else [])], [])
            return
        linking = [*FULLY_OPTIMIZED, f"-flto={count_compilers()}"]
        self._build("compiling C with counters", COUNTING, COUNTING, [*linking, "-fprofile-generate"])
        PROGRESS.write_text("training")
        self._train()
        self._build("compiling C with the profile", USING_PROFILE, USING_PROFILE, linking)
        note = f"Compiled by gcc {gcc} with a profile.\n"
        Path(self.build_lib, "trivet_wire/tuned.txt").write_text(note)

    def _precompile_python_header(self) -> None:
        """Reading Python.h is most of the work for a small extension. gcc takes Python.h.gch instead."""
        folder = Path(self.build_temp, "header")
        folder.mkdir(exist_ok=True)
        options = [*(f"-I{each}" for each in self.compiler.include_dirs), *self._importers[0].extra_compile_args]
        source = folder / "source.h"
        source.write_text("#include <Python.h>\n")
        subprocess.run([*self.compiler.compiler_so, *options, "-o", folder / "Python.h.gch", source], check=True)
        for importer in self._importers:
            importer.include_dirs = [str(folder)]

    def _build(self, step: str, hot_options: list[str], other_options: list[str], link_options: list[str]) -> None:
        library = self._library

        def compile_unit(source: Path, is_hot: bool) -> str:
            arguments = [*library.extra_compile_args, *(hot_options if is_hot else other_options)]
            [made] = self.compiler.compile([str(source)], include_dirs=library.include_dirs, extra_postargs=arguments)
            return made

        pool = ThreadPoolExecutor(count_compilers())
        try:
            units = [pool.submit(compile_unit, *unit) for unit in self._units]
            importers = [pool.submit(self.build_extension, each) for each in self._importers]
            for count, unit in enumerate(units):
                PROGRESS.write_text(f"{step}: {count} of {len(units)} parts done")
                unit.result()
            PROGRESS.write_text(f"{step}: linking")
            objects = [unit.result() for unit in units]
            self.compiler.link_shared_object(objects, self.get_ext_fullpath(library.name), extra_postargs=link_options)
            for importer in importers:
                importer.result()
        finally:
            pool.shutdown(cancel_futures=True)

    def _train(self) -> None:
        """Each process adds its counters to files beside the object files, where gcc looks for them."""
        self.run_command("build_py")
        # Servers read their version from the metadata of the installation.
        metadata = TUNING / "trivet.dist-info/METADATA"
        metadata.parent.mkdir()
        metadata.write_text(f"Metadata-Version: 2.1\nName: trivet\nVersion: {self.distribution.get_version()}\n")
        # pip provides the requirements of a build through PYTHONPATH.
        path = [os.path.abspath(self.build_lib), str(TUNING.resolve()), *filter(None, [os.environ.get("PYTHONPATH")])]
        variables = {"PYTHONPATH": os.pathsep.join(path), "PYTHONPYCACHEPREFIX": str(TUNING.resolve() / "bytecode")}
        subprocess.run([sys.executable, *TRAINING], cwd=TUNING, env=os.environ | variables, check=True)


def write_units(library: Extension, folder: Path) -> Iterator[tuple[Path, bool]]:
    """Yield C files that together include all sources of the library, and whether each is hot.

    The hot ones take longest, and so come first. The first also gets mypyc's runtime, which includes its own headers.
    """
    generated = {Path(each).stem: Path(each) for each in library.sources if Path(each).name.startswith("__native_")}
    runtime = [Path(each) for each in library.sources if Path(each).stem not in generated]
    hot = [[generated.pop(name) for name in sorted(map(c_name, files(each))) if name in generated] for each in HOT]
    others: list[list[Path]] = [[]]
    for path in generated.values():
        if sum(each.stat().st_size for each in others[-1]) > UNIT_BYTES:
            others.append([])
        others[-1].append(path)
    hot[0] += runtime
    folder.mkdir(parents=True, exist_ok=True)
    for number, paths in enumerate(filter(None, hot + others)):
        code = "".join(path.read_text("utf-8") for path in paths)
        lines = [
            *(f'#include "{path.resolve()}"' for path in paths if path in runtime),
            f"#include <__native_internal_{LIBRARY}.h>",
            RUNS_ONCE,
            *(f"RUNS_ONCE({name})" for name in re.findall(r"char (\w+__top_level__)", code)),
            *(f'#include "{path.resolve()}"' for path in paths if path not in runtime),
        ]
        (folder / f"{number}.c").write_text("\n".join([*lines, ""]), "utf-8")
        yield folder / f"{number}.c", paths in hot


def c_name(path: str) -> str:
    """Return the name of the C file that mypyc writes for a module, without its suffix."""
    return "__native_" + "___".join(Path(path).with_suffix("").parts[1:])


def gcc_version(compiler: list[str]) -> int:
    """Return the major version of gcc, or 0 for another compiler."""
    macros = subprocess.check_output([*compiler, "-dM", "-E", "-x", "c", os.devnull], text=True)
    major = re.search(r"#define __GNUC__ (\d+)", macros)
    return int(major[1]) if major and "__clang__" not in macros else 0


def count_compilers() -> int:
    """Return how many compilers can run at once."""
    processors = len(os.sched_getaffinity(0)) if sys.platform == "linux" else os.cpu_count() or 1
    memory_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    # A container can have a lower limit. Without one, the file says "max".
    with suppress(OSError, ValueError):
        memory_bytes = min(memory_bytes, int(Path("/sys/fs/cgroup/memory.max").read_text()))
    return max(1, min(processors, memory_bytes // MEMORY_FOR_EACH_COMPILER_BYTES))


def extensions() -> list[Extension]:
    """Translate the compiled modules to C. Return the library, and then the extension of each module."""
    from mypyc.build import mypycify  # noqa: PLC0415 (an interpreted installation does not need mypyc)

    PROGRESS.parent.mkdir(exist_ok=True)
    PROGRESS.write_text("translating Python to C")
    arguments = ["--strict", *sorted(files(COMPILED) - files(INTERPRETED))]
    # mypy needs a gigabyte, which only the end of its process gives back.
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as process:
        options = {"opt_level": "1", "debug_level": "0", "multi_file": True, "group_name": LIBRARY}
        made = process.submit(mypycify, arguments, **options).result()
    for extension in made:
        extension.extra_compile_args = [*extension.extra_compile_args, *QUICKER, *SAME_ON_ALL_PROCESSORS]
    return made


def files(patterns: list[str]) -> set[str]:
    """Return the files that match any of the patterns."""
    return {path for pattern in patterns for path in glob(pattern, recursive=True)}


def description() -> str:
    """Return the README without its pictures and relative links, which lead nowhere on a package index."""
    text = Path("README.md").read_text(encoding="utf-8")
    relative = r"\[([^\]]*)\]\((?!https?:)[\w./#-]+\)"
    return re.sub(relative, r"\1", re.sub(f"!{relative}\n*", "", text))


def main() -> None:
    if IS_COMPILED and sys.platform == "win32":
        sys.exit(
            "Compiling Trivet needs Linux or macOS. On Windows, install it without TRIVET_COMPILED and TRIVET_TUNED."
        )
    settings = tomllib.loads(Path("pyproject.toml").read_text(encoding="utf-8"))
    extras = settings["project"]["optional-dependencies"]
    # pip also runs this file to get the requirements and the metadata. Only a build needs the extensions.
    is_building = not {"bdist_wheel", "build_ext"}.isdisjoint(sys.argv)
    dependencies = settings["tool"]["trivet"]["dependencies"] + (extras["bounds"] if IS_COMPILED else [])
    for_training = dependencies + extras["search"] + extras["training"] if IS_TUNED else []
    if IS_TUNED and is_building:
        shutil.rmtree(TUNING, ignore_errors=True)
        TUNING.mkdir(parents=True)
    setup(
        long_description=description(),
        long_description_content_type="text/markdown",
        install_requires=dependencies,
        setup_requires=extras["compile"] + for_training if IS_COMPILED else [],
        ext_modules=extensions() if IS_COMPILED and is_building else [],
        cmdclass={"build_ext": CompiledBuild} if IS_COMPILED else {},
        options={"build": {"build_base": str(TUNING)} if IS_TUNED else {}},
    )


if __name__ == "__main__":
    main()
