"""promtool, unpacked from Debian's package. An installation would start Prometheus, and conda-forge has no promtool."""

import functools
import tempfile
from contextlib import suppress
from pathlib import Path

from tests.support.tools import CACHE, check_download, unpack_from_apt, which


@functools.cache
def find_promtool() -> Path | None:
    """Return the program. Downloads it if it is missing. None if that fails."""
    check_download()
    program = Path(which("promtool") or CACHE / "promtool")
    if not program.exists():
        with suppress(OSError):
            CACHE.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory(dir=CACHE) as directory:
                # Since Debian 13, it has its own package.
                unpack_from_apt(Path(directory), ["promtool"], ["prometheus"])
                Path(directory, "usr/bin/promtool").replace(program)
    return program if program.exists() else None
