"""An agent's memory in JSON documents with an index, on embedded servers."""

import random

import pytest

from tests.support.agent_memory import MEMORIES, USERS, check_answers, converse
from trivet_deploy import LocalCluster, LocalServer, embedded

pytestmark = pytest.mark.long


@pytest.mark.parametrize("client", MEMORIES)
def test_a_store_keeps_notes_and_index_in_its_files(tmp_path, client):
    notes = {}
    with embedded(tmp_path) as store:
        memory = MEMORIES[client](store)
        with memory.client:
            memory.create()
            converse(memory, notes, 15, random.Random(1))
    with embedded(tmp_path) as store:
        memory = MEMORIES[client](store)
        with memory.client:
            for user in USERS:
                check_answers(memory, notes, user)


@pytest.mark.parametrize("client", MEMORIES)
@pytest.mark.parametrize("kind", [LocalServer, LocalCluster])
def test_a_restart_keeps_the_memory_and_cleaning_removes_it(kind, client):
    with kind(server="embedded") as servers:
        memory, notes = MEMORIES[client](servers), {}
        with memory.client:
            memory.create()
            converse(memory, notes, 10, random.Random(2))
            servers.restart(servers.nodes[0])
            servers.wait_healthy()
            converse(memory, notes, 5, random.Random(3))
        assert servers.clean()
        with MEMORIES["trivet_client"](servers).client as cleaned:
            assert cleaned.ft_list() == []
