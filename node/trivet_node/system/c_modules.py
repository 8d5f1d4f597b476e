"""Checks at the start of a node that its modules in C work on this machine."""

from trivet_node.persistence.crc64 import slow_checksums_notice
from trivet_node.scripting.bridge_loader import slow_scripts_notice
from trivet_wire import fallbacks
from trivet_wire.process.quick import slow_sockets_notice


def record_fallbacks() -> list[str]:
    """Record each module that does not work for INFO, and return the warnings for the log."""
    notices = {"lua": slow_scripts_notice(), "sockets": slow_sockets_notice(), "checksums": slow_checksums_notice()}
    return [fallbacks.record(name, notice) for name, notice in notices.items() if notice]
