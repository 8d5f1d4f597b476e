"""Servers that stand in for the user's Redis have its settings. Those that a drill judges have Trivet's defaults."""

import click
import pytest
from click.testing import CliRunner

from trivet_deploy import LocalServer
from trivet_deploy.cli import drill as command


@pytest.mark.long
def test_the_test_kit_names_the_settings_of_redis():
    with LocalServer(server="embedded") as server:
        (node,) = server.servers
        assert node.call("CONFIG", "GET", "appendfsync") == [b"appendfsync", b"everysec"]
        assert b"replication_mode_named:1" in node.call("INFO", "replication")


@pytest.mark.parametrize(
    ("options", "is_sync", "appendfsync"),
    [
        ("", True, "always"),
        ("--target docker", True, "always"),
        ("--sentinels 0", True, "always"),
        ("--sentinels 2", False, "always"),
        ("--set replica-read-only=no", False, "always"),
        ("--no-sync", False, "everysec"),
        ("--target redis", False, "everysec"),
        ("--run true", False, "everysec"),
        ("--run true --sync", True, "everysec"),
    ],
)
def test_only_a_drill_without_an_application_has_the_durable_defaults(options, is_sync, appendfsync, monkeypatch):
    planned = []

    def note(drills, kind, *_, **__):
        planned.append((drills[0].options.use_sync, kind.layout.sync, kind.appendfsync))
        raise click.Abort

    monkeypatch.setattr(command, "_run_and_report", note)
    output = CliRunner().invoke(command.drill, f"kill-primary {options}").output
    assert planned == [(is_sync, is_sync, appendfsync)]
    assert ("can lose acknowledged writes" in output) == options.startswith(("--sentinels 2", "--set"))
