"""Look for crashes, endless loops and growth with invented bytes.

    python -m tests.fuzz [--seconds 600] [requests restore snapshots append-only json queries indexes aggregations]

The seconds are shared by all targets. atheris chooses the bytes: those that reach new lines of code are kept and
changed again. Bytes that fail stay in build/fuzz; `python -m tests.fuzz TARGET --repeat FILE` runs them again.
With CI=true, each run starts from the examples alone and has the same seed.
"""

import argparse
import contextlib
import gc
import io
import multiprocessing
import os
import sys
from pathlib import Path
from types import ModuleType
from typing import Final

import atheris

FOLDER: Final = Path("build/fuzz")
TARGETS: Final = ("requests", "restore", "snapshots", "append-only", "json", "queries", "indexes", "aggregations")
_IN_CI: Final = os.environ.get("CI") == "true"
# This is elapsed time, and tests/run.py runs the fuzzer beside the soak test.
_INPUT_SECONDS: Final = 120
_MEMORY_MB: Final = 2000


def main() -> int:
    """Run the command line. The exit status is 0 if no target failed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("targets", nargs="*", metavar="TARGET", help="default: all")
    parser.add_argument("--seconds", type=int, default=600)
    parser.add_argument("--repeat", type=Path, metavar="FILE")
    options = parser.parse_args()
    targets = options.targets or list(TARGETS)
    if unknown := set(targets) - set(TARGETS):
        parser.error(f"there is no target {', '.join(unknown)}")
    if _IN_CI and os.environ.get("PYTHONHASHSEED") != "1":
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], os.environ | {"PYTHONHASHSEED": "1"})
    instrumented = instrumented_targets()
    if options.repeat is not None:
        fuzz(instrumented, targets[0], options.seconds, options.repeat)
    failed = [target for target in targets if not passes(instrumented, target, options.seconds // len(targets))]
    for target in targets:
        sys.stdout.write(f"{target}: " + (f"FAILED, the bytes are in {FOLDER}\n" if target in failed else "ok\n"))
    return 1 if failed else 0


def instrumented_targets() -> ModuleType:
    """Import targets.py, and let atheris rewrite the code of the node, which takes many seconds."""
    # atheris names each module that it instruments.
    with contextlib.redirect_stderr(io.StringIO()), atheris.instrument_imports(include=["trivet_node", "trivet_wire"]):
        from tests.fuzz import targets  # noqa: PLC0415
    gc.freeze()
    return targets


def passes(instrumented: ModuleType, target: str, seconds: int) -> bool:
    """Fuzz one target in a fork, because the fuzzer ends its process."""
    process = multiprocessing.get_context("fork").Process(target=fuzz, args=(instrumented, target, seconds, None))
    process.start()
    process.join()
    return process.exitcode == 0


def fuzz(instrumented: ModuleType, target: str, seconds: int, repeated: Path | None) -> None:
    """Fuzz one target, or run the bytes of one file. This ends the process."""
    corpus = FOLDER / target
    corpus.mkdir(parents=True, exist_ok=True)
    files = {corpus / f"example-{number}": example for number, example in enumerate(instrumented.examples(target))}
    for path, example in files.items():
        path.write_bytes(example)
    # Without -verbosity=0 there is a line for each new input.
    limits = ["-verbosity=0", f"-max_total_time={seconds}", f"-timeout={_INPUT_SECONDS}", f"-rss_limit_mb={_MEMORY_MB}"]
    source = [str(repeated or corpus)]
    if _IN_CI and repeated is None:
        source = ["-seed=1", f"-seed_inputs={','.join(map(str, files))}"]
    arguments = [sys.argv[0], *limits, f"-artifact_prefix={FOLDER}/{target}-", *source]
    atheris.Setup(arguments, instrumented.FUNCTIONS[target])
    atheris.Fuzz()


if __name__ == "__main__":
    sys.exit(main())
