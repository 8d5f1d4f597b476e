"""The decisions of a proxy, without I/O.

tunnel.py        the events of one client and of its connection to the primary, the link
state.py         the state of a tunnel, the queues of its requests, and how long it has waited for a primary
link.py          the state of one link, which a break discards
sending.py       which request is sent when, and which the proxy answers itself
delivery.py      gives the client its replies
handshake.py     the steps of a new link, and the replies to them
breaks.py        what a broken link does to the requests in flight
outdated.py      the requests that get an error after a break, such as WAIT
notifications.py tells a client that its reply is late
snapshots.py     passes a snapshot of the primary on, for a backup
draining.py      how a tunnel ends when the proxy shuts down
proxy.py         what all tunnels share: the primary's address, limits and counters
primary.py       which primary the reports of the sentinels name
session.py       the numbers of requests, and receipts
bookmarks.py     from where subscriptions continue
answers.py       the replies of the proxy itself
client_state.py  what a new connection must restore: user, database, subscriptions
transaction.py   an open transaction, WATCH, and which requests may be sent again
scripts.py       the scripts to load on a new primary
requests.py      cuts a client's bytes into batches of requests
replies.py       cuts the primary's bytes into whole replies
commands.py      the kinds of requests
"""
