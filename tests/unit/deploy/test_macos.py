"""What differs on macOS, imitated on this system."""

import os
import socket

import psutil
import pytest

from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.launcher import ports
from trivet_deploy.servers.supervisor import processes


class _Kernel:
    """The private part of psutil 7.2 for macOS. It adds to a start time how far the clock has been set."""

    clock_set_by_s = 0.0

    def create_time(self, monotonic: bool = False) -> float:
        return 1_700_000_000.25 + (0 if monotonic else self.clock_set_by_s)


class _OlderKernel:
    def create_time(self) -> float:
        return 1_700_000_000.25


@pytest.mark.parametrize("kernel", [_Kernel(), _OlderKernel()], ids=["psutil 7.2", "psutil 6"])
def test_a_process_stays_the_same_when_the_clock_is_set(monkeypatch, kernel) -> None:
    process = psutil.Process()
    monkeypatch.setattr(process._proc.__class__, "create_time", lambda _, **given: kernel.create_time(**given))
    monkeypatch.setattr(psutil.Process, "_get_ident", lambda self: (self.pid, None), raising=False)
    monkeypatch.setattr(psutil, "LINUX", False)
    monkeypatch.setattr(psutil, "MACOS", True)
    identity = processes.identify(os.getpid())
    kernel.clock_set_by_s = 3600.0
    assert identity.is_running()
    assert identity.start_ticks == round(1_700_000_000.25 * os.sysconf("SC_CLK_TCK"))


def test_a_port_is_in_use_if_a_program_answers_there_although_it_can_be_bound(monkeypatch) -> None:
    """macOS lets a server bind 127.0.0.1 while another one listens on all addresses."""
    monkeypatch.setattr(ports, "can_listen", lambda _: True)
    with socket.create_server((LOOPBACK, 0)) as other:
        assert ports.is_in_use(other.getsockname()[1])
