"""Shared users: a change that any node has acknowledged holds on all nodes (docs/specification/users.md).

The users of a deployment are one more record that voters decide, by the rules of trivet_wire/record/.

    lines.py     users as text, and changes of that text
    edits.py     what an operator has changed in files and options
    machine.py   which version holds, what to propose, and whom to tell. It has no I/O
    driver.py    carries the machine's messages, saves its file, and puts each version into effect
    orders.py    the commands that change users, whose replies wait for the vote
    local.py     the users in effect on this node, and the files in which users save them
"""
