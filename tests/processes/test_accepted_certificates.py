"""Servers, tools and the client accept the same certificates, whatever the defaults of their Python."""

import contextlib
import ssl
import subprocess
from datetime import UTC, datetime
from urllib.parse import quote

import pytest
import trustme

from tests.support.certificates import install
from tests.support.programs import require
from trivet_client.sync import Client
from trivet_deploy.cli.connecting import client_options
from trivet_deploy.drills.application import probe
from trivet_deploy.servers.launcher import certificates
from trivet_wire.addresses import Address
from trivet_wire.client_tls import for_connection
from trivet_wire.host.tls import TlsSettings, bus_context, client_context, server_context

NEW_DEFAULTS = ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
CHECK_NAMES = {"client", "tool", "probe", "replica"}
ALL = CHECK_NAMES | {"kit", "replica", "bus"}


@pytest.fixture(params=[0, NEW_DEFAULTS], ids=["as-3.11", "as-3.13"])
def files(request, tmp_path, monkeypatch):
    """The directory of the certificates, under a Python with the defaults of either version."""
    create = ssl.create_default_context

    def create_default_context(**authorities):
        context = create(**authorities)
        context.verify_flags = context.verify_flags & ~NEW_DEFAULTS | request.param
        return context

    monkeypatch.setattr(ssl, "create_default_context", create_default_context)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "tls" / "ca.crt"))
    (tmp_path / "tls").mkdir()
    return tmp_path / "tls"


def shake_hands(client, server, name):
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = client.wrap_bio(back, there, server_hostname=name), server.wrap_bio(there, back, server_side=True)
    for end in ends * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    assert all(end.version() for end in ends)


def accepting(files, name="localhost"):
    """Return who accepts tls.crt if it trusts ca.crt."""
    authority = str(files / "ca.crt")
    settings = TlsSettings(str(files / "tls.crt"), str(files / "tls.key"), ca_cert_file=authority, auth_clients="no")
    server, peer = server_context(settings), client_context(settings)
    peer.check_hostname = False
    peer.verify_mode = ssl.CERT_NONE
    pairs = {
        "client": (Client.from_url(f"rediss://localhost?ssl_ca_certs={quote(authority)}").options.tls, server),
        "tool": (client_options(user=None, password=None, tls=True, cacert=authority, cert=None, key=None).tls, server),
        "probe": (probe._tls_context.__wrapped__(), server),
        "kit": (certificates.client_context(files.parent), server),
        "replica": (client_context(settings), server),
        "bus": (peer, bus_context(settings)),
    }
    found = set()
    for who, contexts in pairs.items():
        with contextlib.suppress(ssl.SSLCertVerificationError):
            shake_hands(*contexts, name)
            found.add(who)
    return found


def issue_with_openssl(files, stem, name, issuer=None):
    require("openssl")
    request = f"openssl req -newkey rsa:2048 -nodes -keyout {stem}.key -subj /CN={name}"
    signing = f"| openssl x509 -req -CA {issuer}.crt -CAkey {issuer}.key -set_serial 2" if issuer else "-x509"
    subprocess.run(f"{request} {signing} -out {stem}.crt", shell=True, cwd=files, check=True, capture_output=True)


@pytest.mark.long
def test_certificates_of_plain_openssl_are_accepted_but_cannot_issue_others(files):
    issue_with_openssl(files, "ca", "authority")
    issue_with_openssl(files, "tls", "localhost", "ca")
    assert accepting(files) == ALL
    assert accepting(files, "other.test") == ALL - CHECK_NAMES

    issue_with_openssl(files, "host", "other.test", "ca")
    issue_with_openssl(files, "tls", "localhost", "host")
    (files / "tls.crt").write_bytes((files / "tls.crt").read_bytes() + (files / "host.crt").read_bytes())
    assert not accepting(files)


def test_an_intermediate_authority_is_trusted_without_its_root_and_its_siblings(files):
    root = trustme.CA()
    trusted = root.create_child_ca()
    for issuer, expected in [(trusted, ALL), (root, set()), (root.create_child_ca(), set()), (trustme.CA(), set())]:
        install(files, issuer)
        for sent in (issuer, root):
            sent.cert_pem.write_to_path(files / "tls.crt", append=True)
        trusted.cert_pem.write_to_path(files / "ca.crt")
        assert accepting(files) == expected


def test_an_expired_certificate_is_refused(files):
    install(files, trustme.CA(), not_after=datetime(2020, 1, 1, tzinfo=UTC))
    assert not accepting(files)


def test_a_context_of_the_user_keeps_its_rules():
    own = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    own.verify_flags = ssl.VERIFY_X509_STRICT
    used, _ = for_connection(Client("localhost", 1, tls=own).options.tls, Address("localhost", 1))
    assert used.verify_flags == ssl.VERIFY_X509_STRICT
