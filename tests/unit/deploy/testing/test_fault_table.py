"""The table has each fault of the kit, and the gateway replaces addresses but never data."""

import inspect

import click
import pytest

from docs.tools import faults_page
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer
from trivet_deploy.cli.drill import drill
from trivet_deploy.cli.fault import fault as fault_command
from trivet_deploy.drills.scenarios import SCENARIOS
from trivet_deploy.faults.table import FAULTS, ROWS, spelled_as
from trivet_deploy.faults.translation import Published, Translator
from trivet_deploy.model.settings import Shape
from trivet_deploy.testing.chaos.draw import Abilities, Kind, chosen_kinds
from trivet_deploy.testing.remote.control import Effects

NO_FAULTS = {
    *("start", "close", "replace_by", "log", "new_logs", "proxy_info"),
    # It runs a Python function in a simulation.
    "worker",
    # These have routes of their own.
    *("restore", "clean", "flush", "wait_healthy", "primary_of", "replicas_of"),
}
METHODS = {
    name: method
    for group in (LocalServer, LocalSentinels, LocalCluster)
    for name, method in inspect.getmembers(group, inspect.isfunction)
    if not name.startswith("_")
}


def test_the_table_has_each_fault_of_the_kit():
    assert METHODS.keys() - NO_FAULTS == {name for fault in FAULTS.values() for name in fault.kit}


@pytest.mark.parametrize("fault", FAULTS.values(), ids=FAULTS)
def test_a_row_has_the_arguments_of_the_kit_and_of_its_effect(fault):
    names = {each.name for each in fault.own_parameters} | ({"nodes"} if fault.default_nodes else set())
    of_kit = inspect.signature(METHODS[fault.kit[0]]).parameters.keys() - {"self"}
    assert {"nodes" if name == "node" else name for name in of_kit} <= names
    effect = getattr(Effects, fault.name.replace("-", "_"), METHODS[fault.kit[0]])
    inspect.signature(effect).bind(None, **dict.fromkeys(names))


def test_the_table_has_each_kind_of_chaos_and_no_name_twice():
    names = [name for row in ROWS for name in (row.name, *row.aliases)]
    assert len(names) == len(set(names))
    assert {spelled_as(row.name, Kind) for row in ROWS} >= set(Kind)
    assert {row.drill for row in ROWS} <= {None, *SCENARIOS}
    for released in (FAULTS, Kind, SCENARIOS):
        assert [spelled_as(name, released) for name in released] == list(released)


@pytest.mark.parametrize("name", ["reply_lost", "reply-lost", "lost_reply", "lost-replies"])
def test_each_tool_takes_each_spelling(name):
    kinds = chosen_kinds([name], Shape(), Abilities(True, True, True), is_simulated=True, is_trivet=True)
    assert kinds == [Kind.LOST_REPLY]
    assert fault_command.get_command(None, name).name == "reply-lost"
    assert drill.make_context("drill", [name, "kill"]).params["scenarios"] == ("lost-replies", "kill-primary")


def test_a_tool_refuses_a_fault_that_it_cannot_cause():
    assert fault_command.get_command(None, "eviction") is None
    with pytest.raises(click.BadParameter, match="'eviction' is not one of"):
        drill.make_context("drill", ["eviction"])


def test_the_page_of_faults_is_current():
    assert faults_page.PAGE.read_text() == faults_page.faults_page(), "make docs writes it again"


def encoded(value):
    if isinstance(value, list):
        return b"*%d\r\n" % len(value) + b"".join(map(encoded, value))
    if isinstance(value, str):
        return b"$%d\r\n%b\r\n" % (len(value), value.encode())
    return b":%d\r\n" % value if isinstance(value, int) else value


def translated(request, reply):
    translator = Translator(Published("docker", {7000: 32768}), is_sentinel=request.startswith("sentinel"))
    for byte in encoded(request.split()):
        translator.from_client(bytes([byte]))
    return b"".join(translator.from_server(bytes([byte])) for byte in encoded(reply))


ID = "a" * 40
WITH_ADDRESSES = {
    "get moved": lambda host, port: f"-MOVED 7000 {host}:{port}\r\n".encode(),
    "get asked": lambda host, port: f"-ASK 1 {host}:{port}\r\n".encode(),
    "CLUSTER SLOTS": lambda host, port: [[0, 7000, [host, port, ID, ["ip", host]]], [7000, 7000, [host, 7001, ID]]],
    "cluster shards": lambda host, port: [["slots", [0, 7000], "nodes", [["port", port, "ip", host, "offset", 7000]]]],
    "cluster nodes": lambda host, port: f"{ID} {host}:{port}@17000,{host} master - 0 0 1 connected 7000\n",
    "sentinel get-master-addr-by-name a": lambda host, port: [host, str(port)],
    "sentinel replicas a": lambda host, port: [["name", f"{host}:{port}", "ip", host, "port", str(port), b"$-1\r\n"]],
    "sentinel event": lambda host, port: ["message", "+switch-master", f"a {host} 7001 {host} {port}"],
}


@pytest.mark.parametrize("sent", WITH_ADDRESSES)
def test_the_gateway_replaces_the_addresses_of_servers(sent):
    reply = WITH_ADDRESSES[sent]
    assert translated(sent, reply("127.0.0.1", 7000)) == encoded(reply("docker", 32768))


@pytest.mark.parametrize(
    ("sent", "reply"),
    [
        ("get a", "\r\n-MOVED 1 127.0.0.1:7000\r\n"),
        ("get a", WITH_ADDRESSES["cluster nodes"]("127.0.0.1", 7000)),
        # The reply to an earlier request of a pipeline.
        ("cluster slots", ["127.0.0.1", "7000"]),
        ("psync ? -1", b"+FULLRESYNC a 0\r\n$EOF:a\r\nREDIS"),
    ],
)
def test_the_gateway_leaves_data_alone(sent, reply):
    assert translated(sent, reply) == encoded(reply)
