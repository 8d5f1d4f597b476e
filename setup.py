"""What pyproject.toml cannot say: the compiled modules, their dependencies, and the description of the package.

mypyc compiles the hot modules if TRIVET_COMPILED=1. Without it the same modules run interpreted, and the installation
needs neither mypy nor a C compiler. With TRIVET_TUNED=1 they are compiled twice: first with counters on all branches,
and after a training with the profile that the counters have given.
"""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections import defaultdict
from glob import glob
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

# Each group becomes one shared library. Groups compile in parallel. Calls inside a group are plain C calls. A module
# that two groups list belongs to the later one.
GROUPS = {
    "trivet_commands": ["node/trivet_node/commands/**/*.py"],
    "trivet_core": [
        "node/trivet_node/[!_]*.py",
        "node/trivet_node/clients/*.py",
        "node/trivet_node/keyspace/*.py",
        "node/trivet_node/metrics/*.py",
        "node/trivet_node/receipts/*.py",
        "node/trivet_node/server/**/*.py",
        *(f"node/trivet_node/shell/{name}.py" for name in ("bus_link", "clock", "cluster_bus", "cron")),
        *(f"node/trivet_node/shell/{name}.py" for name in ("other_tasks", "reactor")),
        "node/trivet_node/system/clock.py",
        "node/trivet_node/system/other_tasks.py",
        "wire/trivet_wire/build.py",
        "wire/trivet_wire/commands/arguments.py",
        "wire/trivet_wire/commands/client.py",
        "wire/trivet_wire/commands/connection.py",
        "wire/trivet_wire/decimals.py",
        "wire/trivet_wire/errors.py",
        "wire/trivet_wire/glob.py",
        "wire/trivet_wire/host/acceptor.py",
        "wire/trivet_wire/option_keys.py",
        "wire/trivet_wire/process/clock.py",
        "wire/trivet_wire/pushes.py",
        "wire/trivet_wire/quoting.py",
        "wire/trivet_wire/replies.py",
        "wire/trivet_wire/requests.py",
        "wire/trivet_wire/slots.py",
        "wire/trivet_wire/tracking.py",
        "wire/trivet_wire/units.py",
    ],
    "trivet_around": [
        "node/trivet_node/cluster/**/*.py",
        "node/trivet_node/persistence/*.py",
        "node/trivet_node/replication/*.py",
        "node/trivet_node/scripting/*.py",
    ],
    "trivet_values": [
        "node/trivet_node/values/*.py",
        "node/trivet_node/values/json/documents.py",
        # These loops over bytes take twice as long without -O3.
        *(f"node/trivet_node/persistence/{name}.py" for name in ("crc64", "lzf", "rdb_sink", "rdb_source")),
    ],
    "trivet_documents": [
        *(f"node/trivet_node/values/json/{name}.py" for name in ("budget", "edits", "paths", "sizes", "steps")),
        *(f"node/trivet_node/values/json/{name}.py" for name in ("text", "trees")),
        *(f"node/trivet_node/search/{name}.py" for name in ("arguments", "fields", "*finders", "index", "matching")),
        *(f"node/trivet_node/search/{name}.py" for name in ("proximity", "ranking", "requests", "scorers")),
        *(f"node/trivet_node/search/{name}.py" for name in ("hits", "searching", "views", "words")),
        *(
            f"node/trivet_node/search/aggregation/{name}.py"
            for name in ("cells", "expressions", "functions", "loading")
        ),
        *(f"node/trivet_node/search/aggregation/{name}.py" for name in ("reducers", "replies", "steps", "values")),
        *(f"node/trivet_node/search/indexes/{name}.py" for name in ("base", "numbers", "places", "t*", "vectors")),
        *(f"node/trivet_node/search/query/{name}.py" for name in ("filters", "lexer", "options", "pa*", "t*")),
    ],
    "trivet_tunnel": [
        "sentinel/trivet_proxy/machine/[!_]*.py",
        "sentinel/trivet_proxy/shell/peer.py",
        "sentinel/trivet_proxy/shell/reactor.py",
        "sentinel/trivet_proxy/shell/wanted.py",
    ],
}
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
    "node/trivet_node/server/synchronous/machine/voting.py",
    "node/trivet_node/server/synchronous/shard_claim.py",
    "node/trivet_node/server/synchronous/state_file.py",
    "sentinel/trivet_proxy/machine/primary.py",
    "wire/trivet_wire/cluster_shards.py",
    "wire/trivet_wire/config_text.py",
]
# These groups mostly call other functions. With -O3 they would take twice as long to compile, and not be faster.
MOSTLY_CALLS = {"trivet_commands", "trivet_around", "trivet_documents"}
# In a tuned build these groups join trivet_core, so that gcc can inline their calls and put all hot code together.
# Libraries such as Celery gain 5% from that. A quick build keeps them apart, because they compile in parallel.
JOINING_CORE = {"trivet_commands", "trivet_around", "trivet_values"}
# On ARM, gcc and clang would round `a * b + c` once, and so get other last digits than Python and x86, which round it
# twice. A `char` would have no sign there.
SAME_ON_ALL_PROCESSORS = ["-ffp-contract=off", "-fsigned-char"]

# A tuned build has a folder of its own, so that no other build takes its libraries for up to date.
TUNING = Path("build/tuning")
TRAINING = ["-m", "trivet_deploy.internal.bench.training"]
# Link-time optimization also spreads the work on one large library over all processors.
AT_LINK_TIME = ["-flto=auto", "-g0"]
# The counters are placed before these passes of gcc run. Leaving them out only saves time.
COUNTING = [
    "-fprofile-generate",
    *(f"-fno-{name}" for name in ("gcse", "schedule-insns2", "tree-pre", "code-hoisting", "tree-dominator-opts")),
    *(f"-fno-{name}" for name in ("tree-loop-optimize", "crossjumping", "rerun-cse-after-loop")),
]
USING_PROFILE = [
    "-fprofile-use",
    # Threads and forks make counters slightly inconsistent. But a library without a profile is a fault of the training.
    "-fprofile-correction",
    "-Werror=missing-profile",
    # By default, gcc makes code small instead of fast if the training has not run it. Somebody's application consists
    # of such commands.
    "-fprofile-partial-training",
]


class TunedBuild(build_ext):
    """Builds the extensions with counters, trains them, and builds them again. Both builds compile the same C files."""

    def build_extensions(self) -> None:
        macros = subprocess.check_output([*self.compiler.compiler_so, "-dM", "-E", "-x", "c", os.devnull], text=True)
        major = re.search(r"#define __GNUC__ (\d+)", macros)
        if "__clang__" in macros or major is None or int(major[1]) < 10:
            print("Tuning needs gcc 10 or later. This build is compiled, but not tuned.", file=sys.stderr)
            super().build_extensions()
            return
        # The other extensions only import a module from the library of its group.
        libraries = [each for each in self.extensions if each.name.endswith("__mypyc")]
        with_options = [(each, [word.replace("-O1", "-O2") for word in each.extra_compile_args]) for each in libraries]
        self._announce("compiling C with counters")
        self._build_with(with_options, COUNTING, ["-fprofile-generate"])
        self._announce("training")
        self._train()
        self._announce("compiling C with the profile")
        self._build_with(with_options, USING_PROFILE, [])
        Path(self.build_lib, "trivet_wire/tuned.txt").write_text(f"Compiled by gcc {major[1]} with a profile.\n")

    def _announce(self, step: str) -> None:
        """pip hides what a build prints, so deploy/wheels.sh shows this file."""
        (TUNING / "step").write_text(step)

    def _build_with(self, libraries: list[tuple[Extension, list[str]]], options: list[str], linking: list[str]) -> None:
        for library, usual in libraries:
            library.extra_compile_args = usual + options + AT_LINK_TIME
            library.extra_link_args = linking + AT_LINK_TIME
            Path(self.get_ext_fullpath(library.name)).unlink(missing_ok=True)
        super().build_extensions()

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


def extensions(is_tuned: bool) -> list[Extension]:
    """Return mypyc's extensions for the hot modules."""
    from mypyc.build import mypycify  # noqa: PLC0415 (an interpreted installation does not need mypyc)

    interpreted = files(INTERPRETED)
    libraries: dict[str, set[str]] = defaultdict(set)
    for path, name in {path: name for name, patterns in GROUPS.items() for path in files(patterns)}.items():
        if path not in interpreted:
            libraries["trivet_core" if is_tuned and name in JOINING_CORE else name].add(path)
    groups = [(sorted(paths), name) for name, paths in libraries.items()]
    modules = [module for group, _ in groups for module in group]
    made = mypycify(["--strict", *modules], opt_level="3", debug_level="0", separate=groups)
    for extension in made:
        # Only mypyc's own table exports functions, so calls within a library need no indirection. Looking for warnings
        # in the generated code would take a third of the time.
        options = [*extension.extra_compile_args, "-fvisibility=hidden", "-fno-plt", "-Wno-all"]
        if extension.name.removesuffix("__mypyc") in MOSTLY_CALLS:
            options.append("-O1")
        extension.extra_compile_args = options + SAME_ON_ALL_PROCESSORS
    # Compile the largest ones first, so that all processors are busy until the end.
    return sorted(made, key=lambda extension: -Path(extension.sources[0]).stat().st_size)


def files(patterns: list[str]) -> set[str]:
    """Return the files that match any of the patterns."""
    return {path for pattern in patterns for path in glob(pattern, recursive=True)}


def description() -> str:
    """Return the README without its pictures and relative links, which lead nowhere on a package index."""
    text = Path("README.md").read_text(encoding="utf-8")
    relative = r"\[([^\]]*)\]\((?!https?:)[\w./#-]+\)"
    return re.sub(relative, r"\1", re.sub(f"!{relative}\n*", "", text))


settings = tomllib.loads(Path("pyproject.toml").read_text(encoding="utf-8"))
extras = settings["project"]["optional-dependencies"]
compiled = "1" in (os.environ.get("TRIVET_COMPILED"), os.environ.get("TRIVET_TUNED"))
if compiled and sys.platform == "win32":
    sys.exit("Compiling Trivet needs Linux or macOS. On Windows, install it without TRIVET_COMPILED and TRIVET_TUNED.")
# The compiler of macOS is clang.
tuned = os.environ.get("TRIVET_TUNED") == "1" and sys.platform == "linux"
# pip also runs this file to get the requirements and the metadata. Only a build needs the extensions.
building = not {"bdist_wheel", "build_ext"}.isdisjoint(sys.argv)
dependencies = settings["tool"]["trivet"]["dependencies"] + (extras["bounds"] if compiled else [])
for_training = dependencies + extras["search"] + extras["training"] if tuned else []
if tuned and building:
    shutil.rmtree(TUNING, ignore_errors=True)
    TUNING.mkdir(parents=True)
setup(
    long_description=description(),
    long_description_content_type="text/markdown",
    install_requires=dependencies,
    setup_requires=extras["compile"] + for_training if compiled else [],
    ext_modules=extensions(tuned) if compiled and building else [],
    cmdclass={"build_ext": TunedBuild} if tuned else {},
    options={"build_ext": {"parallel": os.cpu_count() or 1}, "build": {"build_base": str(TUNING)} if tuned else {}},
)
