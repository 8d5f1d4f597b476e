"""Look for crashes, endless loops and growth with invented bytes.

    python -m tests.fuzz [--seconds 600] [requests restore snapshots append-only json queries indexes aggregations]

The seconds are shared by all targets. atheris chooses the bytes: those that reach new lines of code are kept and
changed again. Bytes that fail stay in build/fuzz; `python -m tests.fuzz TARGET --repeat FILE` runs them again.
With CI=true, each run starts from the examples alone and has the same seed.
"""

import argparse
import contextlib
import io
import os
import subprocess
import sys
from pathlib import Path
from typing import Final

FOLDER: Final = Path("build/fuzz")
TARGETS: Final = ("requests", "restore", "snapshots", "append-only", "json", "queries", "indexes", "aggregations")
_IN_CI: Final = os.environ.get("CI") == "true"
# This is elapsed time, and tests/run.py gives the fuzzer a low priority.
_INPUT_SECONDS: Final = 120
_MEMORY_MB: Final = 2000


def main() -> int:
    """Run the command line. The exit status is 0 if no target failed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("targets", nargs="*", metavar="TARGET", help="default: all")
    parser.add_argument("--seconds", type=int, default=600)
    parser.add_argument("--repeat", type=Path, metavar="FILE")
    # Each target has a process of its own, because the fuzzer ends it.
    parser.add_argument("--here", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    targets = options.targets or list(TARGETS)
    if unknown := set(targets) - set(TARGETS):
        parser.error(f"there is no target {', '.join(unknown)}")
    if options.here or options.repeat is not None:
        fuzz(targets[0], options.seconds, options.repeat)
    command = [sys.executable, "-m", "tests.fuzz", "--here", "--seconds", str(options.seconds // len(targets))]
    if _IN_CI:
        os.environ["PYTHONHASHSEED"] = "1"
    failed = [target for target in targets if subprocess.run([*command, target], check=False).returncode != 0]
    for target in targets:
        sys.stdout.write(f"{target}: " + (f"FAILED, the bytes are in {FOLDER}\n" if target in failed else "ok\n"))
    return 1 if failed else 0


def fuzz(target: str, seconds: int, repeated: Path | None) -> None:
    """Fuzz one target, or run the bytes of one file. This ends the process."""
    import atheris  # noqa: PLC0415 (the parent process must not be instrumented)

    # atheris names each module that it instruments.
    with contextlib.redirect_stderr(io.StringIO()), atheris.instrument_imports(include=["trivet_node", "trivet_wire"]):
        from tests.fuzz.targets import FUNCTIONS, examples  # noqa: PLC0415

    corpus = FOLDER / target
    corpus.mkdir(parents=True, exist_ok=True)
    files = {corpus / f"example-{number}": example for number, example in enumerate(examples(target))}
    for path, example in files.items():
        path.write_bytes(example)
    # Without -verbosity=0 there is a line for each new input.
    limits = ["-verbosity=0", f"-max_total_time={seconds}", f"-timeout={_INPUT_SECONDS}", f"-rss_limit_mb={_MEMORY_MB}"]
    source = [str(repeated or corpus)]
    if _IN_CI and repeated is None:
        source = ["-seed=1", f"-seed_inputs={','.join(map(str, files))}"]
    atheris.Setup([sys.argv[0], *limits, f"-artifact_prefix={FOLDER}/{target}-", *source], FUNCTIONS[target])
    atheris.Fuzz()


if __name__ == "__main__":
    sys.exit(main())
