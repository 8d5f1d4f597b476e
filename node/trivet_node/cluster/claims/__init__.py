"""Claims on slots: which node owns a slot, and which primary a replica follows.

The rule is Redis': of two claims on a slot, the greater config epoch wins, and a shard that loses all its slots follows
the winner. ownership.py applies it. That rule alone loses data or leaves a shard stuck if a message is late, or if its
author has failed. These are all special cases:

        situation                                            answer                       file and function
    1   Two primaries have the same epoch.                   one takes a new epoch        collisions: resolve
    2   A replaced primary reports its new role before the   its slots pass on at once    successors: anticipated
        claim of its successor arrives.
    3   The same, but the receiver cannot anticipate it.     the claim is sent first      successors: pass_claim_on
    4   A replica's message arrives after its later claim.   the old role is ignored      successors: precedes_claim
    5   A replaced primary has slots left: in its ledger,    it follows its successor     successors: must_yield
        or by a claim that its successor has missed.         it runs no writes            successors: awaits_successor
    6   A replica's primary was replaced, but has lost no    it follows the new primary   successors: new_primary
        slots in the replica's view.
    7   Only third nodes know a silent primary's claim.      they send UPDATE             dead_claims: unknown_to
    8   Such a claim has no new epoch.                       the move's party accepts it  dead_claims: expected_slots
    9   Third nodes prefer a claim that is certainly wrong.  the owner takes a new epoch  dead_claims: contest
    10  A replaced and silent primary has slots left.        they count as unclaimed      dead_claims: disown_replaced
    11  A target has failed before it replicated its claim.  its successor takes them     abandoned_slots: abandoned
    12  A source takes back a slot whose move had ended.     the target keeps the keys    reopened_imports: spare
    13  A source's successor has missed an atomic move.      the target takes a new epoch missed_moves: defend

With synchronous replication, the shard's ledger outranks epochs (cluster/slot_ledger.py). The conditions for taking an
epoch are in cluster/epochs.py.
"""
