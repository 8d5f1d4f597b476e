"""FT.AGGREGATE: a query finds documents, each becomes a row, and the rows pass through a pipeline of steps.

values.py       the values in a row: how they convert, compare and sort; selection.py has that of DIALECT 3
cells.py        rows stored by column, as they are loaded and grouped
parser.py       the text of an expression -> a tree
expressions.py  the nodes of that tree, which evaluate themselves on a row
functions.py    the functions of expressions; dates.py has the formats of timefmt() and parsetime()
reducers.py     what REDUCE makes of a group's rows
steps.py        APPLY, FILTER, GROUPBY, SORTBY and LIMIT, and the budget of time and memory that they share
syntax.py       the command's arguments -> steps
columns.py      which names a step may use, and which of them come from the document
loading.py      reads those from the index, a hash or a JSON document
request.py      runs a plan in two halves: a part on each shard, and the rest where the parts meet
current_rows.py the rows of a part that takes turns, while their documents change
replies.py      rows as RESP2 and RESP3
cursors.py      keys or rows that wait for FT.CURSOR READ

The rules are those of RediSearch in Redis 8. Expressions also serve the FILTER of FT.CREATE, so they import nothing of
the extra "search".
"""
