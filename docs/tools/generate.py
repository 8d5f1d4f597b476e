"""Writes all generated files: `python -m docs.tools.generate`. With arguments, it writes only those parts."""

import subprocess
import sys
from typing import Final

# In this order, because the client and the tools import the facts, and the pages describe them.
_PARTS: Final = {
    "commands": ("docs.tools.command_facts", "docs.tools.commands_page"),
    "client": ("cluster_client.generate", "docs.tools.api_pages", "docs.tools.routes_page"),
    "settings": ("docs.tools.settings_page",),
    "faults": ("docs.tools.faults_page",),
    "command-line": ("docs.tools.command_line_page",),
}


def main(wanted: list[str]) -> None:
    if not _PARTS.keys() >= set(wanted):
        sys.exit(f"The parts are: {', '.join(_PARTS)}.")
    for module in [module for part, modules in _PARTS.items() if part in wanted or not wanted for module in modules]:
        # A new process imports what the earlier ones have written.
        if subprocess.run([sys.executable, "-m", module], check=False).returncode:
            sys.exit(f"{module} has failed.")


if __name__ == "__main__":
    main(sys.argv[1:])
