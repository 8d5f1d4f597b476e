"""The options that choose which servers to ask, and how to connect to them."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import attrs
import click
import trio

from trivet_client import Options
from trivet_deploy.admin.queries.sampling import ask_if_proxy
from trivet_deploy.cli.connecting import address_of, client_options, connection_options
from trivet_deploy.cli.directory_options import cluster_options, errors_shown
from trivet_deploy.cli.own_servers import adopt_servers_of_faults, is_in_container, own_proxies, own_servers
from trivet_deploy.model.health import RULES
from trivet_deploy.model.info import primary_of, sentinels_of
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.launcher import temporary
from trivet_deploy.servers.launcher.certificates import client_context
from trivet_deploy.servers.launcher.known import KnownCluster, NotFound, find, known_clusters
from trivet_deploy.servers.launcher.login import login_of
from trivet_deploy.servers.launcher.plan import ServerPlan
from trivet_wire.addresses import Address

_TLS_NEEDS = "--tls needs HOST:PORT, or a cluster of `trivet up --tls`"


@attrs.frozen
class Target:
    """The addresses through which to find all other servers, and the options of the connections."""

    entries: tuple[Address, ...]
    options: Options
    # No other server knows the proxies.
    proxies: tuple[Address, ...] = ()


def target_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the arguments of choose_target() to a command line."""
    server = click.argument("server", required=False, metavar="[HOST:PORT]")
    return server(connection_options(cluster_options(command)))


def ignore_option(command: Callable[..., None]) -> Callable[..., None]:
    """Add `ignored`, the names of health rules, to a command line."""
    names = click.Choice([rule.name for rule in RULES])
    text = "Leave out a health rule, such as one-host. Repeatable."
    return click.option("--ignore", "ignored", multiple=True, type=names, metavar="RULE", help=text)(command)


def choose_target(*, server: str | None, port: int | None, folder: Path | None, **connection: Any) -> Target:
    """Return the target of a command line: `server`, a cluster of `trivet up`, or the servers of this container.

    `connection` are the arguments of client_options(). Raises ClickException.
    """
    if server is None and means_container(port, folder):
        return behind_proxy(Target(tuple(own_servers()), client_options(**connection), own_proxies()))
    if server is None:
        cluster = find_cluster(port, folder, connection["tls"])
        plan = cluster.state.plan
        return _target_in(cluster, (*plan.nodes, *plan.sentinels), login_of(plan))
    return target_at(address_of(server), client_options(**connection))


def means_container(port: int | None, folder: Path | None) -> bool:
    """Return whether a command without an address means the servers of this container, and none of the launcher.

    The servers of the image's `faults` count as the launcher's, and find_cluster() finds them afterwards.
    """
    if port is not None or folder is not None or not is_in_container():
        return False
    adopt_servers_of_faults()
    with errors_shown():
        return not temporary.is_inside() and not known_clusters()


def behind_proxy(target: Target) -> Target:
    """If the first entry is a proxy, replace it by its primary and sentinels. Otherwise it would pass for a node."""
    first, *others = target.entries
    if (proxy := trio.run(ask_if_proxy, first, target.options)) is None:
        return target
    named = filter(None, (primary_of(proxy.info), *sentinels_of(proxy.info)))
    return Target((*map(address_of, named), *others), target.options, tuple(dict.fromkeys((first, *target.proxies))))


def target_at(address: Address, options: Options) -> Target:
    """Return the target through which the sentinels of a server can be reached, too."""
    if options.tls is None and address.host in (LOOPBACK, "localhost"):
        for cluster in known_clusters():
            plan = cluster.state.plan
            named = [
                each
                for each in plan.servers
                if address.port in (each.port, plan.link_port(each)) and each.name in cluster.running_names
            ]
            if named and plan.options.sentinel_tls:
                return _target_in(cluster, named, options)
    return Target((address,), options)


def _target_in(cluster: KnownCluster, servers: Sequence[ServerPlan], options: Options) -> Target:
    """Return servers of `trivet up` as a target. Sentinels with TLS name only ports for TLS, so it then uses TLS."""
    plan = cluster.state.plan
    if plan.options.sentinel_tls:
        with errors_shown():
            options = attrs.evolve(options, tls=client_context(cluster.folder))
    entries = tuple(Address(LOOPBACK, plan.link_port(each)) for each in servers)
    return Target(entries, options, tuple(Address(LOOPBACK, plan.link_port(each)) for each in plan.proxies))


def find_cluster(port: int | None, folder: Path | None, tls: bool) -> KnownCluster:
    """Return a cluster of `trivet up`. With `tls`, all its servers must have TLS. Raises ClickException."""
    with errors_shown():
        try:
            cluster = find(port, folder)
        except NotFound as error:
            if tls:
                raise click.UsageError(f"{_TLS_NEEDS}; {error}") from error
            raise
    if tls and not cluster.state.plan.options.sentinel_tls:
        raise click.UsageError(_TLS_NEEDS)
    return cluster
