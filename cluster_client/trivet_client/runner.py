"""Runs typed commands one at a time. Clients and transactions share this."""

from collections.abc import Callable
from typing import Any, TypeVar

from trivet_client.arguments import Argument, encode_argument
from trivet_client.commands import Commands
from trivet_client.commands.base import V, unchanged
from trivet_client.dispatcher import Dispatcher
from trivet_client.errors import CrossSlotError
from trivet_client.porting import as_in_redis_py
from trivet_client.replies import outcome_as_text
from trivet_client.routes import cursor_slot
from trivet_client.scan_marks import with_mark, without_mark
from trivet_wire.reply_reader import Reply

T = TypeVar("T")


class Runner(Commands[V]):
    _dispatcher: Dispatcher
    _decode: Callable[[Reply], Reply]

    async def execute(self, *arguments: Argument) -> Any:
        """Run any command and return its reply without conversion (but decoded with decode_responses).

        The node of its keys runs it, or any primary if it has no keys. Raises ServerError, ClusterUnavailable,
        ConnectionLost, and ValueError for commands that need a connection of their own, such as MULTI.
        """
        call = self._dispatcher.calls.call(arguments)
        name = encode_argument(arguments[0])
        if not self._dispatcher.calls.table.describes(name):
            await self._dispatcher.learn(name)
            call = self._dispatcher.calls.call(arguments)
        if call.waits_for_index and (slot := cursor_slot(call.arguments)) is not None:
            call.slot, call.primary_only = slot, True
        call.wants_text = self._decode is not unchanged and not call.is_binary
        reply = await self._dispatcher.reply(call)
        return outcome_as_text(reply) if call.wants_text else reply

    async def execute_command(self, name: Argument, *arguments: Argument) -> Any:
        """Like execute(), but as in redis-py: `name` can have two words, and replies such as OK are converted."""
        words, convert = as_in_redis_py(name)
        return convert(await self.execute(*words, *arguments))

    async def _run(self, convert: Callable[[Reply], T], *arguments: Argument) -> T:
        dispatcher = self._dispatcher
        try:
            call = dispatcher.calls.call(arguments)
        except CrossSlotError as error:
            return convert(await self._run_across_slots(arguments, error))
        call.wants_text = self._decode is not unchanged and not call.is_binary
        await dispatcher.run((call,))
        return convert(outcome_as_text(call.reply()) if call.wants_text else call.reply())

    async def _run_scan(
        self, convert: Callable[[Reply], T], command: tuple[Argument, ...], cursor: Argument, *options: Argument
    ) -> T:
        call = self._dispatcher.calls.call((*command, without_mark(cursor), *options))
        reply = await self._dispatcher.reply(call)
        return convert(self._decode(await with_mark(self._dispatcher, cursor, reply, call)))

    async def _run_across_slots(self, arguments: tuple[Argument, ...], error: CrossSlotError) -> Reply:
        raise error
