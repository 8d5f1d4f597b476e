"""The running server: the state that command handlers work on, and what the server does with it.

    state.py        the state
    drivers.py      the interfaces that shell/ implements
    cron.py         everything that happens as time passes
    checks.py       derives which checks commands must pass
    propagation.py  passes writes on to the append-only file and the replicas
    output.py       decides when output may leave
    config.py       applies changed settings
    cluster.py      connects the cluster machine to data, roles and subscribers
    shutdown*.py    ends the node
    modules.py      names JSON and search as modules
    debug.py        the switches of DEBUG
    connections/    users, admission of commands, pauses and messages
    execution/      runs an admitted command, and what follows from it
    scripting/      scripts and functions
    search/         search indexes and their queries
    memory/         evicts keys and clients
    persistence/    snapshots and the append-only file
    replication/    replication
    synchronous/    synchronous replication
    failover/       all ways to a new primary
    slot_migration/  atomic slot moves
    monitoring/     MONITOR, the slow log, latencies, and the cost by slot and key
    info/           INFO

docs/architecture.md describes the layers.
"""
