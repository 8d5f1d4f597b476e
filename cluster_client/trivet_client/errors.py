"""The exceptions of the client. It handles redirections and failovers itself."""

from trivet_wire.reply_reader import ErrorReply


class ClientError(Exception):
    """The base class of the exceptions of the client and the recipes."""


class ClusterUnavailable(ClientError):
    """A command has not run within `retry_timeout_s`. The message contains the latest cause."""


class ConnectionLost(ClientError):
    """The connection broke after the command was sent, so it may have run.

    The option `retry_lost` decides for which commands this is raised. With its default and synchronous replication,
    the shard has stayed away for `retry_timeout_s`, or no longer has the command's receipt.
    """


class WatchError(ClientError):
    """A transaction has not run, because a watched key has changed or can no longer be watched."""


class ServerError(ClientError):
    """An error from the server. str() is its text."""

    @property
    def code(self) -> str:
        """The first word of the error, such as `ERR` or `WRONGTYPE`."""
        return str(self).partition(" ")[0]


class ConnectionRejected(ServerError):
    """The server refuses connections with the client's options. A retry would not help."""


class AuthenticationError(ConnectionRejected):
    """The password is missing or wrong, or the user may not run the command (NOAUTH, WRONGPASS, NOPERM)."""


class DatabaseRefused(ConnectionRejected):
    """The server refuses to select the database in the option `database`."""


class CrossSlotError(ServerError):
    """The keys of one command belong to several slots (CROSSSLOT)."""


class WrongTypeError(ServerError):
    """The key holds another type of value than the command works on (WRONGTYPE)."""


class NoScriptError(ServerError):
    """The server does not know the script of an EVALSHA (NOSCRIPT)."""


class TransactionAborted(ServerError):
    """EXEC did nothing, because an earlier command of the transaction was refused (EXECABORT)."""


_CLASS_OF_CODE: dict[str, type[ServerError]] = {
    "NOAUTH": AuthenticationError,
    "WRONGPASS": AuthenticationError,
    "NOPERM": AuthenticationError,
    "CROSSSLOT": CrossSlotError,
    "WRONGTYPE": WrongTypeError,
    "NOSCRIPT": NoScriptError,
    "EXECABORT": TransactionAborted,
}


def server_error(reply: ErrorReply) -> ServerError:
    """Return the exception to raise for a server's error."""
    return _CLASS_OF_CODE.get(reply.code, ServerError)(str(reply))


def describe(error: BaseException) -> str:
    """Return the text of the exception or of its cause, or the name of its class if both have none."""
    return str(error) or str(error.__cause__ or "") or type(error).__name__
