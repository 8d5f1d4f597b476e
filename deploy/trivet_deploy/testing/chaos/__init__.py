"""`chaos()`: faults that are drawn from a seed, and aimed at the commands of the application.

block           the `with` block
director        watches the commands, numbers them, and begins each fault at its moment
draw            the kinds of faults, and which one a seed has for each command
on_servers      what the faults of servers and connections do, and how they end
on_workers      the same for crashes, pauses and clocks of workers
on_data         the same for keys that are evicted or expire
action          what these three have in common
record          writes the commands into the story, in the order in which the nodes ran them
expiries        adds the keys that have expired in between
polls           recognizes a client that polls in vain, which gets no further faults
stage           what all parts of a block share
story           what has happened in a run
telling         the story as a short text; `words` has the texts of commands and replies
"""
