"""The load and the checks of a seed, for a written scenario."""

from trivet_deploy.internal.selftest.load import Load
from trivet_deploy.internal.selftest.rules import watch_rules


def loaded(system, duration_ms=1000):
    """Return a load that has appended to a log in each shard for some time, and goes on."""
    watch_rules(system)
    load = Load(system, ["log"])
    load.start()
    system.world.run(duration_ms)
    return load


def check(load, *gone):
    """End all faults but those of the machines that are `gone`. Return the reasons of the lost writes."""
    load.system.heal(without=frozenset(gone))
    load.system.wait_until_whole(without=frozenset(gone))
    load.check(frozenset(gone))
    return set(load.system.excuses.counts())
