"""Slow servers count as healed, and silent ones do not."""

from contextlib import asynccontextmanager, nullcontext
from types import SimpleNamespace

import pytest
import trio

from trivet_client import ClusterUnavailable, ConnectionLost
from trivet_client.topology import Shard, Topology
from trivet_deploy.drills.drill import _read
from trivet_deploy.drills.final_state import read_final_state
from trivet_deploy.drills.recording import Recording
from trivet_deploy.errors import LocalServerError
from trivet_wire.addresses import Address
from trivet_wire.slots import key_slot


class SlowClient:
    def __init__(self, delay_s):
        self._delay_s = delay_s

    def pipeline(self):
        self._replies = []
        return nullcontext(self)

    def set(self, *_arguments, **_options):
        self._replies.append(True)

    async def execute(self, **_options):
        await trio.sleep(self._delay_s)
        return self._replies


@pytest.mark.parametrize(("delay_s", "unserved"), [(15, 0), (25, 16384)])
async def test_the_timeout_begins_again_with_each_success(autojump_clock, delay_s, unserved):
    recording = Recording("kill-primary", "processes", 1, [(0, 16383)])
    await read_final_state(SlowClient(delay_s), recording, timeout_s=20)
    assert len(recording.unserved_slots) == unserved


@pytest.mark.parametrize(("busy_s", "outcome"), [(15, nullcontext()), (600, pytest.raises(LocalServerError))])
@pytest.mark.parametrize("error", [ClusterUnavailable, ConnectionLost])
async def test_busy_servers_get_time_to_accept_the_last_client(autojump_clock, busy_s, outcome, error):
    @asynccontextmanager
    async def connect(_options):
        if trio.current_time() < busy_s:
            await trio.sleep(10)
            raise error("no reply in time")
        yield client

    client, recording = SlowClient(0), Recording("kill-primary", "no-cluster", 1, [(0, 16383)])
    client.topology = Topology((Shard(Address("node", 1)),) * 16384)
    with outcome:
        await _read(SimpleNamespace(is_cluster=False, client=connect), recording)
        assert (client._replies, recording.unserved_slots) == ([True], [])


async def test_one_write_for_each_range_finds_slots_without_an_owner():
    class ClientWithGap(SlowClient):
        shard = Shard(Address("node", 1))
        topology = Topology((shard,) * 100 + (None,) * 2 + (shard,) * 16282)

        def set(self, key, *_arguments, **_options):
            self._replies.append(self.topology.owners[key_slot(key.encode())] is not None)

    client, recording = ClientWithGap(0), Recording("kill-primary", "processes", 1, [(0, 16383)])
    await read_final_state(client, recording, timeout_s=600, tries_each_slot=False)
    assert (client._replies, recording.unserved_slots) == ([True, False, True], [100, 101])
