"""The handlers of all commands, in a folder for each family.

A handler is a function `(server, client, arguments)`. Its docstring is the command's syntax. A row in COMMANDS, at the
end of the file, gives the command's arity and flags. `table.py` collects the rows, and `docs.json` describes the
commands for people and has their samples for tests and benchmarks.

For each data type, `lookup.py` or the file with the family's name finds the values: `read_...()` for commands that only
read, `find_...()` for commands that write.
"""
