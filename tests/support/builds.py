"""Shortens the compilation for tests of how Trivet is built and installed."""

from pathlib import Path


def compile_few_modules(clone: Path, *modules: str, further_code: str = "") -> None:
    """Change the clone's setup.py, so that it compiles only trivet_wire.build and these files."""
    setup = clone / "setup.py"
    before, main, after = setup.read_text().partition('if __name__ == "__main__":')
    setup.write_text(f"{before}COMPILED = {['wire/trivet_wire/build.py', *modules]}\n{further_code}\n{main}{after}")
