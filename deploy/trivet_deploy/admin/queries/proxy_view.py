"""What a proxy says about itself in PROXY INFO."""

import re
from collections.abc import Mapping

from trivet_deploy.admin.queries.connection import ServerConnection
from trivet_wire.reply_parsing import entry_fields, info_fields


async def ask_proxy(proxy: ServerConnection) -> dict[str, str]:
    """Return the fields of PROXY INFO. Raises what ServerConnection.call() raises."""
    # A login would wait for the primary, and so hide why the proxy has none.
    return info_fields(await proxy.call_without_login("PROXY", "INFO"))


def primary_of(fields: Mapping[str, str]) -> str:
    """Return the `host:port` to which the proxy sends requests, or an empty text if it knows no primary."""
    address = fields.get("primary_address", "")
    return address if address.rpartition(":")[2].isdecimal() else ""


def sentinels_of(fields: Mapping[str, str]) -> dict[str, str]:
    """Return the status of each sentinel by its address: `ok`, or why it does not answer. A proxy of 0.5 has none."""
    entries = [entry_fields(text) for name, text in fields.items() if re.fullmatch(r"sentinel\d+", name)]
    return {entry["address"]: entry["status"] for entry in entries if {"address", "status"} <= entry.keys()}


def lost_sentinels(fields: Mapping[str, str]) -> str:
    """Return a text such as `lost 2 of 3 sentinels (login refused)`, or an empty one if all answer."""
    states = list(sentinels_of(fields).values())
    lost = [state.replace("_", " ") for state in states if state != "ok"]
    return f"lost {len(lost)} of {len(states)} sentinels ({', '.join(sorted(set(lost)))})" if lost else ""
