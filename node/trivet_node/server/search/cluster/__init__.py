"""Search in a cluster. The node that a client asks coordinates: it sends questions to the primaries over the bus.

Each primary keeps all definitions, and indexes its own keys. docs/specification/search.md has the rules, F1 to F9.

    usage.py       whether a command or the bus needs the other modules
    messages.py    questions and answers <-> bytes
    plans.py       what a coordinator asks, and in which order: for a query, a change, and catalogs that differ
    jobs.py        runs the plans: sends their questions, collects the answers, and enforces the time limits
    answers.py     what a primary does with a question
    commands.py    the commands of clients, which wait for a job
    driver.py      the work between two events of the bus
    state.py       the jobs and the waiting clients of a coordinator, and the queue of questions

cluster/search_transport.py carries the messages. Nothing here does I/O or reads a clock.
"""
