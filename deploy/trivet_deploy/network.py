"""Finds and reserves free ports."""

import random
import socket
from collections.abc import Iterable
from itertools import islice, takewhile

from trivet_wire.addresses import BUS_PORT_OFFSET
from trivet_wire.process.portable import IS_WINDOWS

LOOPBACK = "127.0.0.1"
# Systems use ports from 32768 (Linux) or 49152 for outgoing connections. free_ports() searches below, also for the bus
# ports, so that no outgoing connection takes a port before a server listens on it.
_FIRST_CANDIDATE = 14000
_LAST_CANDIDATE = 20000
# The ports that free_ports() has returned, each with a socket that reserves it.
_reservations: dict[int, socket.socket] = {}


def can_listen(port: int, host: str = LOOPBACK) -> bool:
    """Return whether a server could listen on `port` now."""
    # On Windows, SO_REUSEADDR can take a port that is in use. Even without it, a socket for one address takes the
    # connections of a server that listens on all addresses.
    for address in (host, "") if IS_WINDOWS else (host,):
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, not IS_WINDOWS)
            try:
                probe.bind((address, port))
            except OSError:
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
