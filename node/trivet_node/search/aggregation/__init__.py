"""FT.AGGREGATE: a query finds documents, each becomes a row, and the rows pass through a pipeline of steps.

values.py       the values in a row: how they convert, compare and sort
parser.py       the text of an expression -> a tree
expressions.py  the nodes of that tree, which evaluate themselves on a row
functions.py    the functions of expressions; dates.py has the formats of timefmt() and parsetime()

The rules are those of RediSearch in Redis 8. Expressions also serve the FILTER of FT.CREATE, so they import nothing of
the extra "search".
"""
