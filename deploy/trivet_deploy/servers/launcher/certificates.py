"""The certificates of `--tls`, for trying TLS out. Clients must trust `ca.crt`."""

import os
import ssl
from pathlib import Path

from trivet_deploy.servers.launcher.plan import AUTHORITY, CERTIFICATE, CERTIFICATE_FOLDER, KEY
from trivet_wire.host.certificates import trusting_context


class NoCertificates(Exception):
    """The package that makes certificates is missing. The message names it."""


def client_context(folder: Path) -> ssl.SSLContext:
    """Return a context that trusts only the authority of the cluster in `folder`. Raises OSError."""
    context = trusting_context(str(folder / CERTIFICATE_FOLDER / AUTHORITY))
    # That authority has issued one certificate, and the cluster may announce another host since.
    context.check_hostname = False
    return context


def trusting_variables(folder: Path) -> dict[str, str]:
    """Return the variables by which OpenSSL, Go and Node.js trust the authority in `folder`. Raises OSError.

    Each names a new file that also has the authorities trusted so far, so that an application's HTTPS keeps working.
    """
    authority = folder / CERTIFICATE_FOLDER / AUTHORITY
    variables = {"REDIS_CA_FILE": str(authority)}
    for name, usual in (("SSL_CERT_FILE", ssl.get_default_verify_paths().cafile), ("NODE_EXTRA_CA_CERTS", None)):
        earlier, bundle = Path(os.environ.get(name) or usual or ""), authority.with_name(f"{name.lower()}.crt")
        if not bundle.exists():
            bundle.write_bytes(authority.read_bytes() + (earlier.read_bytes() if earlier.is_file() else b""))
        variables[name] = str(bundle)
    return variables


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
