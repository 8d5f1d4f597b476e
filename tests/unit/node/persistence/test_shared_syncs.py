"""tests/simulation/sync/test_unconfirmed_writes.py has the scenarios with clients."""

from trivet_node.persistence.shared_syncs import SharedSyncs


def test_a_write_that_could_not_wait_ends_the_delay():
    """Otherwise its part of the stream would wait behind the next writes, while its reply leaves."""
    sharing = SharedSyncs()
    for write in (1, 2):
        for _ in range(2):
            sharing.add_writer(write - 1, 10 * write - 9)
        sharing.written()
        sharing.sync_ended(write, 9, 10 * write)
    sharing.add_writer(2, 21)
    assert sharing.must_wait(21)
    sharing.written()
    assert not sharing.must_wait(21)
