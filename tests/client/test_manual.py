"""The examples of the client's pages run as they are written, in their order."""

import subprocess
import sys

import pytest

from tests.support.clusters import KINDS
from tests.support.manual import examples
from trivet_deploy import LocalCluster

pytestmark = pytest.mark.long


def run(blocks, port):
    program = "\n".join(blocks).replace(":7000", f":{port}")
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=120, check=False)
    assert (result.returncode, result.stderr) == (0, "")


@pytest.mark.parametrize("own_cluster", KINDS, indirect=True)
def test_the_client(own_cluster):
    run(examples("docs/client.md", "python"), own_cluster.ports[0])


def test_the_recipes(own_cluster):
    run(examples("docs/recipes.md", "python"), own_cluster.ports[0])


@pytest.mark.release
@pytest.mark.parametrize("own_cluster", ["trivet"], indirect=True)
def test_the_recipes_need_only_the_permissions_of_the_guide(own_cluster):
    connect, *blocks, permissions = examples("docs/recipes.md", "python")
    # The examples have two keys of their own.
    permissions = permissions.replace("~fence:*", "~fence:* ~stock:tea ~sent")
    login = connect.replace("//", "//recipes:secret@")
    denied = 'assert client.health(30)\nassert not any(admin.execute_on_nodes("ACL", "LOG").values())'
    run([connect, permissions, "admin = client", login, *blocks, denied], own_cluster.ports[0])


def test_json_and_search():
    with LocalCluster(replicas=0, down_after_ms=10_000) as cluster:
        blocks = examples("docs/search.md", "python", "Store documents", "Search them", "Combine words and vectors")
        run(blocks, cluster.nodes[0].port)
