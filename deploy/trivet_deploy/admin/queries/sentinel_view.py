"""Names that have moved."""

from trivet_deploy.model.info import pairs
from trivet_deploy.model.readiness import sentinel_problem

__all__ = ["pairs", "sentinel_problem"]
