"""The section Receipts of INFO. Only Trivet has it, and shows it only on request."""

from trivet_node.server.info.fields import Fields
from trivet_node.server.state import Server


def receipts_info(server: Server) -> Fields:
    sessions = server.sessions
    return [
        ("receipt_sessions", str(len(sessions))),
        ("receipt_sessions_connected", str(len(server.session_clients))),
        ("receipt_memory", str(sessions.memory_bytes())),
        ("total_sessions_resumed", str(sessions.resumed)),
        ("total_sessions_unknown", str(sessions.unknown)),
        ("total_receipt_records_dropped", str(sessions.dropped_records)),
    ]
