"""Finds and reserves free ports."""

import errno
import os
import random
import socket
import sys
from collections.abc import Iterable
from itertools import islice, takewhile

from trivet_wire.addresses import BUS_PORT_OFFSET
from trivet_wire.process.portable import IS_WINDOWS

LOOPBACK = "127.0.0.1"
_IS_LINUX = sys.platform == "linux" and os.environ.get("TRIVET_PORTABLE") != "1"
# Systems use ports from 32768 (Linux) or 49152 for outgoing connections. free_ports() searches below, also for the bus
# ports, so that no outgoing connection takes a port before a server listens on it.
_FIRST_CANDIDATE = 14000
_LAST_CANDIDATE = 20000
# The ports that free_ports() has returned, each with a socket that reserves it.
_reservations: dict[int, socket.socket] = {}


def can_listen(port: int, host: str = LOOPBACK) -> bool:
    """Return whether a server could listen on `port` now, without taking the connections of another one."""
    # Only Linux refuses one address while a server listens on all addresses. macOS and Windows refuse just the same
    # address again. On Windows, SO_REUSEADDR would allow even that. A client of localhost may try ::1 first.
    for address in (host, "::1") if _IS_LINUX else (host, "::1", "", "::"):
        try:
            with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, not IS_WINDOWS)
                probe.bind((address, port))
        except OSError as error:
            # The system may have no IPv6.
            if ":" not in address or error.errno == errno.EADDRINUSE:
                return False
    return True


def free_ports(count: int) -> list[int]:
    """Return `count` ports on loopback that are free now and whose bus ports are free too.

    No other call returns them, also in other processes, until release_ports() or the end of this process.
    """
    candidates = random.SystemRandom().sample(range(_FIRST_CANDIDATE, _LAST_CANDIDATE), 50 + 4 * count)
    ports = list(islice(filter(reserve_port, candidates), count))
    if len(ports) < count:
        release_ports(ports)
        raise OSError(f"no {count} free ports between {_FIRST_CANDIDATE} and {_LAST_CANDIDATE}")
    return ports


def reserve_port(port: int, *, has_bus: bool = True) -> bool:
    """Reserve a port for free_ports(). Return False if it or its bus port is in use, or if it is reserved already."""
    reservation = socket.socket(type=socket.SOCK_DGRAM)
    try:
        # Only one process can have the UDP port of this number, and servers do not need it. No file is left behind.
        reservation.bind((LOOPBACK, port))
    except OSError:
        reservation.close()
        return False
    _reservations[port] = reservation
    if can_listen(port) and (not has_bus or can_listen(port + BUS_PORT_OFFSET)):
        return True
    release_ports([port])
    return False


def reserve_ports(ports: range) -> bool:
    """Like reserve_port(), for all of these ports or none."""
    reserved = list(takewhile(reserve_port, ports))
    if len(reserved) < len(ports):
        release_ports(reserved)
    return len(reserved) == len(ports)


def release_ports(ports: Iterable[int]) -> None:
    """Let free_ports() return these ports again."""
    for port in ports:
        _reservations.pop(port).close()


def free_port() -> int:
    """Return a port on loopback that is free now."""
    return free_ports(1)[0]
