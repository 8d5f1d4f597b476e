"""The fixture for tests that run nodes and sentinels on simulated machines."""

import contextlib
import sys

import pytest

from trivet_deploy.internal.selftest.system import System


@pytest.fixture
def simulate():
    """`simulate(shape, seed=0)` returns a formed system. The report of a failed test has the end of its timeline."""
    systems = []
    with contextlib.ExitStack() as stack:

        def start(shape, seed=0, *, is_formed=True):
            systems.append(stack.enter_context(System(seed, shape)))
            if is_formed:
                systems[-1].form()
            return systems[-1]

        yield start
        for system in systems[-1:]:
            sys.stdout.writelines(f"{line}\n" for line in system.world.timeline[-200:])
