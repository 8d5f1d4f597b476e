"""Addresses of servers: host and port, and how they are written."""

from typing import Final, NamedTuple

# A node's bus listens this far above its port. (Redis Cluster specification.)
BUS_PORT_OFFSET: Final = 10000


class Address(NamedTuple):
    """Where a server listens. `host` is an IP address or a host name."""

    host: str
    port: int

    def __str__(self) -> str:
        return host_and_port(self.host, self.port)


def host_and_port(host: str, port: int) -> str:
    """Return `host:port`, or `[host]:port` if the host is an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def parse_address(text: str, default_host: str = "") -> Address:
    """Return the address written as `host:port`, `[IPv6]:port` or, as in redirections, IPv6 without brackets.

    `default_host` stands in for an empty host. Raises ValueError if the text is not an address.
    """
    host, _, port = text.rpartition(":")
    host = host.strip("[]") or default_host
    if not host or not port.isdigit():
        raise ValueError(f"not an address of the form host:port: {text!r}")
    return Address(host, int(port))


def fits_in_address(text: str) -> bool:
    """Return whether `text` can be part of an address in CLUSTER NODES and nodes.conf, which have no quotes."""
    return text.isprintable() and " " not in text and "," not in text


def is_loopback(host: str) -> bool:
    """Return whether `host` is a loopback address, or empty, as for a unix socket."""
    return host.startswith("127.") or host in ("::1", "")


def is_local_only(host: str) -> bool:
    """Return whether `host` means another machine on each machine. A machine's own name does not."""
    return is_loopback(host) or host.lower() == "localhost"


def can_pass_on(address: Address, receiver: Address) -> bool:
    """Return whether `address` means the same for the server at `receiver` as for us.

    The result of a lookup may not: Debian maps a machine's own name to 127.0.1.1.
    """
    return is_local_only(receiver.host) or not is_local_only(address.host)


def host_as_heard(host: str, speaker: str) -> str:
    """Return the host that a server on `speaker` means by `host`: a loopback address is that server's machine."""
    return speaker if host and is_loopback(host) and not is_local_only(speaker) else host


def host_for_client(host: str, client_address: str, local_address: str, gateway: str) -> str:
    """Return the host at which a client can reach a server that we know as `host`.

    A server with a loopback address runs on our machine. Clients of other machines get the address at which they
    reached us. Those of our machine keep the loopback address. So do clients of `gateway`: they use ports that our
    container publishes on its host. `client_address` and `local_address` are both ends of the connection (`host:port`).
    The client of a script has no connection, and an empty `local_address`.
    """
    if not host or not is_loopback(host) or not local_address or came_through_unix_socket(local_address):
        return host
    client, ours = parse_address(client_address).host, parse_address(local_address).host
    return host if is_loopback(ours) or client == gateway else ours


def came_through_unix_socket(local_address: str) -> bool:
    """Return whether a client came in through a unix socket. `local_address` is our end of its connection."""
    return local_address.endswith(":0")


def came_through_port(local_address: str, port: int) -> bool:
    """Return whether a client came in through `port` (0: there is no such port).

    `local_address` is our end of the client's connection, as `host:port`.
    """
    return port != 0 and local_address.endswith(f":{port}")
