"""When the certificates of a server expire."""

import ssl
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

import trio

from trivet_deploy.admin.queries.connection import UNREACHABLE
from trivet_wire.addresses import Address

_UNITS_S: Final = {"days": 86_400, "hours": 3600, "minutes": 60}
# Authorities renew certificates of 90 days when 30 are left, so less than this means that a renewal has failed.
WARNING_S: Final = 14 * _UNITS_S["days"]
CRITICAL_S: Final = _UNITS_S["hours"]
_NAMES: Final = {"server": "certificate", "client": "client certificate", "ca": "CA certificate"}
_TIMEOUT_S: Final = 2.0


def seconds_left(info: Mapping[str, str]) -> dict[str, int]:
    """Return the time until expiry for those of `server`, `client` and `ca` that the fields of INFO describe."""
    texts = {kind: info.get(f"tls_{kind}_cert_expires_in_seconds", "") for kind in _NAMES}
    return {
        kind: int(text)
        for kind, text in texts.items()
        if text.isdecimal() and info.get(f"tls_{kind}_cert_serial") != "none"
    }


def expiring(info: Mapping[str, str], from_s: int = 0, before_s: int = WARNING_S) -> Iterator[str]:
    """Yield a text such as `certificate expires in 3 days` for each certificate that expires in this period."""
    for kind, left_s in seconds_left(info).items():
        if from_s <= left_s < before_s:
            spans = (f"{left_s // unit_s} {name}" for name, unit_s in _UNITS_S.items() if left_s >= 2 * unit_s)
            yield f"{_NAMES[kind]} " + (f"expires in {next(spans, f'{left_s} s')}" if left_s else "has expired")


async def ask_by_handshake(address: Address, context: ssl.SSLContext) -> dict[str, str]:
    """Return the field of INFO for the certificate that a server presents. Redis and Trivet 0.6 do not report it.

    The result is empty if the handshake fails, or if `context` verifies no certificates.
    """
    with suppress(*UNREACHABLE), trio.fail_after(_TIMEOUT_S):
        stream = await trio.open_tcp_stream(address.host, address.port)
        async with trio.SSLStream(stream, context, server_hostname=address.host) as secured:
            await secured.do_handshake()
            if end := (secured.getpeercert() or {}).get("notAfter"):
                left_s = max(0, int(ssl.cert_time_to_seconds(end) - time.time()))
                return {"tls_server_cert_expires_in_seconds": str(left_s)}
    return {}
