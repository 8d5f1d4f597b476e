"""Adds `trivet_wire` and the license, which lie outside this directory in a clone, and inside it in an sdist."""

import shutil
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class SharedFiles(BuildHookInterface):  # type: ignore[misc]
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root)
        # Python has left the bytecode of this file among the user's sources.
        shutil.rmtree(root / "__pycache__", ignore_errors=True)
        is_sdist = (root / "PKG-INFO").exists()
        wire, top = (root, root) if is_sdist else (root.parent / "wire", root.parent)
        build_data["force_include"][str(wire / "trivet_wire")] = "trivet_wire"
        build_data["extra_metadata" if self.target_name == "wheel" else "force_include"][str(top / "LICENSE")] = (
            "LICENSE"
        )
