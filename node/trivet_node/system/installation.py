"""The notice for an interpreted installation, with the command that compiles it. The node itself is not imported."""

import json
import shlex
import sys
from collections.abc import Sequence
from importlib.metadata import distributions
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from trivet_wire.build import IS_COMPILED

_UNKNOWN_SOURCE: Final = "FOLDER_WITH_TRIVETS_SOURCE"


def interpreted_notice() -> str | None:
    """Return one line for the user of an interpreted installation. None if it is compiled."""
    if IS_COMPILED:
        return None
    # With `python -m` in a clone, the first one is the trivet.egg-info of the build, which does not name the source.
    installed = max(distributions(name="trivet"), key=lambda each: each.read_text("INSTALLER") is not None)
    origin = json.loads(installed.read_text("direct_url.json") or "{}")
    bounds = [each.partition(";")[0] for each in installed.requires or () if each.endswith('extra == "bounds"')]
    command = compile_command(origin, (installed.read_text("INSTALLER") or "").strip(), sys.executable, bounds)
    return f"Trivet runs interpreted, which is slow. To compile it: {command}"


def compile_command(origin: dict[str, Any], installer: str, python: str, bounds: Sequence[str] = ()) -> str:
    """Return a shell command that installs the same source again, compiled.

    `origin` is the installer's direct_url.json. The command also works in the environments of pipx and `uv tool`.
    Of the other packages, it changes only `bounds`: those whose versions a compiled build limits.
    """
    if installer == "docker":
        # deploy/image/install.sh names this installer. After the build alone, Compose still runs the image in .env.
        return "TRIVET_IMAGE=trivet:latest docker compose build  # then see docs/containers.md#switch-the-image"
    if origin.get("dir_info", {}).get("editable"):
        # Compiled modules would hide later changes of the source, so they get an environment of their own.
        folder = _source(origin)
        activate = shlex.quote(f"{folder}/.venv-compiled/bin/activate")
        return f"make -C {shlex.quote(folder)} compiled && . {activate}"
    # The cache of an installer does not know the variable, and may have an interpreted wheel of this source.
    if installer == "uv":
        words = ["uv", "pip", "install", "--python", python, "--no-cache", "--reinstall"]
    else:
        words = [python, "-m", "pip", "install", "--no-cache-dir", "--force-reinstall"]
    return f"TRIVET_COMPILED=1 {shlex.join([*words, '--no-deps', *bounds, _source(origin)])}"


def _source(origin: dict[str, Any]) -> str:
    url: str = origin.get("url", "")
    parts = urlsplit(url)
    if not url or parts.path.endswith(".whl"):
        return _UNKNOWN_SOURCE
    subdirectory = origin.get("subdirectory")
    if repository := origin.get("vcs_info"):
        # pip before 24 understands a URL of this machine only with a host.
        url = url.replace("file:///", "file://localhost/")
        url = f"{repository['vcs']}+{url}@{repository['commit_id']}"
    elif parts.scheme == "file" and not subdirectory:
        return unquote(parts.path)
    return f"trivet @ {url}" + (f"#subdirectory={subdirectory}" if subdirectory else "")
