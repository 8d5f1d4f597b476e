"""An operator puts a copy of a primary's folder back, to undo a mistake that its replica has, too."""

import json
import shutil

import pytest

from tests.support.commands import run_trivet
from tests.support.processes import HOST, start_trivet_node, wait_until
from tests.support.servers import caught_up, info, replicate

pytestmark = pytest.mark.long

OPTIONS = ("--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0")


def waits(node):
    findings = json.loads(run_trivet("cluster", "check", f"{HOST}:{node.port}", "--json").stdout)["findings"]
    return [each for each in findings if each["rule"] == "waits-for-data"]


def test_the_check_names_the_remedy_if_the_copy_is_older_than_the_first_replica(tmp_path):
    with start_trivet_node(tmp_path, *OPTIONS) as primary, start_trivet_node(tmp_path, *OPTIONS) as replica:
        folder, copy = primary.directory / "appendonlydir", tmp_path / "copy"
        assert primary.call("SET", "key", "good") == b"OK"
        shutil.copytree(folder, copy)
        replicate(replica, primary.port)
        assert primary.call("SET", "key", "bad") == b"OK"
        wait_until(lambda: caught_up(primary, replica), 20, "the replica has the mistake")
        primary.stop()
        shutil.rmtree(folder)
        shutil.copytree(copy, folder)
        primary.start()
        wait_until(lambda: "waits_for" in info(replica), 20, "the replica keeps its data")

        (finding,) = wait_until(lambda: waits(primary), 20, "the check of the primary finds the replica")
        command = f"REPLICAOF {HOST} {primary.port}"
        assert f"send `{command}` to {HOST}:{replica.port}" in finding["problem"]
        assert "If those of the primary are right" in finding["advice"]
        replica.call(*command.split())
        wait_until(lambda: replica.call("GET", "key") == b"good", 20, "the replica follows")
        assert "waiting_replica" not in info(primary)
