"""Receipts: the reply to a write is stored with the write, so that a client that has lost it can ask for it.

docs/specification/receipts.md has the protocol, and the rules that begin with X.

    numbering.py    one connection: counts its requests, and keeps their replies until a write stores them
    records.py      the bytes in which receipts reach replicas and files
    references.py   a record names the key of a large value, instead of repeating the value
    refusals.py     one connection: the keys on which a write would overtake a refused request
    sessions.py     all sessions of a node, with their limits. Only records change them, on every node alike

server/execution/receipts.py joins these to the running server, and numbered.py beside it has the path of a request.
commands/connections/receipts.py has the commands.
"""
