"""The servers that a command without an address means inside a container of our image."""

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import click

from trivet_deploy.cli.connecting import address_of
from trivet_deploy.model.container import FAULTS_SCRIPT
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.launcher import temporary
from trivet_wire.addresses import Address
from trivet_wire.process.linux import CONTAINER_PROC

# The image sets it to an empty text, and the Compose files to some addresses, separated by spaces.
SERVERS_VARIABLE: Final = "TRIVET_SERVERS"
# No server knows the proxies, and one that has stopped cannot tell that it is one.
_PROXIES_VARIABLE: Final = "TRIVET_PROXIES"
PROCESSES: Final = Path(CONTAINER_PROC)
# Options and files can choose any port, and a server shows it in its title. With the host's network, a usual port could
# be that of somebody else's server, which must not get the password.
_TITLE: Final = re.compile(rb"trivet-(?:node|sentinel|proxy) (\S+):(\d+)")
_WILDCARDS: Final = {"*": LOOPBACK, "0.0.0.0": LOOPBACK, "::*": "::1", "::": "::1"}


def is_in_container() -> bool:
    return SERVERS_VARIABLE in os.environ


def own_servers() -> list[Address]:
    """Return the servers in the variable, and then those that run in this container. Raises UsageError for none."""
    found = [*map(address_of, os.environ[SERVERS_VARIABLE].split()), *sorted(_running_servers())]
    if not found:
        raise click.UsageError("no server was found in this container: give the HOST:PORT of one")
    return found


def own_proxies() -> tuple[Address, ...]:
    return tuple(map(address_of, os.environ.get(_PROXIES_VARIABLE, "").split()))


def adopt_servers_of_faults() -> None:
    """If this container runs `faults`, set the variable by which commands find the servers of its `trivet run`.

    Only the script of `faults` inherits that variable, and a command of `docker exec` does not.
    """
    for path in PROCESSES.glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if path.read_bytes() == os.fsencode(f"sh\0-c\0{FAULTS_SCRIPT}\0"):
                for entry in os.fsdecode(path.with_name("environ").read_bytes()).split("\0"):
                    name, _, value = entry.partition("=")
                    if name == temporary.VARIABLE:
                        os.environ.setdefault(name, value)


def _running_servers() -> Iterator[Address]:
    for path in PROCESSES.glob("[0-9]*/cmdline"):
        # The process may have ended.
        with contextlib.suppress(OSError):
            if title := _TITLE.match(path.read_bytes()):
                host = os.fsdecode(title[1])
                yield Address(_WILDCARDS.get(host, host), int(title[2]))
