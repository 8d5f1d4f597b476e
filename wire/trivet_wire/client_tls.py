"""TLS for clients and tools: their certificates can be renewed, and a server's certificate can lack its IP address.

Options hold an ordinary SSLContext, which must not change while threads use it, and which gevent does not let us
subclass. So that context is only the key to what changes, and each new connection asks for_connection().
"""

import contextlib
import os
import ssl
import time
from collections.abc import Callable
from typing import Final
from weakref import WeakKeyDictionary

import attrs

from trivet_wire.addresses import Address
from trivet_wire.host.certificates import file_versions, read_certificates, trusting_context


def _absolute(path: str | os.PathLike[str] | None) -> str | None:
    return os.path.abspath(path) if path else None


@attrs.define
class ClientFiles:
    """The files of a context. `make` returns one without a certificate that trusts its argument, `authority`."""

    authority: str | None = attrs.field(converter=_absolute)
    certificate: str | None = attrs.field(converter=_absolute)
    key: str | None = attrs.field(converter=_absolute)
    password: str | None = attrs.field(default=None, repr=False)
    make: Callable[[str | None], ssl.SSLContext] = trusting_context
    # One attribute, so that two threads cannot combine an old context with new versions.
    _loaded: tuple[object, ssl.SSLContext | None] = attrs.field(default=(None, None), init=False)

    def context(self) -> ssl.SSLContext:
        """Return a context whose connections follow a renewal of the files. Raises OSError."""
        self._loaded = (self._versions(), None)
        context = self._load(self.password)
        _FILES[context] = self
        return context

    def renewed(self) -> ssl.SSLContext | None:
        """Return the context of the latest files that were usable, or None if those are the first ones."""
        versions = self._versions()
        if versions != self._loaded[0]:
            own = read_certificates(self.certificate or "")[:1]
            if all(each.begins_at_s <= time.time() < each.expires_at_s for each in own):
                with contextlib.suppress(OSError):
                    # Without a password, OpenSSL would ask for one on the terminal.
                    self._loaded = (versions, self._load(self.password or ""))
        return self._loaded[1]

    def _versions(self) -> object:
        return file_versions([self.authority, self.certificate, self.key])

    def _load(self, password: str | None) -> ssl.SSLContext:
        context = self.make(self.authority)
        if self.certificate:
            context.load_cert_chain(self.certificate, self.key, password)
        return context


@attrs.define
class ServerNames:
    """The host names that trusted nodes have `announced` for addresses, and those `expected` in certificates."""

    announced: dict[Address, str] = attrs.Factory(dict)
    expected: dict[Address, str] = attrs.Factory(dict)

    def expect_other(self, address: Address, refused: str) -> bool:
        """Choose between the address and its name, after a certificate lacked one. Return False without a choice."""
        # A sentinel has the name of the nodes on its host.
        neighbors = (name for each, name in self.announced.items() if each.host == address.host)
        name = self.announced.get(address) or next(neighbors, address.host)
        self.expected[address] = address.host if name == refused else name
        return self.expected[address] != refused


_FILES: Final[WeakKeyDictionary[ssl.SSLContext, ClientFiles]] = WeakKeyDictionary()
_NAMES: Final[WeakKeyDictionary[ssl.SSLContext, ServerNames]] = WeakKeyDictionary()


def server_names(context: ssl.SSLContext) -> ServerNames:
    return _NAMES.setdefault(context, ServerNames())


def for_connection(context: ssl.SSLContext, address: Address) -> tuple[ssl.SSLContext, str]:
    """Return the context for a new connection, and the name that the server's certificate must have."""
    renewed = _FILES[context].renewed() if context in _FILES else None
    return renewed or context, server_names(context).expected.get(address, address.host)
