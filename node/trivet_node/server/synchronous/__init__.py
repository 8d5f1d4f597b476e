"""Synchronous replication: a reply means that every possible successor has the write (docs/durability.md).

A shard has a configuration: a version, the primary, and the members of its in-sync set. Messages, files and INFO call
it the record. Nodes propose the next version, and the voters decide it: sentinels, or the nodes of a cluster. The
primary runs a command at once, and holds all output until each member has acknowledged it. Only a member is promoted,
so no failover loses that write. docs/specification/synchronous.md has the whole protocol, and docs/specification.md why
it keeps this promise.

    question                         rules, in machine/               carried out by
    what happens in which order?     machine.py, effects.py           driver.py
    who is a member, who leads?      in_sync_set.py                   driver.py
    which version is decided?        voting.py                        driver.py
    how does this node vote?         voter.py                         own_votes.py
    which nodes are the voters?      electorate.py                    bus.py
    has the primary failed?          suspicion.py                     watch.py
    has a start lost writes?         identity.py                      state_file.py
    whose data may a member copy?    machine.py, handshake.py         handshake.py
    when may output leave?           held_replies.py                  output_commit.py
    what have the members answered?  acknowledgements.py              questions.py

The last two run in every burst, and are compiled. Code outside machine/ reads the state there, but never assigns to it.
mode.py decides the mode of a node that names none, facts.py collects the input of a step, and timing.py says when one
is due. orders.py carries out the commands of operators, and role_waits.py lets them wait for a vote. shard_claim.py
gives a new primary the slots of its shard, and info.py has the fields of INFO.

Other layers have these parts:

    config/in_sync.py            the settings that the mode needs. The loader checks them, below server/
    shell/in_sync.py             reads and writes the state file and the votes. Only shell/ uses a Host
    shell/vote_link.py           a member's way to its primary while the sentinels are lost
    cluster/slot_ledger.py       which slots a shard has offered or claimed; its driver is in server/slot_migration/
    trivet_wire/record/          the messages and the voting, which sentinels also run
"""
