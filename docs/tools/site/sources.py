"""Copies the pages into the form that Sphinx needs.

README.md                      is the front page
docs/README.md                 gives the sidebar its groups and their pages
docs/NAME.md beside docs/NAME/ lists the pages of that directory, which the sidebar shows below it
a Mermaid block                becomes a picture for the light theme, and one for the dark
a link to another file         leads to a page that shows the file, so the site needs no repository beside it
"""

import os
import re
import shutil
from pathlib import Path
from typing import Final

from pygments.lexers import find_lexer_class_for_filename

from docs.tools.site import diagrams

_INDEX: Final = "docs/README.md"
# Code comes before links, because it can contain what looks like one.
_CODE_OR_LINK: Final = re.compile(
    r"^(?P<indent> *)```(?P<language>\w*)\n(?P<code>.*?)^ *```$|`[^`]+`|\]\((?P<path>[^)#:]+)(?P<anchor>#[^)]*)?\)",
    re.MULTILINE | re.DOTALL,
)
_IMAGES: Final = (".svg", ".png")
_HIDDEN_PAGE: Final = "---\norphan: true\nnosearch: true\n---\n"


class PageError(Exception):
    """A page has a broken link or diagram."""


def write_sources(root: Path, output: Path) -> None:
    """Write the sources of Sphinx for the project in `root`. Raises PageError."""
    _Sources(root.resolve(), output).write_pages()


class _Sources:
    def __init__(self, root: Path, output: Path) -> None:
        self._root = root
        self._output = output
        # For each file or directory of the project that the site has, its path in the output.
        self._copies = {page: output / "project" / page.name.lower() for page in root.glob("*.md")}
        self._copies |= {page: output / page.relative_to(root / "docs") for page in root.glob("docs/**/*.md")}
        self._copies |= {root / "README.md": output / "index.md", root / _INDEX: output / "contents.md"}

    def write_pages(self) -> None:
        for page, copy in list(self._copies.items()):
            text = self._converted(page)
            if page == self._root / "README.md":
                text += self._sidebar()
            elif page == self._root / _INDEX:
                text = _HIDDEN_PAGE + text
            elif page.with_suffix("").is_dir():
                text += _table_of_contents(text)
            _write(copy, text)

    def _sidebar(self) -> str:
        """Return a table of contents for each section of the index."""
        sections = re.split(r"(?m)^## ", self._converted(self._root / _INDEX))[1:]
        return "".join(_table_of_contents(section, f":caption: {section.splitlines()[0]}") for section in sections)

    def _converted(self, page: Path) -> str:
        text = page.read_text()

        def convert(match: re.Match[str]) -> str:
            line = text.count("\n", 0, match.start()) + 1
            try:
                if match["language"] == "mermaid":
                    return self._diagram(page, line, match["code"], match["indent"])
                if match["path"]:
                    return f"]({self._link(page, (page.parent / match['path']).resolve())}{match['anchor'] or ''})"
            except ValueError as error:
                raise PageError(f"{page.relative_to(self._root)}:{line}: {error}") from error
            return match[0]

        return _CODE_OR_LINK.sub(convert, text)

    def _diagram(self, page: Path, line: int, source: str, indent: str) -> str:
        lines = []
        for theme in diagrams.THEMES:
            picture = self._copies[page].with_name(f"{self._copies[page].stem}-{line}-{theme}.svg")
            _write(picture, diagrams.draw(source, theme))
            lines += [f"```{{image}} {picture.name}", f":class: diagram only-{theme}", ":alt: A diagram", "```"]
        return "\n".join(indent + each for each in lines)

    def _link(self, source: Path, target: Path) -> str:
        """Return the path from the copy of `source` to that of `target`, which is written if it is missing."""
        if target not in self._copies:
            if not (target.exists() and target.is_relative_to(self._root)):
                raise ValueError(f"the project has no {os.path.relpath(target, self._root)}")
            self._add(target)
        return os.path.relpath(self._copies[target], self._copies[source].parent)

    def _add(self, path: Path) -> None:
        name = path.relative_to(self._root).as_posix()
        # Some hosts of sites leave out names that begin with a dot.
        copy = self._output / "files" / re.sub(r"(^|/)\.", r"\1", name)
        if path.suffix in _IMAGES:
            self._copies[path] = copy
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(path, copy)
            return
        self._copies[path] = copy.with_name(f"{copy.name}.md")
        parts = [f"{_HIDDEN_PAGE}# `{name}`"]
        if path.is_file():
            parts.append(_listing(path))
        else:
            entries = sorted(each for each in path.iterdir() if not each.name.startswith((".", "__pycache__")))
            parts += [f"- [`{each.name}/`]({self._link(path, each)})" for each in entries if each.is_dir()]
            parts += [f"## `{each.name}`\n\n{_listing(each)}" for each in entries if each.is_file()]
        _write(self._copies[path], "\n\n".join(parts) + "\n")


def _table_of_contents(text: str, *options: str) -> str:
    """Return entries of the sidebar for the links that begin the rows of the tables in `text`."""
    entries = [f"{title} <{path}>" for title, path in re.findall(r"(?m)^\| \[(.+?)\]\((.+?)\)", text)]
    return "\n".join(["", "```{toctree}", ":hidden:", *options, "", *entries, "```", ""])


def _listing(file: Path) -> str:
    lexer = find_lexer_class_for_filename(file.name)
    language = lexer.aliases[0] if lexer else "text"
    # With `force`, a lexer that does not understand the file causes no warning.
    return f"``````{{code-block}} {language}\n:force:\n\n{file.read_text(errors='replace').rstrip()}\n``````"


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
