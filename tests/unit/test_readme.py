"""The figures that the README repeats are those of the manual."""

import re

from tests.support.manual import ROOT


def text_without_commas(page):
    return " ".join((ROOT / page).read_text().replace(",", "").split())


def test_the_lost_writes_are_those_of_the_table_of_drills():
    row = re.search(r"\| `?partition-primary`? \|([^|]*\|[^|]*)\|", text_without_commas("docs/drill-results.md"))[1]
    asynchronous, synchronous = re.findall(r"\d+ of \d+", row)
    assert re.findall(r"lost (\d+ of \d+)", text_without_commas("README.md")) == [synchronous, asynchronous]


def test_the_speed_is_that_of_the_page_of_performance():
    page = text_without_commas("docs/performance.md").replace("*", "")
    compiled, interpreted = re.search(r"\| geometric mean \| (\S+) \| (\S+)", page).groups()
    libraries = re.search(r"<!-- libraries -->.*?\| geometric mean of all \| (\S+)", page)[1]
    sentences = re.search(r"On the work of a cache.*?See \[Performance\]", text_without_commas("README.md"))[0]
    figures = re.findall(r"(?<!Redis )(?<!Valkey )(?<![\d.])\d[\d.]*\d", sentences)
    # The table divides the peer's CPU time by Trivet's.
    more_cpu_percent = round(100 / float(libraries) - 100)
    assert figures == [compiled, interpreted, str(more_cpu_percent)]
