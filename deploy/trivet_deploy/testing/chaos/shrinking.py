"""The shrinker is in `histories`."""

from trivet_deploy.histories.shrinking import shrink as shrink  # noqa: PLC0414
