"""The result of a command in a pipeline."""

from collections.abc import Callable, Generator
from typing import Any, Final, Generic, TypeVar

from trivet_client.core.calls import Call
from trivet_wire.reply_reader import Reply

T = TypeVar("T")

_PENDING: Final = object()


class Promise(Generic[T]):
    """The reply to a queued command. After execute(), await it or call result() for the reply or the error."""

    def __init__(self, call: Call, convert: Callable[[Reply], T]) -> None:
        self.call = call
        self._convert = convert
        self._result: Any = _PENDING

    def set_outcome(self, outcome: Any) -> Any:
        """Convert the outcome of the call. Return the result, or an exception of the call or of the conversion."""
        try:
            self._result = outcome if isinstance(outcome, Exception) else self._convert(outcome)
        except (ValueError, TypeError, LookupError) as error:
            self._result = error
        return self._result

    def result(self) -> T:
        """Return the reply or raise the error. Raises RuntimeError before execute()."""
        if self._result is _PENDING:
            raise RuntimeError(
                "the pipeline has not been executed: use its execute() first, and do not await its commands"
            )
        if isinstance(self._result, Exception):
            raise self._result
        return self._result  # type: ignore[no-any-return]

    def __await__(self) -> Generator[Any, Any, T]:
        return self.result()
        yield
