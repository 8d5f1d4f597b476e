"""`trivet bench --growth`: finds commands whose cost grows faster than documented, or is far above that of a peer.

Each program runs twice: one server holds a scene at its usual size, the other at ten times that size. A case runs on
all of them in turn. Its cost is the CPU time of the server's process for one operation in a pipeline.

    case       what a case is, and its placeholders    scenes    the data and the clients that cases run on
    samples    the cases, from the commands' docs.json
    stage      servers that hold a scene, and the cost of a case on them
    verdict    which costs are listed                  run       all scenes with their cases
    silence    how long sentinels wait for a case      peaks     the peak memory when a write repeats
    shapes     values that are large in one dimension  whole_values   saves, loads and moves of such values
"""
