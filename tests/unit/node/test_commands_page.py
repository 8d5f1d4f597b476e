"""The files that are generated from the rows and from docs.json, and the format of docs.json."""

import json
from pathlib import Path

import pytest

from docs.tools.command_facts import MODULE, command_facts
from docs.tools.commands_page import DATA_FILES, PAGE, commands_page, formatted
from trivet_node.commands.documentation import load


def test_the_page_is_up_to_date() -> None:
    assert PAGE.read_text() == commands_page(load()), "python -m docs.tools.generate writes it again"


def test_the_facts_for_clients_and_proxies_are_up_to_date() -> None:
    assert MODULE.read_text() == command_facts(), "python -m docs.tools.generate writes them again"


@pytest.mark.parametrize("file", DATA_FILES, ids=lambda file: file.parent.name)
def test_data_files_are_formatted(file: Path) -> None:
    text = file.read_text()
    assert text == formatted(json.loads(text)) + "\n", "python -m docs.tools.generate formats it"


def test_arguments_are_written_as_in_manuals() -> None:
    def word(name: str, token: str) -> dict[str, object]:
        return {"name": name, "type": "pure-token", "token": token}

    string = {"name": "some", "type": "string"}
    optional = ["optional"]
    arguments = [
        {"name": "key", "type": "key", "key_spec_index": 0},
        {"name": "id", "type": "oneof", "arguments": [word("any", "*"), string]},
        {"name": "limit", "type": "integer", "token": "LIMIT", "flags": optional},
        {"name": "order", "type": "oneof", "flags": optional, "arguments": [word("up", "UP"), word("down", "DOWN")]},
        {"name": "get", "type": "pattern", "token": "GET", "flags": ["optional", "multiple", "multiple_token"]},
        {"name": "pair", "type": "block", "flags": ["multiple"], "arguments": [string, string]},
        {"name": "keys", "type": "key", "token": "KEYS", "flags": ["optional", "multiple"]},
    ]
    entry = {"summary": "Do it", "since": "1.0.0", "group": "string", "complexity": "O(1)", "arguments": arguments}
    page = commands_page({"a|b": {**entry, "difference": "A lot."}})
    assert page.split("## Strings")[1].split("\n")[4] == (
        r"| `A B key <* \| some> [LIMIT limit] [UP \| DOWN] [GET get [GET get ...]] some some [some some ...] "
        r"[KEYS keys [keys ...]]` | Do it. **Differs from Redis:** A lot. | O(1) | 1.0.0 |"
    )
