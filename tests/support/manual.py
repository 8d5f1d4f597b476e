"""Takes the examples from the pages of the manual, and runs their commands as a reader would."""

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from tests.support.processes import free_ports

ROOT = Path(__file__).resolve().parents[2]
PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")])
_HEADING_OR_BLOCK = re.compile(r"^#+ ([^\n]*)$|^( *)```(\w*)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
_PORT_IN_PAGE = re.compile(r"\b(7[01]\d\d|8000|2?6379|6380)\b")
# A bare number could be a slot or a pid.
_PORT_IN_OUTPUT = re.compile(r"(\.\d+:|localhost:|[a-z]-|-p |port )(\d{4,5})\b")


class Block(NamedTuple):
    """A fenced block. `section` is the nearest heading above it, of any level."""

    section: str
    language: str
    text: str


def blocks(page):
    """Return the fenced blocks of a page. `page` is relative to the project, such as "docs/tour.md"."""
    found, section = [], ""
    for match in _HEADING_OR_BLOCK.finditer((ROOT / page).read_text(encoding="utf-8")):
        heading, indent, language, text = match.groups()
        if heading is None:
            found.append(Block(section, language, re.sub(f"(?m)^{indent}", "", text)))
        else:
            section = heading
    return found


def examples(page, language, *sections):
    """Return the text of the blocks in one language, of the whole page or of some sections.

    Pass literal strings: tests/unit/test_docs.py looks for these calls, to find blocks that no test takes.
    """
    found = [block for block in blocks(page) if block.language == language]
    missing = set(sections) - {block.section for block in found}
    assert found and not missing, f"{page} has no {language} block in {sorted(missing) or 'it'}"
    return [block.text for block in found if not sections or block.section in sections]


def with_ports(commands, ports):
    """Return commands with the ports of a test's servers. `ports` must map each port of the page that they name."""
    return _PORT_IN_PAGE.sub(lambda match: str(ports[int(match[0])]), commands)


def environment_with(**variables):
    """Return this process's environment with further variables, and with this Python's `trivet` on the path."""
    environment = {**os.environ, **{name: str(value) for name, value in variables.items()}}
    return environment | {"PATH": f"{Path(sys.executable).parent}:{environment['PATH']}"}


def run_block(commands, folder, *, check=True, timeout_s=300, **variables):
    """Run the lines of an sh block as they are, and return their output. With `check`, each must succeed."""
    return _run_in_bash(commands, folder, environment_with(**variables), check, timeout_s)


def _run_in_bash(commands, folder, environment, check, timeout_s):
    done = subprocess.run(
        ["bash", *(["-e", "-o", "pipefail"] if check else []), "-c", commands],
        cwd=folder,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=timeout_s,
        check=False,
    )
    assert done.returncode == 0 or not check, f"{commands}\nended with {done.returncode}:\n{done.stdout}"
    return done.stdout


class Shell:
    """A reader's shell, with its own home folder. Leaving the `with` stops the clusters of `trivet up`.

    The ports 7000 to 7019 of the pages become free ports, in commands and back in their output.
    """

    _PORTS = 20

    def __init__(self, folder, **environment):
        self.folder = folder
        self.first_port = free_ports(self._PORTS)
        self.environment = environment_with(HOME=folder) | environment
        self.environment.pop("XDG_STATE_HOME", None)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for state in Path(self.environment["HOME"]).rglob("cluster.json"):
            self.run(f"trivet down --dir '{state.parent}'", check=False)

    def with_free_ports(self, text):
        """Return a command or a program with this shell's ports. `trivet up` gets them as options."""
        text = re.sub(r"\btrivet up\b(?![^\n#]*--port)", "trivet up --port 7000", text)
        text = re.sub(r"\btrivet up\b(?![^\n#]*--sentinel-port)", "trivet up --sentinel-port 7015", text)
        return re.sub(r"\b70([01]\d)\b", lambda match: str(self.first_port + int(match[1])), text)

    def run(self, commands, *, check=True, timeout_s=300):
        """Run the lines of an sh block, and return their output. With `check`, each must succeed."""
        output = _run_in_bash(self.with_free_ports(commands), self.folder, self.environment, check, timeout_s)
        usual = {str(self.first_port + offset): str(7000 + offset) for offset in range(self._PORTS)}
        return _PORT_IN_OUTPUT.sub(lambda match: match[1] + usual.get(match[2], match[2]), output)
