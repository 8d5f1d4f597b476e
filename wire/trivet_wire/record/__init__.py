"""The record of a shard in synchronous replication: its primary, its members, and the voters on its changes.

    messages.py   the record, and what nodes and sentinels tell each other about it
    acceptor.py   a voter's part of the voting
    proposer.py   the part of a node that proposes a change

Each version of the record is decided once, by single-decree Paxos among the voters of the version before it. So every
change is a compare-and-set on the version, and a change of the voters is a change like any other. A decided version is
a fact: whoever knows it may pass it on. (Lamport, "Paxos Made Simple", sections 2 and 3.)
"""
