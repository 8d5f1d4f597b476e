"""For tests that cause a problem, do what `trivet cluster check` advises, and see the problem end."""

import json
import time
from contextlib import contextmanager

from tests.support.commands import run_trivet
from tests.support.processes import HOST, wait_until


def address(node):
    return f"{HOST}:{node.port}"


def advice_of(node, rule, options=()):
    done = run_trivet("cluster", "check", address(node), "--json", *options)
    assert done.returncode < 3, done.stderr
    return next((each["advice"] for each in json.loads(done.stdout)["findings"] if each["rule"] == rule), None)


@contextmanager
def advised(node, rule, *phrases, options=()):
    """Wait for an advice that has `phrases`, and provide their words. The block must end the problem."""

    def ask():
        # A check costs CPU time, but can take almost no virtual time.
        time.sleep(0.5)
        return advice_of(node, rule, options)

    advice = wait_until(ask, 60, f"the check finds {rule}")
    assert [each for each in phrases if each not in advice] == []
    yield " ".join(phrases).split()
    wait_until(lambda: ask() is None, 60, f"{rule} ends")
