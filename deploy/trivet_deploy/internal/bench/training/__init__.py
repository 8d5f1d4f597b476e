"""The training of a tuned build. setup.py runs this package on an instrumented build.

The compiler arranges each function for the branches that the training takes. So the training does some of all work, on
real processes that talk over loopback, with fixed numbers of seeded requests. It needs no other server or tool. Only
timers and the sizes of reads differ between two runs.

A process writes its profile when it exits normally. So each lesson shuts its servers down, and fails if one does not
end with status 0. An error reply fails it, too: the profile would show the path of that error.

    lessons    what runs, and on which servers
    samples    sends the sample of every command
"""
