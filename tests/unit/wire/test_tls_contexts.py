"""When a server loads renewed certificates, and what it says about their expiry."""

from datetime import UTC, datetime, timedelta

import attrs
import pytest
import trustme
from cryptography import x509

from trivet_wire.host.certificates import certificates_in
from trivet_wire.host.tls import TlsSettings, server_context
from trivet_wire.host.tls_contexts import TlsContexts

NOW = datetime(2030, 1, 1, tzinfo=UTC)


class Server:
    """Has the clocks and the log of a host."""

    def __init__(self, directory):
        self.now_s, self.lines, self.authority = int(NOW.timestamp()), [], trustme.CA()
        self.settings = TlsSettings(f"{directory}/crt", f"{directory}/key", ca_cert_file=f"{directory}/ca")
        self.authority.cert_pem.write_to_path(self.settings.ca_cert_file)
        self.renew(100)
        self.tls = TlsContexts()
        self.tls.load(self.settings, [server_context])

    def monotonic_ms(self):
        return self.now_s * 1000

    def unix_us(self):
        return self.now_s * 10**6

    def log(self, _level, text):
        self.lines.append(text)

    def renew(self, until_s, from_s=-100, with_key=True):
        begin, end = NOW + timedelta(seconds=from_s), NOW + timedelta(seconds=until_s)
        issued = self.authority.issue_cert("localhost", not_before=begin, not_after=end)
        issued.cert_chain_pems[0].write_to_path(self.settings.cert_file)
        if with_key:
            issued.private_key_pem.write_to_path(self.settings.key_file)
        return issued

    def left_after(self, seconds):
        self.now_s += seconds
        self.tls.reload_if_due(self)
        return int(self.tls.info(self)["tls_server_cert_expires_in_seconds"])


@pytest.fixture
def server(tmp_path):
    return Server(tmp_path)


def test_only_changed_files_are_loaded_and_only_after_the_interval(server):
    old = server.tls.get(server_context)
    assert (server.left_after(5), server.tls.get(server_context)) == (95, old)
    server.renew(1000)
    assert [server.left_after(4), server.left_after(1), server.left_after(2000)] == [91, 990, 0]
    assert server.tls.get(server_context) is not old
    assert server.lines == ["TLS materials reloaded successfully"]


def test_half_a_renewal_changes_nothing_and_is_logged_once(server):
    issued = server.renew(1000, with_key=False)
    assert [server.left_after(5), server.left_after(5)] == [95, 90]
    [line] = server.lines
    assert "the earlier ones stay in use" in line and "tls-key-file" in line
    issued.private_key_pem.write_to_path(server.settings.key_file)
    assert server.left_after(5) == 985


def test_a_certificate_is_loaded_only_while_it_is_valid(server):
    server.renew(1)
    assert server.left_after(5) == 95 and server.lines[-1].endswith("has expired.")
    server.renew(1000, from_s=15)
    assert server.left_after(5) == 90 and server.lines[-1].endswith("is not valid yet.")
    assert server.left_after(5) == 985


def test_the_interval_zero_switches_reloading_off(server):
    server.tls.load(attrs.evolve(server.settings, auto_reload_interval=0), [server_context])
    server.renew(1000)
    assert server.left_after(50) == 50


def trust_others(server, count):
    for _ in range(count):
        other = server.authority.issue_cert("other", not_after=NOW + timedelta(seconds=25))
        other.cert_chain_pems[0].write_to_path(server.settings.ca_cert_file, append=True)
    server.left_after(5)


def test_a_further_authority_counts(server):
    trust_others(server, 1)
    assert server.tls.info(server)["tls_ca_cert_expires_in_seconds"] == "20"


def test_of_a_large_bundle_only_the_issuer_counts(server):
    trust_others(server, 11)
    fields, issuer = server.tls.info(server), x509.load_pem_x509_certificate(server.authority.cert_pem.bytes())
    assert int(fields["tls_ca_cert_serial"], 16) == issuer.serial_number
    assert int(fields["tls_ca_cert_expires_in_seconds"]) == issuer.not_valid_after_utc.timestamp() - server.now_s
    assert fields["tls_client_cert_serial"] == "none"


def test_a_damaged_certificate_does_not_hide_the_next(server):
    whole = server.authority.cert_pem.bytes()
    for length in range(28, 200):
        assert certificates_in(whole[:length] + b"-----END CERTIFICATE-----\n" + whole) == certificates_in(whole)
