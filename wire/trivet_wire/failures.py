"""Raises one exception out of an exception group. A nursery makes a group even of a single exception."""

from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def unwrap_group(*kinds: type[BaseException]) -> Iterator[None]:
    """If the block raises a group with an exception of `kinds`, raise only that exception."""
    try:
        yield
    except BaseExceptionGroup as group:
        for error in _leaves(group):
            if isinstance(error, kinds):
                raise error from None
        raise


def _leaves(group: BaseExceptionGroup[BaseException]) -> Iterator[BaseException]:
    for error in group.exceptions:
        if isinstance(error, BaseExceptionGroup):
            yield from _leaves(error)
        else:
            yield error
