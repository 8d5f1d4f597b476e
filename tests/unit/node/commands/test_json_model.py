"""Random JSON commands give the replies and documents of a plain model, and a replica follows them.

The model finds the locations of a path by recursion, and changes a copy of the document. After each request the node
also checks its memory figures, while the document moves between its two forms.
"""

import copy
import json
import random
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.support.amount import scaled
from tests.support.node import TestNode

Location = tuple[Any, ...]
NAMES = "abc"


def _text(value: Any) -> bytes:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()


def _value(rng: random.Random, depth: int) -> Any:
    roll = rng.random()
    if depth > 0 and roll < 0.35:
        return {name: _value(rng, depth - 1) for name in rng.sample(NAMES, rng.randint(0, 3))}
    if depth > 0 and roll < 0.7:
        return [_value(rng, depth - 1) for _ in range(rng.randint(0, 4))]
    if roll > 0.98:
        # About the size at which an object stops being a record, and at which many elements leave an array at once.
        return rng.choice([{f"m{index}": index for index in range(rng.randint(31, 34))}, list(range(40))])
    return rng.choice([0, 1, 1.0, 2.5, 1000, True, False, None, "", "é", "text", "long" * 700])


def _items(value: Any) -> list[tuple[Any, Any]]:
    return list(value.items()) if isinstance(value, dict) else list(enumerate(value)) if isinstance(value, list) else []


def _is_number(value: Any) -> bool:
    return type(value) in (int, float)


# The keys that each step selects among those of a value.
STEPS: dict[str, Callable[[Any], list[Any]]] = {
    **{f"['{name}']": lambda value, name=name: [key for key, _ in _items(value) if key == name] for name in NAMES},
    "['c','a']": lambda value: [name for name in "ca" if isinstance(value, dict) and name in value],
    "[*]": lambda value: [key for key, _ in _items(value)],
    "[0]": lambda value: [0] if isinstance(value, list) and value else [],
    "[-1,0]": lambda value: [len(value) - 1, 0] if isinstance(value, list) and value else [],
    "[1::2]": lambda value: list(range(len(value))[1::2]) if isinstance(value, list) else [],
    "[?(@>=1)]": lambda value: [key for key, item in _items(value) if _is_number(item) and item >= 1],
    "[?(@.a)]": lambda value: [key for key, item in _items(value) if isinstance(item, dict) and "a" in item],
}


def _locations(value: Any, steps: list[str], here: Location = ()) -> Iterator[Location]:
    if not steps:
        yield here
        return
    for key in STEPS[steps[0].removeprefix("..")](value):
        yield from _locations(value[key], steps[1:], (*here, key))
    if steps[0].startswith(".."):
        for key, item in _items(value):
            yield from _locations(item, steps, (*here, key))


def _at(root: Any, location: Location) -> Any:
    for key in location:
        root = root[key]
    return root


def _put(root: Any, location: Location, value: Any) -> None:
    _at(root, location[:-1])[location[-1]] = copy.deepcopy(value)


def _outermost(locations: list[Location]) -> list[Location]:
    unique = dict.fromkeys(locations)
    return [one for one in unique if not any(one[:length] in unique for length in range(len(one)))]


def _merged(target: Any, patch: Any) -> Any:
    if not isinstance(patch, dict):
        return patch
    result = dict(target) if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            result.pop(name, None)
        else:
            result[name] = _merged(result.get(name), value)
    return result


def _exists(root: Any, location: Location) -> bool:
    return not location or (location[0] in dict(_items(root)) and _exists(root[location[0]], location[1:]))


def _change_values(name: str, root: Any, found: list[Location], value: Any) -> Any:
    """Run SET, MERGE, DEL or CLEAR on the model, and return the reply."""
    if name == "MERGE":
        for location in found:
            if _exists(root, location):
                _put(root, location, _merged(_at(root, location), value))
        return b"OK"
    if name == "CLEAR":
        found = [one for one in found if _at(root, one) and not isinstance(_at(root, one), (str, bool))]
    found = _outermost(found)
    for location in sorted(found, reverse=True):
        old = _at(root, location)
        if name == "DEL":
            del _at(root, location[:-1])[location[-1]]
        else:
            _put(root, location, value if name == "SET" else 0 if _is_number(old) else type(old)())
    return b"OK" if name == "SET" else len(found)


def _change_scalars(name: str, root: Any, found: list[Location]) -> Any:
    results: list[Any] = []
    for location in found:
        old = _at(root, location)
        if name == "NUMINCRBY" and _is_number(old):
            _put(root, location, old + 200)
            results.append(old + 200)
        elif name == "TOGGLE" and isinstance(old, bool):
            _put(root, location, not old)
            results.append(int(not old))
        elif name == "STRAPPEND" and isinstance(old, str):
            _put(root, location, old + "ß")
            results.append(len(old.encode()) + 2)
        else:
            results.append(None)
    return _text(results) if name == "NUMINCRBY" else results


def _change_arrays(name: str, root: Any, found: list[Location], value: Any) -> Any:
    results: list[Any] = [None] * len(found)
    for number in sorted(range(len(found)), key=lambda number: -len(found[number])):
        elements = _at(root, found[number])
        if not isinstance(elements, list):
            continue
        if name == "ARRPOP":
            results[number] = _text(elements.pop(0)) if elements else None
            continue
        if name == "ARRTRIM":
            elements[:] = elements[1:3]
        else:
            elements.insert(0 if name == "ARRINSERT" else len(elements), copy.deepcopy(value))
        results[number] = len(elements)
    return results


def _step(rng: random.Random, node: TestNode, root: dict[str, Any]) -> None:
    steps = [rng.choice(["", "", ".."]) + rng.choice(list(STEPS)) for _ in range(rng.randint(1, 2))]
    path, found = "$.data" + "".join(steps), list(_locations(root["data"], steps, ("data",)))
    assert node.call("JSON.GET", "k", path) == _text([_at(root, location) for location in found])
    value = _value(rng, 2)
    text = _text(value)
    arguments: dict[str, list[Any]] = {
        "SET": [text],
        "MERGE": [text],
        "DEL": [],
        "CLEAR": [],
        "NUMINCRBY": [200],
        "TOGGLE": [],
        "STRAPPEND": ['"ß"'],
        "ARRAPPEND": [text],
        "ARRINSERT": [0, text],
        "ARRPOP": [0],
        "ARRTRIM": [1, 2],
    }
    name = rng.choice(list(arguments))
    if name in ("SET", "MERGE") and not found:
        member = rng.choice(NAMES)
        name, path, found, root["data"][member] = "SET", f"$.data.{member}", [("data", member)], None
    if name in ("SET", "MERGE", "DEL", "CLEAR"):
        expected = _change_values(name, root, found, value)
    else:
        is_array = name.startswith("ARR")
        expected = _change_arrays(name, root, found, value) if is_array else _change_scalars(name, root, found)
    assert node.call(f"JSON.{name}", "k", path, *arguments[name]) == expected, path
    assert node.call("JSON.GET", "k") == _text(root), (name, path)


def _run(seed: int) -> None:
    rng, node, replica = random.Random(seed), TestNode(), TestNode()
    node.record_stream()
    for _ in range(5):
        root = {"data": {name: _value(rng, 4) for name in NAMES}}
        node.call("JSON.SET", "k", "$", _text(root))
        for _ in range(25):
            _step(rng, node, root)
            if len(_text(root)) > 200_000:
                break
        for request in node.take_stream():
            replica.call(*request)
        assert replica.run("JSON.GET k") == _text(root)


@pytest.mark.parametrize("seed", range(scaled(1)))
def test_commands_agree_with_the_model(seed: int) -> None:
    _run(seed)


@pytest.mark.release
def test_commands_agree_with_the_model_for_many_seeds() -> None:
    for seed in range(100, 100 + scaled(60)):
        _run(seed)
