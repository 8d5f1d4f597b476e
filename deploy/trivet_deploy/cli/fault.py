"""Both ends of the faults' HTTP interface: the options with which `trivet run` serves it, and `trivet fault`."""

import contextlib
import functools
import http.client
import ipaddress
import json
import os
import re
import secrets
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote, urlencode, urlsplit

import attrs
import click

from trivet_deploy.faults import table
from trivet_deploy.faults.table import TOKEN_VARIABLE, URL_VARIABLE, Fault, Parameter
from trivet_deploy.network import LOOPBACK
from trivet_wire.addresses import Address

if TYPE_CHECKING:
    from trivet_deploy.testing.breakable import BreakableGroup

# How long an answer may take beyond the time that the request itself asks for.
_ANSWER_TIMEOUT_S: Final = 600.0


@attrs.frozen
class FaultOptions:
    """The options of `trivet run` for faults. `address` is None without --faults."""

    address: Address | None = None
    token: str = attrs.field(default="", repr=False)
    has_clocks: bool = False

    def prepare(self, group: "BreakableGroup") -> None:
        """Call this before the group starts. Without faults, clients need not pass the relay."""
        group.uses_links, group.uses_clocks = self.address is not None, self.has_clocks

    @contextlib.contextmanager
    def served(self, group: "BreakableGroup") -> Iterator[dict[str, str]]:
        """Serve the faults of the running group, and provide the variables for the command."""
        if self.address is None:
            yield {}
            return
        from trivet_deploy.testing.remote.web import faults_served  # noqa: PLC0415 (`trivet fault` starts fast)

        with faults_served(group, self.address, self.token) as url:
            yield {URL_VARIABLE: url}


def fault_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add --faults and its companions. The command gets them as `faults`, a FaultOptions."""

    @click.option("--faults", is_flag=True, help=f"Accept faults from `trivet fault`, and by HTTP at {URL_VARIABLE}.")
    @click.option("--faults-port", type=click.IntRange(0, 65535), help="Port for faults.  [default: a free port]")
    @click.option(
        "--faults-bind",
        type=ipaddress.IPv4Address,
        metavar="ADDRESS",
        help="Offer the faults and the servers at this IPv4 address; 0.0.0.0 means all.  [default: 127.0.0.1]",
    )
    @click.option("--faults-clocks", is_flag=True, help="Give each server its own clock. It needs libfaketime.")
    @functools.wraps(command)
    def with_options(*arguments: Any, faults: bool, **options: Any) -> None:
        port, bind, has_clocks = (options.pop(f"faults_{name}") for name in ("port", "bind", "clocks"))
        if not faults and (port is not None or bind is not None or has_clocks):
            raise click.UsageError("--faults-port, --faults-bind and --faults-clocks need --faults")
        address = Address(str(bind or LOOPBACK), port or 0)
        command(*arguments, faults=FaultOptions(address, _token(), has_clocks) if faults else FaultOptions(), **options)

    return with_options


def _token() -> str:
    token = os.environ.get(TOKEN_VARIABLE) or secrets.token_hex(16)
    if not re.fullmatch(r"[A-Za-z0-9_-]{12,200}", token):
        raise click.UsageError(f"{TOKEN_VARIABLE} must have 12 to 200 letters, digits, hyphens and underscores")
    return token


def _url() -> str:
    if url := os.environ.get(URL_VARIABLE):
        return url
    raise click.ClickException(f"{URL_VARIABLE} is not set. Run this inside `trivet run --faults -- COMMAND`")


def _request(method: str, path: str, options: Mapping[str, Any]) -> Any:
    """Return the answer of the interface. Unlike urllib, http.client never hands the token to an HTTP_PROXY."""
    given = {name: value for name, value in options.items() if value not in (None, ()) and value is not False}
    timeout_s = _ANSWER_TIMEOUT_S + given.get(table.TIMEOUT.name, 0)
    # In the image, the URL has no token: `docker exec` and the health check have only the container's variables.
    headers = {"Authorization": f"Bearer {_token()}"} if os.environ.get(TOKEN_VARIABLE) else {}
    try:
        url = urlsplit(_url())
        if url.scheme != "http" or not url.hostname:
            raise click.ClickException(f"{URL_VARIABLE} must have the form http://HOST:PORT/TOKEN")
        query, body = (f"?{urlencode(given)}", None) if method == "GET" else ("", json.dumps(given))
        with contextlib.closing(http.client.HTTPConnection(url.hostname, url.port, timeout=timeout_s)) as connection:
            connection.request(method, url.path.rstrip("/") + path + query, body, headers)
            response = connection.getresponse()
            answer = json.load(response)
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise click.ClickException(f"no `trivet run --faults` answers at {URL_VARIABLE}: {error}") from error
    if response.status != http.client.OK:
        raise click.ClickException(str(answer.get("error", answer) if isinstance(answer, dict) else answer))
    return answer


def _option(parameter: Parameter) -> click.Option:
    names = [parameter.flag, parameter.name]
    if parameter.kind == "boolean":
        return click.Option(names, is_flag=True, help=parameter.meaning)
    types = {"integer": click.IntRange(*parameter.bounds), "number": click.FloatRange(*parameter.bounds)}
    return click.Option(
        names,
        type=click.Choice(parameter.choices) if parameter.choices else types.get(parameter.kind, str),
        metavar=None if parameter.choices else parameter.kind.upper(),
        multiple=parameter.is_list,
        required=parameter.is_required,
        help=parameter.meaning,
    )


def _echo_json(answer: object) -> None:
    click.echo(json.dumps(answer, indent=2))


_json_option = click.option("--json", "as_json", is_flag=True, help="Print the whole answer, as JSON.")


def _command(row: Fault) -> click.Command:
    @click.command(row.name, params=list(map(_option, row.parameters)), help=f"{row.summary}\n\n{row.details}")
    @_json_option
    def command(as_json: bool, **options: Any) -> None:
        answer = _request("POST", f"/faults/{row.name}", options)
        if as_json:
            _echo_json(answer)
        elif row.lasts:
            click.echo(answer["id"])

    return command


class _FaultGroup(click.Group):
    """The faults have their own part of the help, and their own page of the manual."""

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        row = table.FAULTS.get(table.spelled_as(cmd_name, table.FAULTS))
        return _command(row) if row else super().get_command(ctx, cmd_name)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        for title, lasts in (("Faults that last", True), ("Single changes", False)):
            with formatter.section(title):
                formatter.write_dl([(row.name, row.summary) for row in table.FAULTS.values() if row.lasts == lasts])
        super().format_commands(ctx, formatter)


@click.group("fault", cls=_FaultGroup)
def fault() -> None:
    """Break the servers of `trivet run --faults`, for example with `trivet fault kill --primary-of KEY --for 5`.

    The command returns when the fault is in effect, and prints its ID. Without --for, the fault lasts until
    `trivet fault heal`. docs/faults.md describes each fault.
    """


@fault.command()
@click.argument("fault_id", metavar="[ID]", required=False)
@_json_option
def heal(fault_id: str | None, as_json: bool) -> None:
    """End one fault, or all of them.

    Without an ID, it also waits until the servers are healthy.
    """
    answer = _request("DELETE", "/faults" if fault_id is None else f"/faults/{quote(os.fsencode(fault_id), '')}", {})
    if as_json:
        _echo_json(answer)


@fault.command("list")
def list_command() -> None:
    """Print the active faults as JSON."""
    _echo_json(_request("GET", "/faults", {}))


@fault.command(params=[_option(table.KEY)])
def topology(**options: Any) -> None:
    """Print the servers with their roles and states as JSON."""
    _echo_json(_request("GET", "/topology", options))


@fault.command()
def reset() -> None:
    """End all faults, delete all data, and restore the settings."""
    _request("POST", "/reset", {})


@fault.command(params=[_option(table.TIMEOUT)])
def wait(**options: Any) -> None:
    """Wait until no fault is active and the servers are healthy."""
    _request("GET", "/health", options)
