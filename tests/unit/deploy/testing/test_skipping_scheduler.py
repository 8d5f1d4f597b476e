"""The scheduler of applications passes an empty step without a greenlet. That must change nothing else."""

import pytest

from trivet_deploy.servers.simulated_host import scheduler as plain
from trivet_deploy.testing.in_process.simulated.quiet import SkippingScheduler


def test_only_a_step_with_a_call_needs_a_greenlet(monkeypatch):
    scheduler, moments = SkippingScheduler(), []
    scheduler.call_later(100, lambda: moments.append(scheduler.now_us))
    with monkeypatch.context() as patch:
        patch.delattr(plain, "greenlet")
        scheduler.run(99)
    assert (scheduler.now_us, moments) == (99, [])
    scheduler.run(1)
    assert moments == [100]


@pytest.mark.parametrize("kind", [plain.Scheduler, SkippingScheduler])
def test_an_earlier_stop_ends_no_later_step(kind):
    scheduler, moments = kind(), []
    scheduler.call_later(100, lambda: moments.append(scheduler.now_us))
    scheduler.stop()
    scheduler.run(99)
    scheduler.run(1)
    assert moments == [100]


def test_an_empty_step_raises_an_earlier_failure():
    scheduler = SkippingScheduler()
    scheduler.call_later(100, list)
    scheduler.fail(KeyError())
    with pytest.raises(KeyError):
        scheduler.run(1)
    assert scheduler.now_us == 0
