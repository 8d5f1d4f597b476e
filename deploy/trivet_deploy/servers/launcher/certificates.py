"""The certificates of `trivet up --tls`, for trying TLS out. Clients must trust `ca.crt`."""

import ssl
from pathlib import Path

from trivet_deploy.servers.launcher.plan import AUTHORITY, CERTIFICATE, CERTIFICATE_FOLDER, KEY


class NoCertificates(Exception):
    """The package that makes certificates is missing. The message names it."""


def client_context(folder: Path) -> ssl.SSLContext:
    """Return a context that trusts only the authority of the cluster in `folder`. Raises OSError."""
    context = ssl.create_default_context(cafile=folder / CERTIFICATE_FOLDER / AUTHORITY)
    # That authority has issued one certificate, and the cluster may announce another host since.
    context.check_hostname = False
    return context


def make_certificates(folder: Path, hosts: list[str]) -> None:
    """Make an authority and a certificate for `hosts` in the folder of a cluster, unless they exist.

    Raises NoCertificates or OSError.
    """
    target = folder / CERTIFICATE_FOLDER
    if (target / CERTIFICATE).exists():
        return
    try:
        import trustme  # noqa: PLC0415 (an optional package)
    except ImportError as error:
        raise NoCertificates("--tls needs the package trustme: pip install 'trivet[tls]'") from error
    target.mkdir(mode=0o700, exist_ok=True)
    authority = trustme.CA()
    issued = authority.issue_cert(*hosts)
    authority.cert_pem.write_to_path(target / AUTHORITY)
    (target / KEY).touch(mode=0o600)
    issued.private_key_pem.write_to_path(target / KEY)
    # This file is the last one, because it shows that all are complete.
    issued.cert_chain_pems[0].write_to_path(target / CERTIFICATE)
