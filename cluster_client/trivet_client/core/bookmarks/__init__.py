"""After a break, the client asks the primary what has happened since a bookmark (docs/specification/bookmarks.md).

Only links that watch, subscribe or wait in XREAD with `$` ask for bookmarks. They ask in the same write as their first
such request, so it costs no round trip. A link asks again with a later WATCH, to learn the current replication mode.

A watch or a subscription continues only on a node that has all that the former node has shown to any client. That is
the same process, or any primary if both use synchronous replication. Otherwise a failover can lose a write that the
watcher has read, or a message that the subscriber has not got yet, and the new primary would report that all is well.

latest    the bookmarks that one link has got
asking    how a link asks for them
missed    what a subscription keeps until it has its missed messages

`watch` continues a watch, `subscriber` a subscription, and `batch` a blocked XREAD.
"""
