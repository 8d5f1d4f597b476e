# Generated from trivet_client/scripts.py by generate.py. Do not edit.
"""Lua scripts that load themselves on any node that lacks them."""

from collections.abc import Callable, Sequence
from typing import Any

from trivet_client.arguments import Argument, encode_argument
from trivet_client.commands.base import Key
from trivet_client.core.calls import Call, script_sha
from trivet_client.sync.dispatcher import Dispatcher
from trivet_wire.reply_reader import Reply


class Script:
    """A Lua script that loads itself on any node that lacks it. A client's register_script() returns one."""

    def __init__(self, dispatcher: Dispatcher, decode: Callable[[Reply], Reply], source: Key, read_only: bool) -> None:
        self._dispatcher = dispatcher
        self._decode = decode
        self._command = "EVALSHA_RO" if read_only else "EVALSHA"
        self._source = encode_argument(source)
        self._sha = script_sha(self._source)

    @property
    def sha(self) -> str:
        """The SHA-1 hash of the source, as EVALSHA takes it."""
        return self._sha.decode()

    def __call__(self, keys: Sequence[Key] = (), args: Sequence[Argument] = (), client: Any = None) -> Any:
        """Run the script with `keys` as KEYS and `args` as ARGV, and return its reply.

        It runs on `client`, or else on the client that has registered it. For a pipeline, use its run_script().
        """
        if client is not None:
            if not hasattr(client, "register_script") or not isinstance(vars(client).get("_dispatcher"), Dispatcher):
                raise TypeError("client must be a client of the script's kind; or use pipeline.run_script(script, ...)")
            return client.register_script(self._source, read_only=self._command == "EVALSHA_RO")(keys, args)
        call = self.make_call(keys, args)
        self._dispatcher.run([call])
        return self._decode(call.reply())

    def make_call(self, keys: Sequence[Key], args: Sequence[Argument]) -> Call:
        """For pipelines."""
        if isinstance(keys, (str, bytes)) or isinstance(args, (str, bytes)):
            raise TypeError("keys and args must be lists, not strings")
        return self._dispatcher.calls.script_call(self._command, self._sha, self._source, keys, args)
