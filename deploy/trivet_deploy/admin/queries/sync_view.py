"""Names that have moved."""

from trivet_deploy.model.info import ASYNC, MODE_SETTING, SENTINELS_MIN, SYNC, promise

__all__ = ["ASYNC", "MODE_SETTING", "SENTINELS_MIN", "SYNC", "promise"]
