"""The command line of `trivet metrics`."""

from typing import Any, Final

import attrs
import click
import trio

from trivet_deploy.admin.monitoring.monitor import Monitor, open_monitor
from trivet_deploy.admin.monitoring.web import Site
from trivet_deploy.admin.queries.connection import SERVER_ERRORS, UNREACHABLE, UnexpectedReply, describe
from trivet_deploy.cli.connecting import address_of
from trivet_deploy.cli.monitor_options import Target, choose_target, ignore_option, target_options
from trivet_deploy.model.sample import FleetSample
from trivet_deploy.signals import until_signal
from trivet_deploy.tables import echo
from trivet_wire.addresses import Address
from trivet_wire.failures import unwrap_group

# In Prometheus' list of ports, this one belongs to exporters for Redis.
_DEFAULT_ADDRESS: Final = "127.0.0.1:9121"
_RETRY_S: Final = 1.0


@click.command("metrics")
@target_options
@click.option(
    "--listen", default=_DEFAULT_ADDRESS, show_default=True, metavar="HOST:PORT", help="Where to serve the metrics."
)
@click.option("--hotkeys", is_flag=True, help="Show the most used keys on the page, and alone at /hotkeys.")
@click.option("--public-pages", is_flag=True, help="Show the pages to other machines too, not only /metrics.")
@click.option(
    "--proxy", "proxies", multiple=True, metavar="HOST:PORT", help="Also serve the metrics of this proxy. Repeatable."
)
@ignore_option
def metrics(
    *, listen: str, hotkeys: bool, public_pages: bool, proxies: tuple[str, ...], ignored: tuple[str, ...], **common: Any
) -> None:
    """Serve metrics of a whole cluster for Prometheus, and a page for people, until Ctrl-C.

    HOST:PORT is any node or sentinel of the cluster. Without it, serve those of a cluster of `trivet up`.
    """
    target, address = choose_target(**common), address_of(listen)
    target = attrs.evolve(target, proxies=tuple(dict.fromkeys((*target.proxies, *map(address_of, proxies)))))
    try:
        trio.run(_run_until_signal, target, address, hotkeys, public_pages, ignored)
    except SERVER_ERRORS as error:
        raise click.ClickException(describe(error)) from error


async def _run_until_signal(
    target: Target, address: Address, hotkeys: bool, is_public: bool, ignored: tuple[str, ...]
) -> None:
    with unwrap_group(*SERVER_ERRORS):
        async with (
            until_signal(),
            open_monitor(target.entries, target.options, target.proxies) as monitor,
            trio.open_nursery() as nursery,
        ):
            sample = await _first_sample(monitor)
            site = Site(monitor, target.options if hotkeys else None, ignored, is_public=is_public)
            listening = await nursery.start(site.serve, address)
            echo(
                f"{len(sample.nodes)} nodes and {len(sample.sentinels)} sentinels: "
                f"http://{listening}/metrics for Prometheus, http://{listening}/ for people"
            )


async def _first_sample(monitor: Monitor) -> FleetSample:
    """Wait until a server answers. In Kubernetes or Compose, servers can start later than this command."""
    while True:
        try:
            return await monitor.sample()
        except (UnexpectedReply, *UNREACHABLE) as error:
            echo(f"no server answers yet: {describe(error)}", err=True)
            await trio.sleep(_RETRY_S)
