"""The most used keys of all primaries, counted for some seconds."""

from typing import Final

import trio

from trivet_client import Options
from trivet_deploy.admin.hotkeys.report import COMMANDS
from trivet_deploy.admin.hotkeys.sampling import SamplingError
from trivet_deploy.admin.hotkeys.search import Options as HotKeyOptions
from trivet_deploy.admin.hotkeys.search import find_hot_keys
from trivet_deploy.admin.monitoring.views import View
from trivet_deploy.model.sample import FleetSample
from trivet_deploy.tables import key_text, printable

_COUNT: Final = 10
_HEADINGS: Final = ("key", "server", "slot", "ops/s", "type", "size")


async def count_hot_keys(sample: FleetSample, options: Options, seconds: float) -> View:
    """Count on the primaries of a sample. If that fails, the title contains the reason."""
    primary = next((node.address for node in sample.owners), None)
    if primary is None:
        return View("no primary answers", _HEADINGS)
    wanted = HotKeyOptions(primary, options, seconds, _COUNT, sample_ratio=1, by=COMMANDS)
    try:
        outcome = await find_hot_keys(wanted, trio.Event())
    except SamplingError as error:
        return View(f"no hot keys: {error}", _HEADINGS)
    rows = [
        [
            printable(key_text(hot.key)),
            hot.node,
            "" if hot.slot is None else str(hot.slot),
            "" if hot.ops_per_s is None else f"{hot.ops_per_s:,.0f}",
            hot.type,
            hot.size,
        ]
        for hot in outcome.keys
    ]
    return View(f"most used keys in {seconds:g} s", _HEADINGS, rows)
