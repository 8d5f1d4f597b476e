"""How the tools log in to the servers of a plan. A command that only reads the plan need not import the client."""

from trivet_client import Options
from trivet_deploy.servers.launcher.plan import ClusterPlan


def login_of(plan: ClusterPlan) -> Options:
    """Return the options for connections to the ports without TLS."""
    return Options(password=plan.options.password or None)
