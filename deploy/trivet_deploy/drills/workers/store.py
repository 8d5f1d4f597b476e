"""The connection of a worker to the servers."""

from typing import Protocol

from trivet_client import BaseClient, ClientError
from trivet_wire.connection import Argument, Reply


class CallFailed(Exception):
    """The application got an error, or no reply in time. str() says which one. The command may have run."""


class Store(Protocol):
    """Servers that a worker uses."""

    async def call(self, *arguments: Argument) -> Reply:
        """Run a command and return its reply, with strings as bytes. Raises CallFailed."""


class ClientStore:
    """The servers of a client.

    Registers need a client with receipts, or with `retry_lost="never"`. If a client repeats a write that has run, it
    can overwrite a later write of another worker, and that looks like a fault of the servers.
    """

    def __init__(self, client: BaseClient[bytes]) -> None:
        self._client = client

    async def call(self, *arguments: Argument) -> Reply:
        try:
            return await self._client.execute(*arguments)
        except ClientError as error:
            raise CallFailed(f"{type(error).__name__}: {error}") from error
