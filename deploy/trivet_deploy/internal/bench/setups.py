"""The settings of the servers that are compared, and what redis-benchmark needs to connect to them."""

from pathlib import Path
from typing import Final

import attrs

from trivet_deploy.internal.bench.cases import FULL_CACHE
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.network import free_port
from trivet_deploy.servers.launcher.certificates import NoCertificates, make_certificates
from trivet_deploy.servers.launcher.plan import AUTHORITY, CERTIFICATE, CERTIFICATE_FOLDER, KEY

_NO_FILE: Final = ("--appendonly", "no")
_WITH_FILE: Final = ("--appendonly", "yes", "--appendfsync")
_LRU: Final = (*_NO_FILE, "--maxmemory-policy", "allkeys-lru", "--maxmemory")
_USER: Final = ("bench", "secret")
# The options of all servers by the name of the setup. TLS has its own function: it needs files and a port.
_SERVER_OPTIONS: Final = {
    "": _NO_FILE,
    "everysec": (*_WITH_FILE, "everysec"),
    "always": (*_WITH_FILE, "always"),
    # The limit is never reached.
    "lru": (*_LRU, "1gb"),
    # A million keys need more.
    "evicting": (*_LRU, "64mb"),
    FULL_CACHE: (*_LRU, "50mb"),
    # running() gives the server all slots, or a replica.
    "cluster": (*_WITH_FILE, "everysec", "--cluster-enabled", "yes"),
    "replica": (*_NO_FILE, "--repl-diskless-sync-delay", "0"),
    "acl": (*_NO_FILE, "--user", _USER[0], "on", f">{_USER[1]}", "~key:*", "+@all", "-flushall"),
}


@attrs.frozen
class Setup:
    """The options of a server, and those of redis-benchmark. The server's port for other clients is not included."""

    server: tuple[str, ...]
    client: tuple[str, ...]


def make_setup(name: str, port: int, folder: Path) -> Setup:
    """Return a setup for a server on `port`. Certificates are in `folder`. Raises BenchError without trustme."""
    if name == "tls":
        return _with_tls(folder)
    login = ("--user", _USER[0], "-a", _USER[1]) if name == "acl" else ()
    return Setup(_SERVER_OPTIONS[name], ("-p", str(port), *login))


def _with_tls(folder: Path) -> Setup:
    try:
        make_certificates(folder, ["127.0.0.1"])
    except NoCertificates as error:
        raise BenchError(str(error)) from error
    files = folder / CERTIFICATE_FOLDER
    port = str(free_port())
    server = ("--tls-port", port, "--tls-cert-file", str(files / CERTIFICATE), "--tls-key-file", str(files / KEY))
    authority = str(files / AUTHORITY)
    options = (*_NO_FILE, *server, "--tls-ca-cert-file", authority, "--tls-auth-clients", "no")
    return Setup(options, ("-p", port, "--tls", "--cacert", authority))
