"""What a proxy says about itself in PROXY INFO."""

from collections.abc import Mapping

from trivet_deploy.admin.queries.connection import ServerConnection
from trivet_wire.reply_parsing import info_fields


async def ask_proxy(proxy: ServerConnection) -> dict[str, str]:
    """Return the fields of PROXY INFO. Raises what ServerConnection.call() raises."""
    return info_fields(await proxy.call("PROXY", "INFO"))


def primary_of(fields: Mapping[str, str]) -> str:
    """Return the `host:port` to which the proxy sends requests, or an empty text if it knows no primary."""
    address = fields.get("primary_address", "")
    return address if address.rpartition(":")[2].isdecimal() else ""
