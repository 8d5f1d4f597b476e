"""Exactly once: after a break, the client asks the shard what has run (docs/specification/receipts.md).

A node with synchronous replication numbers the requests of a link's session, and stores the reply to each write with
the write. So a lost reply leaves no doubt. The steps, and the rules that each keeps:

open         C1. A link opens its session before its first write, and sends nothing more until it has the ID. Links that
                 only read, as those to replicas and sentinels do, never have one.
             C2. Only a server that has no sessions to offer gets writes without one. Any other refusal, such as
                 LOADING, counts as the refusal of the writes that wait.
number       C3. Each request of the link has the next number, whoever has sent it: also a heartbeat, an ASKING, and a
                 command between MULTI and EXEC.
acknowledge  C4. Before its next requests, the link acknowledges the exchanges that have all replies, and no others.
                 After a refusal, it waits with that until the rest of the pipeline is sent (X10).
resume       C5. When the link breaks, nothing is decided about a write until a primary of the shard has answered. That
                 answer also fences the link.
             C6. The client asks all likely primaries at the same time, so a silent one does not hide its successor.
settle       C7. A receipt is a reply like any other, also if it is MOVED or NOSCRIPT.
             C8. A request after the last write has not run, and is sent again as after a refusal. An administrative
                 command has no receipt, so it stays lost.
             C9. A write whose receipt or session is gone may have run, and is never sent again. A read is, unless a
                 later write on its key has run (`order`).
close        A link that closes without a fault ends its session, and does not wait for the reply.

A session belongs to one link. The link that resumes it only fetches the receipts, and closes it. So the numbers never
continue on another link, and a second RESUME gets the same answer as the first.

The callers keep their deadlines, and one that gives up withdraws its exchange. Nothing here sends a caller's request:
the batch does that in its next round.

session      the numbers of one link, and the exchanges that a session covers
opening      which calls need a session, and how a link gets one
resumption   the job that finds the shard's primary and asks it
receipts     what its answer means for an exchange and for a call
"""
