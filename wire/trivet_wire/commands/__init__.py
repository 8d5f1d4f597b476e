"""The commands that both nodes and sentinels have. Pure: no I/O, no clock.

interfaces.py   what these commands need of a server and of a client
arguments.py    reads options and integers
connection.py   AUTH and HELLO
client.py       CLIENT
client_list.py  the clients that CLIENT LIST and CLIENT KILL select
acl.py          ACL
command.py      COMMAND

A function with the parameters (server, client, arguments) is a whole handler, which both tables of commands use. Where
the effect differs, a function parses the request or writes the reply, and each server has a short handler around it.
All raise CommandError before they append a reply.
"""
