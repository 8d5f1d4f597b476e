"""A server of python-socketio gets the events that another manager emits through Redis."""

import signal

import socketio
from service import URL, repeat, report


class Manager(socketio.RedisManager):
    def _handle_emit(self, message):
        super()._handle_emit(message)
        report("events")


# A server does this when its first browser connects.
socketio.Server(client_manager=Manager(URL), async_mode="threading").manager.initialize()
repeat(socketio.RedisManager(URL, write_only=True).emit, "news", "text", pause_s=0.3)
signal.pause()
