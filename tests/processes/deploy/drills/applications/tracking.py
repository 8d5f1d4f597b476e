"""A near cache subscribes to invalidations again, but sends CLIENT TRACKING only on its first connection."""

import itertools
import signal

from service import IS_BROKEN, repeat, report, through_sentinels

client = through_sentinels(protocol=2)
connections = itertools.count()


def follow_invalidations():
    connection = client.connection_pool.get_connection()

    def call(*command):
        connection.send_command(*command)
        return connection.read_response()

    try:
        if next(connections) == 0 or not IS_BROKEN:
            call("CLIENT", "TRACKING", "ON", "REDIRECT", call("CLIENT", "ID"), "BCAST", "PREFIX", "price")
        call("SUBSCRIBE", "__redis__:invalidate")
        while True:
            if connection.can_read(timeout=1) and connection.read_response():
                report("invalidations")
    finally:
        connection.disconnect()
        client.connection_pool.release(connection)


repeat(follow_invalidations)
repeat(client.incr, "price", pause_s=0.2)
signal.pause()
