"""The figures that the README repeats are those of the manual."""

import re

from tests.support.manual import ROOT


def text_without_commas(page):
    return " ".join((ROOT / page).read_text().replace(",", "").split())


def test_the_lost_writes_are_those_of_the_table_of_drills():
    row = re.search(r"\| `?partition-primary`? \|([^|]*\|[^|]*)\|", text_without_commas("docs/drills.md"))[1]
    default, synchronous = re.findall(r"\d+ of \d+", row)
    assert re.findall(r"lost (\d+ of \d+)", text_without_commas("README.md")) == [default, synchronous]


def test_speed_and_memory_are_those_of_the_page_of_performance():
    page = text_without_commas("docs/performance.md").replace("*", "")
    compiled, interpreted = re.search(r"\| geometric mean \| (\S+) \| (\S+)", page).groups()
    libraries = re.search(r"<!-- libraries -->.*?\| geometric mean of all \| (\S+)", page)[1]
    rows = ("string of 32 bytes", "string with TTL and LRU")
    plain, expiring = (re.search(rf"\| {row} \| (\S+)", page)[1] for row in rows)
    sentences = re.search(r"On the work of a cache.*?See \[Performance\]", text_without_commas("README.md"))[0]
    figures = re.findall(r"(?<!Redis )(?<!Valkey )(?<![\d.])\d[\d.]*\d", sentences)
    assert figures == [compiled, interpreted, libraries, plain, expiring]
