"""Tells `trivet watch` which servers a plan has."""

from trivet_deploy.admin.watch.observers import Watched
from trivet_deploy.servers.launcher.login import login_of
from trivet_deploy.servers.launcher.plan import TLS_PORT_OFFSET, ClusterPlan


def watched_of(plan: ClusterPlan) -> Watched:
    """Return the servers of a cluster of `trivet up`."""
    return Watched(
        [(node.name, node.address) for node in plan.nodes],
        [(sentinel.name, sentinel.address) for sentinel in plan.sentinels],
        login_of(plan),
        plan.options.announce,
        (0, TLS_PORT_OFFSET) if plan.options.sentinel_tls else (0,),
    )
