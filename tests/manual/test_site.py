"""The builder of the site, on a small project. tests/run.py builds the real site."""

import re

import pytest

pytest.importorskip("merman", reason="the site needs the extra `docs`")

from docs.tools.site.__main__ import build

pytestmark = pytest.mark.long

GUIDE = """# Guide

Back to the [start](../README.md#run-it), or to the [policy](../SECURITY.md).
`[Code](stays.md)`. See [an example](../examples).

```mermaid
flowchart LR
    primary --> replica
```

| page |
| - |
| [Details](security/tls.md) |
"""


@pytest.fixture
def project(tmp_path):
    files = {
        "README.md": "# Front\n\n## Run it\n\nRead the [guide](docs/security.md).\n",
        "SECURITY.md": "# Policy\n",
        "docs/README.md": "# Index\n\n## Guides\n\n| a |\n| - |\n| [Short](security.md) |\n| [P](../SECURITY.md) |\n",
        "docs/security.md": GUIDE,
        "docs/security/tls.md": "# TLS\n",
        "examples/shop.py": "print('<script>')\n",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def test_the_site_has_all_that_its_pages_link_to_and_load(project):
    site = project / "site"
    assert build(project, site) == 0
    guide = (site / "security.html").read_text()
    assert 'href="index.html#run-it"' in guide
    assert "[Code](stays.md)" in guide
    assert re.search(r'caption-text">Guides<.*>Short</a>', guide, re.S)
    assert re.search(r'toctree-l2"><a [^>]*href="security/tls.html">Details<', guide)
    pictures = re.findall(r'<img [^>]*src="(.+?)"', guide)
    assert ["replica" in (site / name).read_text() for name in pictures] == [True, True]
    assert "&lt;script&gt;" in (site / "files/examples.html").read_text()
    assert "Policy" in (site / "searchindex.js").read_text()
    for page in site.rglob("*.html"):
        loaded = re.findall(r'<(?:script|link|img) [^>]*(?:src|href)="([^"?#]+)', page.read_text())
        assert [name for name in loaded if not (page.parent / name).exists()] == []


@pytest.mark.parametrize(
    ("good", "bad", "message"),
    [
        ("../examples", "../missing", "docs/security.md:4: the project has no missing"),
        ("../examples", "../..", "docs/security.md:4: the project has no .."),
        ("#run-it", "#walk-it", "walk-it"),
        ("primary -->", "primary[ -->", "docs/security.md:6: Diagram parse error"),
    ],
)
def test_a_broken_link_or_diagram_fails_the_build(project, capsys, good, bad, message):
    (project / "docs/security.md").write_text(GUIDE.replace(good, bad))
    assert build(project, project / "site") != 0
    assert message in capsys.readouterr().err
