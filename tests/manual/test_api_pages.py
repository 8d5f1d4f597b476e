"""docs/api/ describes the current docstrings, and has every public name."""

import importlib

import griffe
import pytest

from docs.tools import docstrings
from docs.tools.api_pages import DIRECTORY, api_pages

pytestmark = pytest.mark.long


def test_the_pages_are_current():
    assert {page: page.read_text() for page in DIRECTORY.iterdir()} == api_pages(), "make docs writes them again"


@pytest.mark.parametrize(
    ("package", "page"),
    [("trivet_client", "client.md"), ("trivet_client.recipes", "recipes.md"), ("trivet_deploy", "testing.md")],
)
def test_each_public_name_has_a_section(package, page):
    text = (DIRECTORY / page).read_text()
    assert [name for name in importlib.import_module(package).__all__ if f"\n## {name}\n" not in text] == []


def section(source):
    with griffe.temporary_visited_module(source) as module:
        return "\n".join(docstrings.function_section(module["wait"], "## wait"))


def test_two_columns_become_a_table_with_the_defaults():
    text = section('def wait(*, s: int | None = 3) -> None:\n "Wait.\\n\\ns  how long,\\n   or None | 0"')
    assert "def wait(*, s: int | None = 3) -> None" in text
    assert r"| `s` | `3` | how long, or None \| 0 |" in text


@pytest.mark.parametrize(
    ("body", "error"), [("pass", "needs a docstring"), ('"Wait.\\n\\ns  how long\\nretries how often"', "not aligned")]
)
def test_a_missing_or_crooked_docstring_is_refused(body, error):
    with pytest.raises(ValueError, match=error):
        section(f"def wait() -> None:\n {body}")
