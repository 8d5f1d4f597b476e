"""The commands, settings and INFO fields of servers, and the routes and metrics of `trivet metrics`."""

import contextlib
import http.client
import re
import subprocess

import pytest

from tests.releases.servers import TIMEOUT_S, running, server_of
from tests.releases.versions import CHECKOUT
from tests.support.processes import HOST, free_port, wait_until
from tests.support.servers import info
from trivet_wire.reply_parsing import as_dict
from trivet_wire.reply_reader import ErrorReply

pytestmark = pytest.mark.release


def command_forms(server):
    """Return the names of commands and subcommands, each with the numbers of words up to 20 that it takes."""
    rows = [row for command in server.call("COMMAND") for row in (command, *command[9])]
    return {(name, count) for name, arity, *_ in rows for count in ([arity] if arity > 0 else range(-arity, 21))}


@pytest.mark.parametrize(("kind", "config"), [("node", ["CONFIG"]), ("sentinel", ["SENTINEL", "CONFIG"])])
def test_commands_settings_and_info_fields(release, tmp_path, kind, config):
    with running(server_of(release, kind, tmp_path), server_of(CHECKOUT, kind, tmp_path)) as (old, new):
        assert (b"ping", 1) in command_forms(old)
        # COMMAND of a sentinel omits what redis-sentinel does not list.
        for name, count in command_forms(old) - command_forms(new) - {(b"sentinel|config", 3)}:
            request = [*name.split(b"|"), *[b""] * count][:count]
            assert not re.search("unknown|wrong number", str(new.call(*request)), re.I), name
        assert info(old, "default").keys() - info(new, "default").keys() == set()
        # The reason for the exception above: old sentinels list SENTINEL CONFIG with three words, but refuse it too.
        assert all(isinstance(old.call(*config, word), ErrorReply) for word in ("GET", "SET"))
        settings = as_dict(old.call(*config, "GET", "*"))
        assert settings.keys() - as_dict(new.call(*config, "GET", "*")).keys() == set()
        for name, value in settings.items():
            if name != b"port" and old.call(*config, "SET", name, value) == b"OK":
                assert new.call(*config, "SET", name, value) == b"OK", name


def get(port, route):
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", route)
        response = connection.getresponse()
        assert response.status == 200, route
        return response.headers.get_content_type(), response.read().decode()


def served_by(version, node, routes):
    """Return the routes with their content types, and the metrics with their types."""
    port = free_port()
    command = [*version.trivet, "metrics", f"{HOST}:{node.port}", "--listen", f"{HOST}:{port}", "--hotkeys"]
    with subprocess.Popen(command) as exporter:
        try:
            _, metrics = wait_until(lambda: get(port, "/metrics"), TIMEOUT_S, "the exporter listens")
            return {(route, get(port, route)[0]) for route in routes} | set(re.findall(r"# TYPE (\S+) (\S+)", metrics))
        finally:
            exporter.kill()


def test_routes_and_metrics(release, tmp_path):
    (web,) = release.root.glob("deploy/trivet_deploy/**/monitoring/web.py")
    routes = re.findall(r'case b"(/\S*)"', web.read_text())
    assert "/hotkeys" in routes
    with running(server_of(release, "node", tmp_path)) as (node,):
        assert served_by(release, node, routes) - served_by(CHECKOUT, node, routes) == set()
