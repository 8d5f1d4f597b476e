"""The pages name only links, files and commands that exist, the index lists them, and tests run their examples."""

import ast
import functools
import re
from pathlib import Path

import click
import pytest

from tests.support.manual import PAGES, ROOT, blocks
from trivet_deploy.cli.group import trivet
from trivet_node.config.settings import SETTINGS
from trivet_proxy.config import settings as proxy

INDEX = ROOT / "docs/README.md"
# Blocks in these languages show output, syntax, diagrams and signatures.
NOT_EXAMPLES = {"text", "mermaid", "pyi"}
# The sections with blocks that no test can run, and what runs their commands instead.
RUN_ELSEWHERE = {
    ("docs/tour.md", "Set up"): "`make test-all` makes the same installation",
    ("docs/drills.md", "Drill your own servers"): "docker/test_drill_on.py runs it in examples/compose/drill.sh",
}
# What `trivet node` and `trivet sentinel` take beside settings.
SERVER_FLAGS = {"--help", "--version", "--sentinel", "--include", "--user", "--rename-command"}


def name_of(page):
    return page.relative_to(ROOT).as_posix()


each_page = pytest.mark.parametrize("page", PAGES, ids=name_of)


@functools.cache
def prose(page):
    return re.sub(r"^ *```.*?^ *```", "", page.read_text(), flags=re.S | re.M)


@functools.cache
def anchors(page):
    headings = re.findall(r"^#+ (.*)", prose(page), re.M)
    return {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


def links(page):
    """Return the links within the project, each as its file and its anchor."""
    found = re.findall(r"\]\(([^)#:]*)(?:#([^)]*))?\)", re.sub(r"`[^`]+`", "", prose(page)))
    return [((page.parent / name).resolve() if name else page, anchor) for name, anchor in found]


def commands(page):
    """Return the code in the prose of a page, and the lines of its shell blocks."""
    found = [" ".join(code.split()) for code in re.findall(r"`([^`]+)`", prose(page))]
    for block in blocks(name_of(page)):
        lines = block.text.replace("\\\n", " ").splitlines()
        if block.language == "sh":
            found += [line.partition(" #")[0] for line in lines if not line.startswith("#")]
        elif block.language == "console":
            found += [line[2:].partition(" #")[0] for line in lines if line.startswith("$ ")]
    # What is in quotes is an argument, perhaps with the flags of another program.
    return [part.strip() for line in found for part in re.split(r"&&|[;|(]", re.sub(r"'.*?'|\".*?\"", "X", line))]


def unknown_word(words):
    """Return the first subcommand or flag after `trivet` that does not exist, or None."""
    # The rest is the command line of another program.
    words = words[: words.index("--")] if "--" in words else words
    flags = [word.partition("=")[0] for word in words if re.fullmatch(r"--?[a-z][\w-]*(=.*)?", word)]
    if words[0] in ("node", "sentinel"):
        return next((flag for flag in flags if flag[2:] not in SETTINGS and flag not in SERVER_FLAGS), None)
    if words[0] == "proxy":
        names = {*proxy.SETTINGS, *proxy.LISTS, *proxy.TLS_SETTINGS, "help", "version"}
        return next((flag for flag in flags if flag[2:] not in names), None)
    command = trivet
    for word in words:
        if not isinstance(command, click.Group) or not re.fullmatch(r"[a-z][a-z-]*", word):
            break
        command = command.get_command(click.Context(command), word)
        if command is None:
            return word
    known = {"--help", *(flag for each in command.params for flag in (*each.opts, *each.secondary_opts))}
    return next((flag for flag in flags if flag not in known), None)


@each_page
def test_links_lead_somewhere(page):
    broken = [
        f"{target}#{anchor}"
        for target, anchor in links(page)
        if not target.exists() or (anchor and anchor not in anchors(target))
    ]
    assert broken == []


def test_messages_and_comments_name_pages_that_exist():
    folders = ("node", "sentinel", "cluster_client", "deploy", "wire", "examples")
    files = [*ROOT.glob("*.yml"), *(path for folder in folders for path in (ROOT / folder).rglob("*.*"))]
    broken = [
        (name_of(path), name, anchor)
        for path in files
        if path.suffix in (".py", ".yml", ".yaml", ".conf", ".service", ".sh")
        for name, anchor in re.findall(r"(docs/[\w/-]+\.md)(?:#([\w-]+))?", path.read_text())
        if ROOT / name not in PAGES or (anchor and anchor not in anchors(ROOT / name))
    ]
    assert broken == []


def test_the_index_lists_each_page_once_in_its_groups():
    groups = ["Start", "Run", "Break", "Program", "Operate", "Reference", "Design"]
    assert re.findall(r"^## (.*)", INDEX.read_text(), re.M) == groups
    # The sidebar of the site has the links that begin a row. The specification lists its own pages.
    rows = INDEX.read_text() + (ROOT / "docs/specification.md").read_text()
    listed = [(INDEX.parent / name).resolve() for name in re.findall(r"^\| \[.+?\]\((.+?)\)", rows, re.M)]
    assert sorted([*listed, INDEX, ROOT / "README.md"]) == PAGES


@pytest.fixture(scope="module")
def sources():
    folders = ("node", "sentinel", "cluster_client", "deploy", "wire", "tests", "docs", "examples")
    return [str(path) for folder in folders for path in (ROOT / folder).rglob("*.*")]


@each_page
def test_named_sources_exist(page, sources):
    names = re.findall(r"`(\w+/[\w/]+\.(?:py|c|lua|json))`", prose(page))
    assert [name for name in names if not any(path.endswith(f"/{name}") for path in sources)] == []


@each_page
def test_named_commands_and_flags_exist(page):
    subcommands = "|".join(trivet.list_commands(click.Context(trivet)))
    # After another program, such as `docker run`, "trivet" can also be the name of an image or a namespace.
    call = re.compile(rf"(?:^(?:\w+=\S* )*(?:\S*bin/)?trivet | trivet (?=(?:{subcommands})(?![\w-])))(.+)")
    found = [match for command in commands(page) if (match := call.search(command))]
    assert [(match[0], word) for match in found if (word := unknown_word(match[1].split()))] == []


@pytest.mark.parametrize(
    ("command", "unknown"),
    [
        ("cluster rebalance --help", None),
        ("clutser", "clutser"),
        ("cluster rebalanse", "rebalanse"),
        ("up --sync --synk", "--synk"),
        ("node --port 1 --prot=2", "--prot"),
        ("proxy --port 1 --sentinel x", "--sentinel"),
    ],
)
def test_a_misspelled_command_is_found(command, unknown):
    assert unknown_word(command.split()) == unknown


@each_page
def test_named_make_targets_exist(page):
    targets = " ".join(re.findall(r"^([a-z][a-z -]*):(?!=)", (ROOT / "Makefile").read_text(), re.M)).split()
    calls = [match[1] for command in commands(page) if (match := re.match(r"make((?: [a-z][a-z-]*)+)", command))]
    assert [target for call in calls for target in call.split() if target not in targets] == []


@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_no_page_names_a_commit(page):
    assert re.findall(r"\b(?=\d*[a-f])(?=[a-f]*\d)[0-9a-f]{7,12}\b", prose(page)) == []


@pytest.fixture(scope="module")
def taken():
    """The page, language and sections of each call of examples() in the tests."""
    calls = []
    for path in (ROOT / "tests").rglob("*.py"):
        if path != Path(__file__) and "examples(" in (source := path.read_text()):
            for node in ast.walk(ast.parse(source)):
                is_call = isinstance(node, ast.Call) and ast.unparse(node.func).split(".")[-1] == "examples"
                if is_call and all(isinstance(each, ast.Constant) for each in node.args):
                    calls.append([each.value for each in node.args])
    return calls


def untested_sections(page, taken):
    return {
        block.section
        for block in blocks(page)
        if block.language not in NOT_EXAMPLES
        and not any(
            (name, language) == (page, block.language) and (not sections or block.section in sections)
            for name, language, *sections in taken
        )
    }


@each_page
def test_a_test_takes_each_example(page, taken):
    excepted = {section for name, section in RUN_ELSEWHERE if name == name_of(page)}
    assert untested_sections(name_of(page), taken) == excepted
