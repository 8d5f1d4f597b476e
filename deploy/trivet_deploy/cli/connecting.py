"""The part of command lines that says how to connect to servers, the same for all commands."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, TypeVar

import click

from trivet_client import Options
from trivet_deploy.cli.password_files import PasswordFileError, password_of
from trivet_wire.addresses import Address, parse_address
from trivet_wire.client_tls import ClientFiles

_FILE: Final = click.Path(path_type=Path, exists=True, dir_okay=False)
# The first is that of redis-cli, the second that of the container image. The image also names the variables of other
# images. Outside of it, those usually have the password of some other server.
PASSWORD_VARIABLES: Final = ("REDISCLI_AUTH", "TRIVET_PASSWORD", *os.environ.get("TRIVET_PASSWORD_ALIASES", "").split())
TLS_VARIABLE: Final = "TRIVET_TLS_DIR"
# The authority, the certificate and the key in that directory.
TLS_FILES: Final = ("ca.crt", "tls.crt", "tls.key")

F = TypeVar("F", bound=Callable[..., Any])


def connection_options(command: F) -> F:
    """Add the arguments of client_options() to a command line."""
    decorators = [
        click.option("--user", help="User for authentication."),
        click.option("--password", envvar=PASSWORD_VARIABLES, show_envvar=True, help="Password for authentication."),
        click.option("--tls", is_flag=True, help="Connect to all servers by TLS. Give their ports for TLS."),
        click.option("--cacert", type=_FILE, help="With --tls: trust this authority, not those of the system."),
        click.option("--cert", type=_FILE, help="With --tls: the certificate of this client."),
        click.option("--key", type=_FILE, help="With --tls: the private key of the certificate."),
    ]
    for decorate in reversed(decorators):
        command = decorate(command)
    return command


def client_options(
    *,
    user: str | None,
    password: str | None,
    tls: bool,
    cacert: Path | None,
    cert: Path | None,
    key: Path | None,
) -> Options:
    """Return the options of all connections. Raises UsageError if a file is not valid or has no use."""
    if directory := os.environ.get(TLS_VARIABLE):
        authority, *own = (Path(directory, name) for name in TLS_FILES)
        tls, cacert = True, cacert or authority
        if not (cert or key):
            cert, key = own
    if not tls and (cacert or cert or key):
        raise click.UsageError("--cacert, --cert and --key need --tls")
    if key and not cert:
        raise click.UsageError("--key needs --cert")
    try:
        context = ClientFiles(cacert, cert, key).context() if tls else None
    except OSError as error:
        # An ssl.SSLError is an OSError, too.
        source = f"{', '.join(TLS_FILES)} in {TLS_VARIABLE}={directory}" if directory else "--tls"
        raise click.UsageError(f"{source}: {error}") from error
    return Options(username=user, password=password or password_in_file() or None, tls=context)


def password_in_file() -> str:
    """Return the password in the file that TRIVET_PASSWORD_FILE or a like variable names, if any. Raises UsageError."""
    try:
        return password_of(PASSWORD_VARIABLES[1:])
    except PasswordFileError as error:
        raise click.UsageError(str(error)) from error


def address_of(text: str) -> Address:
    """Return the address in an argument HOST:PORT. Raises UsageError."""
    try:
        return parse_address(text)
    except ValueError as error:
        raise click.UsageError(str(error)) from error
