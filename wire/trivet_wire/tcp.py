"""Opens TCP connections in trio, with the addresses of resolving.py."""

import math
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import trio

from trivet_wire.addresses import Address
from trivet_wire.resolving import Lookup, note_failure, resolving, start_lookup

# An address that drops packets delays the next one by this time. (RFC 8305, "Happy Eyeballs".)
_HEAD_START_S: Final = 0.25


async def look_up(address: Address) -> list[Address]:
    """Return the IP addresses of a server. Raises OSError."""
    if not address.host.isascii():
        # Trio knows the current rules for such names, and refuses a pasted quotation mark. Python does neither.
        with resolving(address.host):
            infos = await trio.socket.getaddrinfo(*address, type=trio.socket.SOCK_STREAM)
        return [Address(str(target[0]), address.port) for *_, target in infos]
    found = start_lookup(*address)
    if isinstance(found, Lookup):
        answered, token, patience_s = trio.Event(), trio.lowlevel.current_trio_token(), found.patience_s()

        def wake(_: object) -> None:
            with suppress(trio.RunFinishedError):
                token.run_sync_soon(answered.set)

        if patience_s != 0:
            found.answer.add_done_callback(wake)
            with trio.move_on_after(math.inf if patience_s is None else patience_s):
                await answered.wait()
        found = found.targets()
    # An IPv6 address of one link needs the number of its interface.
    return [Address(f"{ip}%{rest[1]}" if rest and rest[1] else ip, port) for _, (ip, port, *rest) in found]


async def open_tcp(address: Address, source_address: str = "") -> trio.SocketStream:
    """Connect to the first of a server's IP addresses that accepts. Raises OSError; see attempts()."""
    streams: list[trio.SocketStream] = []
    errors: list[Exception] = []

    async def attempt(target: Address, failed: trio.Event) -> None:
        try:
            streams.append(await trio.open_tcp_stream(*target, local_address=source_address or None))
            nursery.cancel_scope.cancel()
        except OSError as error:
            errors.extend(attempts(error))
            note_failure(address.host, target.host, errors[-1])
            failed.set()

    targets = await look_up(address)
    if targets == [address]:
        return await trio.open_tcp_stream(*address, local_address=source_address or None)
    try:
        async with trio.open_nursery() as nursery:
            for target in targets:
                nursery.start_soon(attempt, target, failed := trio.Event())
                with trio.move_on_after(_HEAD_START_S):
                    await failed.wait()
        if streams:
            return streams.pop(0)
    finally:
        for stream in streams:
            stream.socket.close()
    raise OSError(f"all attempts to connect to {address} failed") from ExceptionGroup("attempts", errors)


def attempts(error: OSError) -> Sequence[Exception]:
    """Return the error of each address that open_tcp() has tried."""
    return error.__cause__.exceptions if isinstance(error.__cause__, ExceptionGroup) else [error]
