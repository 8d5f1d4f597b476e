"""Redirects valkey-glide, which connects from Rust, where no replaced function of Python reaches it.

All its clients describe their servers to Rust in one message, so the addresses are replaced there. A version that
makes this message in another way is refused. The library is slow to import, so the change waits for its import.

Subprocesses run this module too, so it uses only the standard library.
"""

from __future__ import annotations

import errno
import importlib.util
import sys
from collections.abc import Callable
from typing import Any

# The first is that of the versions before 2.1.
_MODULES = ("glide.config", "glide_shared.config", "glide.glide_shared.config", "glide_sync.glide_shared.config")
_MAKE_MESSAGE = "_create_a_protobuf_conn_request"
# glide takes port 0 for this one.
_DEFAULT_PORT = 6379


def redirect_glide(lead: Callable[[str, int], tuple[str, int]]) -> None:
    """`lead` returns the address to use in place of a host and a port, or raises OSError."""
    if not any(isinstance(each, _Finder) for each in sys.meta_path):
        sys.meta_path.insert(0, _Finder(lambda module: _adapt(module, lead)))
        for name in sys.modules.keys() & _MODULES:
            _adapt(sys.modules[name], lead)


def _adapt(module: Any, lead: Callable[[str, int], tuple[str, int]]) -> None:
    if (base := getattr(module, "BaseClientConfiguration", None)) is None:
        return

    def refuse(*_: object, **__: object) -> None:
        raise OSError(errno.EPERM, "--trivet-at cannot redirect this version of valkey-glide. Use `trivet run`")

    def make_message(*arguments: Any, **options: Any) -> Any:
        message = original(*arguments, **options)
        for address in message.addresses:
            if not getattr(address, "unix_socket_path", ""):
                address.host, address.port = lead(address.host, address.port or _DEFAULT_PORT)
        return message

    def get_resolver(config: object) -> Callable[[str, int], tuple[str, int]] | None:
        resolve = vars(config).get("address_resolver")
        return None if resolve is None else lambda host, port: lead(*resolve(host, port))

    if not hasattr(base, _MAKE_MESSAGE):
        base.__init__ = refuse
        return
    original = getattr(base, _MAKE_MESSAGE)
    setattr(base, _MAKE_MESSAGE, make_message)
    # This function of the application can turn any address into a fixed one.
    base.address_resolver = property(get_resolver, lambda config, value: vars(config).update(address_resolver=value))


class _Finder:
    """Calls `adapt` with each of the modules when it has been imported."""

    def __init__(self, adapt: Callable[[Any], None]) -> None:
        self._adapt = adapt
        self._searched: set[str] = set()

    def find_spec(self, name: str, *_: object, **__: object) -> Any:
        if name not in _MODULES or name in self._searched:
            return None
        self._searched.add(name)
        try:
            spec: Any = importlib.util.find_spec(name)
        finally:
            self._searched.remove(name)
        if spec is not None and spec.loader is not None:
            spec.loader = _Loader(spec.loader, self._adapt)
        return spec


class _Loader:
    def __init__(self, loader: Any, adapt: Callable[[Any], None]) -> None:
        self._loader = loader
        self._adapt = adapt

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: Any) -> None:
        self._loader.exec_module(module)
        self._adapt(module)
