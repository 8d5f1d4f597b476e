"""Lines of configuration files."""

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from trivet_wire.config_text import config_line, lines_of, setting_lines, to_text, words_of


@pytest.mark.long
@settings(derandomize=True, deadline=None)
@given(st.lists(st.binary().map(to_text) | st.text(" \"'\\\n\r\0#xé")), st.booleans())
def test_any_words_are_read_back_from_one_line(words, always_quoted):
    [line] = lines_of(config_line("name", *words, always_quoted=always_quoted))
    assert line.isascii()
    assert words_of(line) == ["name", *words]


def test_only_words_that_need_quotes_have_them():
    assert config_line("name", 1, Path("/a b"), Path("/c"), "") == 'name 1 "/a b" /c ""'


def test_each_setting_is_one_line():
    given = {"save": "", "hz": 0, "logfile": "'a b'", "timeout": "1\nport 2"}
    assert setting_lines(given) == 'save ""\nhz 0\nlogfile "a b"\ntimeout 1 port 2\n'
    with pytest.raises(ValueError, match="logfile has unbalanced quotes"):
        setting_lines({"logfile": "it's"})
