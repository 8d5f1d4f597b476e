"""What replaces the functions of Python and of trio while a simulation runs.

A stand-in asks `joined()` whether its caller follows the simulation. If not, it does what the real function does. So a
reference to it that outlives the simulation does no harm.

installation    puts all of them in place, and takes them away
clocks          time.monotonic(), time.sleep(), the time of day
alarms          signal.alarm(), setitimer(), and the signal handlers of workers
randomness      `random`, os.urandom() and what draws from it, and `uuid`
sockets         leads connections into the world, and waits for sockets
polling         `select`, `selectors`, and so the event loop of asyncio
on_trio         the event loop of trio, and its order of tasks
threads         lets new threads take turns, and notices child processes
locks           locks, and so events, conditions and queues
descriptors     tells simulated connections from real ones
patches         replaces attributes, and the references that modules hold
holders         replaces the clocks and locks that objects hold
likeness        makes stand-ins look like their originals
"""
