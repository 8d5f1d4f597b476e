"""`trivet bench --libraries`: the CPU time that a server needs for one job or request of a real library.

Libraries keep global state, so each one runs in a process of its own for each server. These processes last for all
rounds. A load sets its library up and yields a function that does a number of jobs or requests. That function raises
BenchError unless the library has really done them.

    loads      the list of loads                queues      BullMQ, Celery, rq and dramatiq, each with a worker
    web        limits, Django and our recipes   handshakes  a connection for one GET
    process    the process of a load            run         the rounds, the ratios and the table
"""
