"""Trivet's tests of itself on the simulated host. `trivet simulate` and the scenarios in tests/simulation/ run them.

seeds/         runs that a seed decides
load/          the clients, and the checks of what they see
rules.py       what must hold at every moment
excuses.py     what a check may overlook
moves.py       which slots have moved, and when
operator.py    what an operator does, by the real procedures that tools.py runs
system.py      nodes, sentinels and an operator as one system
"""
