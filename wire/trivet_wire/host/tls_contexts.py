"""The TLS contexts of a running server, which follow the renewal of its certificates.

The server looks at its files every `tls-auto-reload-interval` seconds. If one has changed, it makes all contexts anew.
Open connections keep their old context. A renewal replaces several files, so the server can see a new certificate with
the old key. It then keeps the old contexts, and tries again at its next look. (Valkey: the same setting, and INFO tls.)
"""

import contextlib
import socket
import ssl
from collections.abc import Callable
from operator import attrgetter
from pathlib import Path
from typing import Final

from trivet_wire.host.certificates import Certificate, file_versions, read_certificates
from trivet_wire.host.host import Host
from trivet_wire.host.tls import TlsError, TlsListener, TlsSettings, server_context
from trivet_wire.units import MS_PER_S, US_PER_S

_CHOSEN_AUTHORITIES_MAX: Final = 10
# A function such as server_context().
MakeContext = Callable[[TlsSettings], ssl.SSLContext]


class TlsContexts:
    """Has one context of each function that load() has got, and none before."""

    def __init__(self) -> None:
        self._settings = TlsSettings()
        self._contexts: dict[MakeContext, ssl.SSLContext] = {}
        self._listeners: list[TlsListener] = []
        self._certificates: dict[str, list[Certificate]] = {}
        self._file_versions: list[tuple[int, ...]] = []
        self._looked_at_ms = 0
        self._logged_failure = ""

    @property
    def is_on(self) -> bool:
        return bool(self._contexts)

    def get(self, make: MakeContext) -> ssl.SSLContext | None:
        """Return the context for a new connection, or None if the server has none of this function."""
        return self._contexts.get(make)

    def load(self, settings: TlsSettings, makers: list[MakeContext]) -> None:
        """Read the files, and replace all contexts. Raises TlsError, and then changes nothing."""
        # This comes first, so that a change during the loading causes another one.
        versions = _file_versions(settings)
        self._contexts = {make: make(settings) for make in makers}
        self._settings, self._file_versions, self._logged_failure = settings, versions, ""
        self._certificates = _certificates(settings) if makers else {}
        self._listeners = [listener for listener in self._listeners if listener.fileno() >= 0]
        for listener in self._listeners:
            listener.context = self._contexts.get(server_context, listener.context)

    def listener(self, sock: socket.socket) -> socket.socket:
        """Return a listening socket in place of `sock` that accepts TLS connections. It needs server_context()."""
        listener = TlsListener(sock, self._contexts[server_context])
        self._listeners.append(listener)
        return listener

    def reload_if_due(self, host: Host) -> None:
        """Load the files again if they have changed. Call this at least once a second."""
        interval_ms = self._settings.auto_reload_interval * MS_PER_S
        if not self._contexts or not 0 < interval_ms <= host.monotonic_ms() - self._looked_at_ms:
            return
        self._looked_at_ms = host.monotonic_ms()
        if _file_versions(self._settings) == self._file_versions:
            return
        try:
            _require_valid(_certificates(self._settings), host.unix_us() // US_PER_S)
            self.load(self._settings, list(self._contexts))
        except TlsError as error:
            if str(error) != self._logged_failure:
                self._logged_failure = str(error)
                host.log("warning", f"The changed TLS files are not usable, so the earlier ones stay in use. {error}")
        else:
            host.log("notice", "TLS materials reloaded successfully")

    def info(self, host: Host) -> dict[str, str]:
        """Return the fields of INFO tls, or none without TLS. Of several certificates, the first to expire counts."""
        fields = {}
        for kind, certificates in self._certificates.items():
            first = min(certificates, key=attrgetter("expires_at_s"), default=None)
            left_s = max(0, first.expires_at_s - host.unix_us() // US_PER_S) if first else 0
            fields[f"tls_{kind}_cert_serial"] = first.serial if first else "none"
            fields[f"tls_{kind}_cert_expires_in_seconds"] = str(left_s)
        return fields


def _authority_files(settings: TlsSettings) -> list[str]:
    paths = [settings.ca_cert_file]
    if settings.ca_cert_dir:
        with contextlib.suppress(OSError, ValueError):
            paths += sorted(map(str, Path(settings.ca_cert_dir).iterdir()))
    return paths


def _file_versions(settings: TlsSettings) -> list[tuple[int, ...]]:
    own = (settings.cert_file, settings.key_file, settings.client_cert_file, settings.client_key_file)
    return file_versions([*own, settings.dh_params_file, *_authority_files(settings)])


def _certificates(settings: TlsSettings) -> dict[str, list[Certificate]]:
    """Return the certificates on which the server depends, by their names in INFO."""
    server, client = read_certificates(settings.cert_file), read_certificates(settings.client_cert_file)
    trusted = [each for path in _authority_files(settings) for each in read_certificates(path)]
    # A renewed authority replaces the older one with its name.
    by_name = {each.subject: each for each in sorted(trusted, key=attrgetter("expires_at_s"))}
    # The bundle of an operating system has expired authorities that nobody uses, so only our own issuers count.
    # A few authorities were chosen by hand, such as one for the clients, and all count.
    chain = server + client
    for certificate in chain:
        if certificate.issuer in by_name:
            chain.append(by_name.pop(certificate.issuer))
    others = list(by_name.values()) if len(by_name) <= _CHOSEN_AUTHORITIES_MAX else []
    return {"server": server, "client": client, "ca": chain[len(server + client) :] + others}


def _require_valid(certificates: dict[str, list[Certificate]], now_s: int) -> None:
    """Raise TlsError if all peers would refuse one of the server's own certificates."""
    for certificate in certificates["server"][:1] + certificates["client"][:1]:
        if not certificate.begins_at_s <= now_s < certificate.expires_at_s:
            problem = "is not valid yet" if now_s < certificate.begins_at_s else "has expired"
            raise TlsError(f"The certificate with the serial number {certificate.serial} {problem}.")
