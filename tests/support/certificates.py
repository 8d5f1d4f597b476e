"""Certificates for tests of TLS."""

from pathlib import Path

import trustme

from tests.support.processes import HOST


def install(directory, authority, name="localhost", **validity):
    """Write the files of a `TRIVET_TLS_DIR`, with a new certificate for one name."""
    directory.mkdir(exist_ok=True)
    issued = authority.issue_cert(name, **validity)
    authority.cert_pem.write_to_path(directory / "ca.crt")
    issued.cert_chain_pems[0].write_to_path(directory / "tls.crt")
    issued.private_key_pem.write_to_path(directory / "tls.key")


class Certificates:
    """The files of an authority and of one certificate, which servers and clients share."""

    def __init__(self, directory: Path) -> None:
        self.authority = directory / "ca.crt"
        self.certificate = directory / "server.crt"
        self.key = directory / "server.key"
        directory.mkdir(parents=True, exist_ok=True)
        authority = trustme.CA()
        authority.cert_pem.write_to_path(self.authority)
        issued = authority.issue_cert(HOST, "localhost")
        issued.private_key_pem.write_to_path(self.key)
        for number, part in enumerate(issued.cert_chain_pems):
            part.write_to_path(self.certificate, append=number > 0)

    def options(self, tls_port: int) -> list[str]:
        """Return the command line of a server that listens on `tls_port`."""
        return [
            *("--tls-port", str(tls_port)),
            *("--tls-cert-file", str(self.certificate), "--tls-key-file", str(self.key)),
            *("--tls-ca-cert-file", str(self.authority)),
        ]
