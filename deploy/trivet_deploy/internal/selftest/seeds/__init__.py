"""Runs that a seed decides: a system, a load, and faults. `trivet simulate` runs many of them.

    plan.py          from a seed to a shape and a list of faults
    faults.py        what each kind of fault does
    voters.py        voters that stop, or lose their votes
    actions.py       what operators do meanwhile
    day.py           the slower faults of an operator's ordinary day
    much_data.py     loads, snapshots, transfers and fsyncs that outlast the timeouts
    heavy_work.py    long commands and loads, for which no node may be suspected
    healthy_roles.py no healthy primary is replaced, and no healthy member removed
    idle_shard.py    a replica that was absent, but lacks no write, must take over
    stored_files.py  older and damaged files
    wrong_starts.py  starts that would hide writes, and must be refused
    strike.py        what one fault works with, and how far it may go
    run.py           carries out a plan, checks the system, and finds the fewest faults that still cause a failure

Random faults that heal soon rarely fall into a protocol. So a plan aims faults at the named steps of one protocol, and
some faults never end: what is left of the system must serve without an operator.
"""
