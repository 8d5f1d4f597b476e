"""For the tests of `trivet lint`: a real cluster as the judge of requests."""

import contextlib
import socket
from collections.abc import Iterator, Sequence

from tests.support.tools import newer_server
from trivet_deploy import LocalCluster
from trivet_deploy.calls import replies_from
from trivet_deploy.lint.report import Report
from trivet_deploy.lint.rules import REFUSED, RULES_BY_NAME
from trivet_wire.connection import Argument, encode_request

Commands = Sequence[Sequence[Argument]]
_REFUSALS = ("CROSSSLOT", "non local key", "same slot", "cluster mode", "Cluster mode", "DB index is out", "no-cluster")
# Blocking commands then end on time.
SETTINGS = {"hz": 500}


@contextlib.contextmanager
def three_shards_of_valkey() -> Iterator[list[int]]:
    cluster = LocalCluster(3, 0, server=newer_server("valkey"), down_after_ms=15_000, settings=SETTINGS)
    with cluster:
        yield [node.port for node in cluster.nodes]


def send(port: int, commands: Commands) -> list[object]:
    """Return all replies, over a new connection."""
    with socket.create_connection(("127.0.0.1", port), 30) as connection:
        connection.sendall(b"".join(map(encode_request, [*commands, ["QUIT"]])))
        return list(replies_from(connection))


def is_refused(ports: Sequence[int], commands: Commands) -> bool:
    """Try a request on each shard. It is fine if one runs it, and the others run it too or redirect it."""
    outcomes = {next(_objections(send(port, commands)), "run") for port in ports}
    return "refused" in outcomes or "run" not in outcomes


def _objections(reply: object) -> Iterator[str]:
    if isinstance(reply, list):
        for each in reply:
            yield from _objections(each)
    elif isinstance(reply, Exception) and str(reply).startswith("MOVED"):
        yield "redirected"
    elif isinstance(reply, Exception) and any(text in str(reply) for text in _REFUSALS):
        yield "refused"


def refusing_rules(report: Report) -> set[str]:
    return {each.rule for each in report.findings if RULES_BY_NAME[each.rule].severity == REFUSED}
