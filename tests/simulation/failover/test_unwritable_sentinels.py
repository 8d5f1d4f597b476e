"""Sentinels that cannot write their files cannot vote, and say so before a failover needs them."""

import errno

import pytest

from trivet_deploy.internal.selftest.system import GROUP, Deployment

pytestmark = pytest.mark.long


def quorum_at(system, sentinel):
    return str(system.call(sentinel, "SENTINEL", "CKQUORUM", GROUP))


@pytest.mark.parametrize("error", [errno.ENOSPC, errno.EROFS])
def test_ckquorum_counts_only_sentinels_that_can_save(simulate, error):
    system = simulate(Deployment())
    first, second, third = system.sentinels
    system.world.run(1000)
    third.storage.write_error = error
    assert "OK 2 usable" in quorum_at(system, third)
    second.storage.write_error = error
    assert system.world.run_until(lambda: "NOQUORUM 1 usable" in quorum_at(system, first), 8000, 500)
    assert quorum_at(system, first).endswith("Sentinels that cannot write their files: 2")
    assert b"sentinel_last_save_status:err" in system.call(second, "INFO")

    second.storage.write_error = third.storage.write_error = 0
    assert system.world.run_until(lambda: "OK 3 usable" in quorum_at(system, first), 8000, 500)
    assert b"sentinel_last_save_status:ok" in system.call(second, "INFO")
    assert sorted(second.storage.files()) == ["sentinel.conf", "sentinel.conf.watermarks"]
