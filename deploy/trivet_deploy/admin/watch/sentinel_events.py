"""Receives the events that sentinels publish."""

from collections.abc import Callable

import trio

from trivet_client import ConnectionRejected, Options, open_connection
from trivet_deploy.admin.queries.connection import UNREACHABLE
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import ErrorReply, checked

_RETRY_INTERVAL_S = 0.2

# Takes the sentinel's name, the event and its text.
OnEvent = Callable[[str, str, str], object]


async def subscribe_to_events(
    name: str,
    address: Address,
    on_event: OnEvent,
    options: Options,
    on_attempt: Callable[[Exception | None], object] = lambda _: None,
) -> None:
    """Pass all events of one sentinel to `on_event`, until cancelled. Reconnect if the connection breaks.

    `on_attempt` gets each failure, and None whenever the subscription has begun.
    """
    while True:
        try:
            await _receive_events(name, address, on_event, options, lambda: on_attempt(None))
        except (ErrorReply, ConnectionRejected, *UNREACHABLE) as error:
            on_attempt(error)
            await trio.sleep(_RETRY_INTERVAL_S)


async def _receive_events(
    name: str, address: Address, on_event: OnEvent, options: Options, on_begin: Callable[[], object]
) -> None:
    connection = await open_connection(options.remap(address), options)
    try:
        checked(await connection.call("PSUBSCRIBE", "*"))
        on_begin()
        while True:
            # pmessage, pattern, channel, payload
            _, _, channel, payload = await connection.receive()
            on_event(name, channel.decode(), payload.decode())
    finally:
        await connection.close()
