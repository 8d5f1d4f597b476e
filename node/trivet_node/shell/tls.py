"""The TLS contexts of a node, made from the settings `tls-*`."""

import socket
import ssl

import attrs

from trivet_node.clients.client import Client
from trivet_node.cluster.machine import ClusterMachine
from trivet_node.config.settings import Config
from trivet_wire.addresses import Address, came_through_port
from trivet_wire.client_tls import server_names
from trivet_wire.host.tls import TlsSettings, accept_with, bus_context, client_context, server_context
from trivet_wire.host.tls_contexts import MakeContext, TlsContexts


class NodeTls:
    """Chooses the context for each kind of connection."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self.contexts = TlsContexts()
        self.cluster: ClusterMachine | None = None

    def load(self) -> None:
        """Read the files again. New connections use them. Raises TlsError, and then changes nothing."""
        config = self._config
        makers: list[MakeContext] = [bus_context] if self._bus_accepts_tls() else []
        if config.tls_port or config.tls_replication or config.tls_cluster:
            makers += [server_context, client_context, _context_for_any_name]
        self.contexts.load(_settings(config), makers)

    def for_replication(self) -> ssl.SSLContext | None:
        """Return the context for the link to the primary, or None if it does not use TLS."""
        return self._for_links() if self._config.tls_replication else None

    def for_replica(self, link: Client) -> ssl.SSLContext | None:
        """Return the context for the port that a replica announces. That port has TLS if the replica's link has.

        This node knows only the address from which the link comes, and checks no name. So it must send no secret.
        """
        if self._config.tls_allow_plain:
            # The port does not show what the link uses. Servers switch their links only once all accept both.
            uses_tls = self._config.tls_replication
        else:
            uses_tls = came_through_port(link.local_address, self._config.tls_port)
        return self.contexts.get(_context_for_any_name) if uses_tls else None

    def for_cluster(self) -> ssl.SSLContext | None:
        """Return the context for links to other nodes of the cluster, or None if they do not use TLS."""
        return self._for_links() if self._config.tls_cluster else None

    def _for_links(self) -> ssl.SSLContext | None:
        context = self.contexts.get(client_context)
        if context is not None and self.cluster is not None:
            # Nodes know each other by IP addresses, and many certificates have only the announced host name.
            named = [node for node in self.cluster.state.nodes.values() if node.hostname]
            server_names(context).announced = {Address(node.host, node.port): node.hostname for node in named}
        return context

    def accepted_from_cluster(self, sock: socket.socket) -> socket.socket:
        """Return the socket for a connection that the cluster bus has accepted. Raises OSError."""
        if not self._bus_accepts_tls():
            return sock
        context = self.contexts.get(bus_context)
        assert context is not None, "load() follows each change of tls-cluster"
        return accept_with(sock, context)

    def _bus_accepts_tls(self) -> bool:
        config = self._config
        return config.tls_cluster or (config.cluster_enabled and config.tls_allow_plain and config.tls_port != 0)


def _context_for_any_name(settings: TlsSettings) -> ssl.SSLContext:
    return client_context(attrs.evolve(settings, check_hostname=False))


def _settings(config: Config) -> TlsSettings:
    return TlsSettings(
        cert_file=config.tls_cert_file,
        key_file=config.tls_key_file,
        key_file_pass=config.tls_key_file_pass,
        client_cert_file=config.tls_client_cert_file,
        client_key_file=config.tls_client_key_file,
        client_key_file_pass=config.tls_client_key_file_pass,
        ca_cert_file=config.tls_ca_cert_file,
        ca_cert_dir=config.tls_ca_cert_dir,
        dh_params_file=config.tls_dh_params_file,
        auth_clients=config.tls_auth_clients,
        protocols=config.tls_protocols,
        ciphers=config.tls_ciphers,
        prefer_server_ciphers=config.tls_prefer_server_ciphers,
        auto_reload_interval=config.tls_auto_reload_interval,
        allow_plain=config.tls_allow_plain,
        check_hostname=config.tls_check_hostname,
    )
