"""`trivet backup` and `trivet restore`.

saving.py        takes a snapshot of each primary while no slot changes its owner
restoring.py     verifies files, and writes their keys to the present owners
definitions.py   restores functions and search indexes
users.py         saves the users, and creates those that a target lacks
preview.py       what a restore would change
capacity.py      whether the files fit into the limits of the target
rights.py        whether the user may send the requests of a restore
snapshots.py     receives one snapshot, as a replica does
loading.py       sends keys to one primary
large_keys.py    writes a large key under a temporary name, and renames it
pieces.py        the commands that build a large value
outcomes.py      which keys --missing has written, and which the target has kept
layout.py        which primary owns which slots; retries while that changes
manifest.py      the file that describes a backup
contents.py      reads an RDB file, some keys at a time
reporting.py     progress, notices and errors
"""
