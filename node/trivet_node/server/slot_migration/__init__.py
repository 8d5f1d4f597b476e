"""Atomic slot migration in the running server. docs/specification/slot-moves.md describes it.

    exports.py       the source: records writes, holds commands, hands the slots over
    imports.py       the target and its replicas: stage the keys, then add them to the data
    fencing.py       slots that move key by key: makes a failed MIGRATE harmless
    claims.py        claims that no reply or command has settled
    slot_ledger.py   saves the ledger of synchronous replication
    invariants.py    what must hold between commands

Functions that change the owner of slots return True. Their caller must then call cluster.commit().
"""
