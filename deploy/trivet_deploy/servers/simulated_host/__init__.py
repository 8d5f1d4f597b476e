"""The simulated host: machines with virtual time, a network and disks. Equal seeds give equal runs.

    scheduler.py   virtual time, and calls that block
    tasks.py       the tasks of one process
    network.py     machines' addresses, and what happens to bytes between them
    sockets.py     the ends of connections, and their poller
    disk.py        files, and what a power failure leaves of them
    clock.py       the clocks of a machine
    jobs.py        background jobs
    errors.py      the OSError of a call that fails
    process.py     the Host of one process, from its start to its end
    machine.py     what outlives a process, and the faults of a machine
    servers.py     nodes and sentinels on such machines. The modules above know nothing of them
    clients.py     a machine for clients and operators

The host never runs under trio, whose order of tasks is random.
"""
