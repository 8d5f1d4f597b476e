"""Commands on JSON documents. They take and return Python values, whatever `decode_responses` is.

A path such as `$.items[*].price` can match any number of places, so a result is a list with an element for each match.
The element is None if the match has another type than the command needs. A server answers an older path, such as
`.items`, with one value. The methods put it in a list, so that the type of a result never depends on the path.
"""

import json
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, overload

from trivet_client.arguments import Argument
from trivet_client.commands.base import CommandRunner, Key, Keys, Reply, Result, V, flags, is_ok, listed
from trivet_client.commands.conversions import as_str

# Whole documents by their keys, or triples of key, path and value.
Documents = Mapping[Any, Any] | Iterable[tuple[Key, str, Any]]


class JsonCommands(CommandRunner[V]):
    """JSON.SET and its family. A value is anything that `json.dumps()` accepts, except NaN and infinity."""

    def json_set(self, key: Key, path: str, value: Any, *, nx: bool = False, xx: bool = False) -> Result[bool]:
        """JSON.SET: store a value at the path, which is `$` for the whole document; return whether it was stored."""
        return self._run(is_ok, "JSON.SET", key, path, json_text(value), *flags(NX=nx, XX=xx))

    def json_merge(self, key: Key, path: str, patch: Any) -> Result[bool]:
        """JSON.MERGE: merge a patch into each match. A member whose new value is None is deleted."""
        return self._run(is_ok, "JSON.MERGE", key, path, json_text(patch))

    def json_mset(self, documents: Documents) -> Result[bool]:
        """JSON.MSET: store several values atomically. The keys must share a slot."""
        return self._run(is_ok, "JSON.MSET", *(word for triple in json_triples(documents) for word in triple))

    @overload
    def json_get(self, key: Key, /) -> Result[Any]: ...

    @overload
    def json_get(self, key: Key, path: str, /) -> Result[list[Any] | None]: ...

    @overload
    def json_get(self, key: Key, path: str, other: str, /, *paths: str) -> Result[dict[str, list[Any]] | None]: ...

    def json_get(self, key: Key, /, *paths: str) -> Result[Any]:
        """JSON.GET: return the document, the matches of one path, or those of several by path; None without the key."""
        return self._run(partial(_selected, paths), "JSON.GET", key, *paths)

    def json_mget(self, keys: Keys, path: str | None = None) -> Result[list[Any]]:
        """JSON.MGET: return for each key its document, or the matches of `path`; None for a key without a document."""
        paths = () if path is None else (path,)
        return self._run(partial(_each_selected, paths), "JSON.MGET", *listed(keys), "." if path is None else path)

    def json_del(self, key: Key, path: str = "$") -> Result[int]:
        """JSON.DEL: delete the matches, and return their number."""
        return self._run(int, "JSON.DEL", key, path)

    def json_clear(self, key: Key, path: str = "$") -> Result[int]:
        """JSON.CLEAR: empty arrays and objects, and set numbers to 0; return how many have changed."""
        return self._run(int, "JSON.CLEAR", key, path)

    def json_type(self, key: Key, path: str = "$") -> Result[list[str]]:
        """JSON.TYPE: return the type of each match, such as `object` or `integer`."""
        return self._run(_types, "JSON.TYPE", key, path)

    def json_toggle(self, key: Key, path: str) -> Result[list[bool | None]]:
        """JSON.TOGGLE: invert booleans, and return their new values."""
        return self._run(_matches(path, _boolean), "JSON.TOGGLE", key, path)

    def json_numincrby(self, key: Key, path: str, amount: float) -> Result[list[float | None]]:
        """JSON.NUMINCRBY: add to numbers, and return their new values. The sum of two integers is an int."""
        return self._run(_numbers, "JSON.NUMINCRBY", key, path, amount)

    def json_nummultby(self, key: Key, path: str, factor: float) -> Result[list[float | None]]:
        """JSON.NUMMULTBY: multiply numbers, and return their new values."""
        return self._run(_numbers, "JSON.NUMMULTBY", key, path, factor)

    def json_strappend(self, key: Key, path: str, text: str) -> Result[list[int | None]]:
        """JSON.STRAPPEND: append to strings, and return their new lengths."""
        return self._run(_matches(path, int), "JSON.STRAPPEND", key, path, json_text(text))

    def json_strlen(self, key: Key, path: str = "$") -> Result[list[int | None]]:
        """JSON.STRLEN: return the lengths of strings."""
        return self._run(_matches(path, int), "JSON.STRLEN", key, path)

    def json_arrappend(self, key: Key, path: str, *values: Any) -> Result[list[int | None]]:
        """JSON.ARRAPPEND: append to arrays, and return their new lengths."""
        return self._run(_matches(path, int), "JSON.ARRAPPEND", key, path, *map(json_text, values))

    def json_arrinsert(self, key: Key, path: str, index: int, *values: Any) -> Result[list[int | None]]:
        """JSON.ARRINSERT: insert into arrays before `index`, and return their new lengths."""
        return self._run(_matches(path, int), "JSON.ARRINSERT", key, path, index, *map(json_text, values))

    def json_arrindex(self, key: Key, path: str, value: Any, start: int = 0, stop: int = 0) -> Result[list[int | None]]:
        """JSON.ARRINDEX: return the first position of a value in arrays, or -1. A `stop` of 0 means the end."""
        return self._run(_matches(path, int), "JSON.ARRINDEX", key, path, json_text(value), start, stop)

    def json_arrlen(self, key: Key, path: str = "$") -> Result[list[int | None]]:
        """JSON.ARRLEN: return the lengths of arrays."""
        return self._run(_matches(path, int), "JSON.ARRLEN", key, path)

    def json_arrpop(self, key: Key, path: str = "$", index: int = -1) -> Result[list[Any]]:
        """JSON.ARRPOP: remove an element from arrays, and return it; None for an empty array."""
        return self._run(_popped, "JSON.ARRPOP", key, path, index)

    def json_arrtrim(self, key: Key, path: str, first: int, last: int) -> Result[list[int | None]]:
        """JSON.ARRTRIM: keep only the elements from `first` to `last` of arrays, and return their new lengths."""
        return self._run(_matches(path, int), "JSON.ARRTRIM", key, path, first, last)

    def json_objkeys(self, key: Key, path: str = "$") -> Result[list[list[str] | None]]:
        """JSON.OBJKEYS: return the names of the members of objects."""
        return self._run(_matches(path, _names), "JSON.OBJKEYS", key, path)

    def json_objlen(self, key: Key, path: str = "$") -> Result[list[int | None]]:
        """JSON.OBJLEN: return the numbers of members of objects."""
        return self._run(_matches(path, int), "JSON.OBJLEN", key, path)


def json_text(value: Any) -> str:
    """Raises TypeError or ValueError for a value that JSON cannot express."""
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False, allow_nan=False)


def json_triples(documents: Documents) -> list[tuple[Argument, ...]]:
    """Return the key, the path and the text of each value."""
    triples = ((key, "$", value) for key, value in documents.items()) if isinstance(documents, Mapping) else documents
    return [(key, path, json_text(value)) for key, path, value in triples]


def _is_older(path: str) -> bool:
    return path != "$" and not path.startswith(("$.", "$["))


def _matches(path: str, convert: Callable[[Reply], Any]) -> Callable[[Reply], list[Any]]:
    """Return the conversion of a reply that has a result for each match of the path."""
    is_older = _is_older(path)

    def convert_all(reply: Reply) -> list[Any]:
        results = [] if reply is None else [reply] if is_older else reply
        return [None if each is None else convert(each) for each in results]

    return convert_all


def _selected(paths: tuple[str, ...], reply: Reply) -> Any:
    if reply is None:
        return None
    found = json.loads(reply)
    # Beside a path with `$`, an older path gets a list from the server.
    if not paths or not all(map(_is_older, paths)):
        return found
    return [found] if len(paths) == 1 else {path: [value] for path, value in found.items()}


def _each_selected(paths: tuple[str, ...], reply: Reply) -> list[Any]:
    return [_selected(paths, each) for each in reply]


def _numbers(reply: Reply) -> list[Any]:
    """RESP3 has an array of numbers, and RESP2 a JSON text."""
    found = reply if isinstance(reply, list) else json.loads(reply)
    return found if isinstance(found, list) else [found]


def _popped(reply: Reply) -> list[Any]:
    return [None if each is None else json.loads(each) for each in (reply if isinstance(reply, list) else [reply])]


def _types(reply: Reply) -> list[str]:
    """RESP3 puts the reply of RESP2 in a further array."""
    if isinstance(reply, list):
        return [name for each in reply for name in _types(each)]
    return [] if reply is None else [as_str(reply)]


def _boolean(reply: Reply) -> bool:
    return reply in (1, b"true", "true")


def _names(reply: Reply) -> list[str]:
    return [as_str(name) for name in reply]
