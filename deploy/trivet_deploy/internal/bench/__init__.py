"""Compares a compiled node with its peers, such as redis-server, on the same machine and at the same time.

The speed of a machine can change by tens of percent within minutes. So all servers run all the time. Each round
measures each case on each of them, one right after the other, and each round changes their order. The result of a case
is the ratio to the fastest peer: the median of all rounds, with the smallest and the largest.

    cases         the list of measurements           datasets      the data that they need
    servers       runs the servers                   subscribers   the clients that receive messages of PUBLISH
    measure       one measurement                    tables        the output of `trivet bench`
    summary       computes the ratios                memory        compares the memory instead of the speed
    clients       compares client libraries          overwrites    the memory after heavy writes
    replication   compares the two modes             features      each feature through each interface
    growth        every command at two sizes         delays        how long large work delays other clients
    large         clusters of many nodes             receipts      the speed and memory of sessions
    proxy         `trivet proxy` beside HAProxy      documents     JSON and search
    hit_rates     compares eviction                  errors        the error of a measurement
    libraries     the work of real libraries         sandbox       the functions of scripts
    all_data      saves, loads, backups, restores and comparisons
    proxy_crowd   a failover of a proxy with TLS and many blocked clients
    outages       client libraries while a primary is dead, paused or restarted
    failovers     the longest gap between writes when a host vanishes, or a server crashes or stops, also of etcd
    training      the work from which a tuned build gets its profile
"""
