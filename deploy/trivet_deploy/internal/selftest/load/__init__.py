"""The clients of a simulated system, and the checks of what they see.

load = Load(system)
load.start()
...                   # faults, and their end
load.stop()
load.check()
"""

from trivet_deploy.internal.selftest.load.driver import Load

__all__ = ["Load"]
