"""When the handlers of signals run, and when a signal cancels a function instead."""

import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio
import trio.testing

from trivet_deploy.signals import Interrupted, interrupt_delayed, run_until_signal

pytestmark = pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])


@pytest.fixture
def events(number):
    """A list to which the usual handler of the signal appends."""
    noted = []

    def handle(*_):
        noted.append("handled")

    former = signal.signal(number, handle)
    yield noted
    assert signal.signal(number, former) is handle


def test_without_a_signal_the_result_is_returned(events):
    async def answer():
        await trio.lowlevel.checkpoint()
        return 7

    assert (run_until_signal(answer), events) == (7, [])
    with ThreadPoolExecutor() as threads:
        assert threads.submit(run_until_signal, answer).result() == 7


def test_the_first_signal_cancels_and_the_second_waits_for_the_clean_up(events, number):
    async def signal_twice():
        signal.raise_signal(number)
        try:
            await trio.sleep_forever()
        finally:
            signal.raise_signal(number)

    async def work():
        # Trio cancels its system tasks after the main task has ended.
        trio.lowlevel.spawn_system_task(signal_twice)
        await trio.sleep_forever()

    with interrupt_delayed():
        with pytest.raises(Interrupted):
            run_until_signal(work)
        events.append("cleaned up")
    assert events == ["cleaned up", "handled"]


def test_without_a_signal_an_error_is_raised(events):
    async def work():
        raise OSError

    with pytest.RaisesGroup(OSError):
        run_until_signal(work)


@pytest.mark.parametrize("fails", [False, True])
def test_a_signal_counts_even_if_the_function_ends_by_itself(events, number, fails, capsys):
    async def work():
        signal.raise_signal(number)
        with trio.CancelScope(shield=True):
            await trio.testing.wait_all_tasks_blocked()
        if fails:
            raise OSError("the child has ended")

    with pytest.raises(Interrupted):
        run_until_signal(work)
    assert events == []
    assert ("OSError: the child has ended" in capsys.readouterr().err) == fails


def test_a_function_does_not_begin_after_a_delayed_signal(events, number):
    async def work():
        events.append("begun")

    with interrupt_delayed():
        signal.raise_signal(number)
        with pytest.raises(Interrupted):
            run_until_signal(work)
    assert events == ["handled"]
