"""`chaos()`: faults that are drawn from a seed, and aimed at the commands of the application.

director        the `with` block: it watches the commands, numbers them, and begins each fault at its moment
draw            the kinds of faults, and which one a seed has for each command
action          what the faults of servers, connections, workers and data do, and how they end
record          writes the commands into the story, in the order in which the nodes ran them
stage           what all parts of a block share
story           what has happened in a run
telling         the story as a short text; `words` has the texts of commands and replies
"""
