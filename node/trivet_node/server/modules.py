"""The modules that a node names in MODULE LIST, HELLO and INFO.

Trivet loads none. But in Redis, JSON and search are modules, and libraries look for their names before they use them.
The versions are those of Redis Stack 7.4, to match the version that a node advertises: with higher ones, libraries send
commands that Trivet lacks.
"""

import sys
from functools import cache
from importlib.util import find_spec
from typing import Final

_JSON_VERSION: Final = 20809
_SEARCH_VERSION: Final = 21020
_PACKAGES_OF_SEARCH: Final = ("numpy", "pyroaring", "Stemmer")


def module_versions() -> list[tuple[bytes, int]]:
    """Return the name and the version of each module whose commands work."""
    modules = [(b"ReJSON", _JSON_VERSION)]
    if search_is_installed():
        modules.append((b"search", _SEARCH_VERSION))
    return modules


@cache
def search_is_installed() -> bool:
    """Return whether the packages of the extra `search` exist. This does not import them."""
    return all(sys.modules.get(name) is not None or find_spec(name) is not None for name in _PACKAGES_OF_SEARCH)
