"""Runs a fuzzer with a C module that is built with AddressSanitizer and UBSan."""

import argparse
import os
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

_SANITIZERS: Final = ("-fsanitize=address,undefined,float-cast-overflow", "-fno-sanitize-recover=all")


def add_options(parser: argparse.ArgumentParser, seconds: int) -> None:
    """Add the options for seeds() and run_sanitized(). `seconds` is the default duration."""
    parser.add_argument("--seconds", type=int, default=seconds)
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--built", help=argparse.SUPPRESS)


def seeds(options: argparse.Namespace) -> Iterator[int]:
    """Yield one seed after the other until the time is over."""
    seed, end = options.seed, time.monotonic() + options.seconds
    while time.monotonic() < end:
        yield seed
        seed += 1


def run_sanitized(fuzzer: str, sources: list[Path], module: str) -> int:
    """Compile the module, and run the fuzzer again with `--built FOLDER`. Return its exit status."""
    runtime = subprocess.check_output(["gcc", "-print-file-name=libasan.so"], text=True).strip()
    with tempfile.TemporaryDirectory() as folder:
        options = ["-shared", "-fPIC", "-O1", "-g", *_SANITIZERS, "-I", sysconfig.get_path("include")]
        subprocess.run(["gcc", *options, *sources, "-o", f"{folder}/{module}.so"], check=True)
        # Python does not free everything at its end.
        variables = {**os.environ, "LD_PRELOAD": runtime, "ASAN_OPTIONS": "detect_leaks=0"}
        command = [sys.executable, "-m", fuzzer, *sys.argv[1:], "--built", folder]
        return subprocess.run(command, env=variables, check=False).returncode
