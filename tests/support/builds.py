"""Shortens the compilation for tests of how Trivet is built and installed."""

from pathlib import Path


def compile_few_modules(clone: Path) -> None:
    """Change the clone's setup.py, so that it compiles only trivet_wire.build."""
    setup = clone / "setup.py"
    before, after = setup.read_text().split("\ncompiled = ")
    groups = {"trivet_small": ["wire/trivet_wire/build.py"]}
    setup.write_text(f"{before}\nGROUPS = {groups}\ncompiled = {after}")
