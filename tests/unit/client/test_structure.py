"""The structure of the client's core that docs/architecture.md promises."""

import ast
import graphlib
import inspect
from pathlib import Path

import pytest

import trivet_client
from trivet_client.core.batch import Batch
from trivet_client.core.link import TRANSITIONS, Link, LinkState

PACKAGE = Path(trivet_client.__file__).parent
CLASS_LINES_MAX = 300
# The names under which the client refers to a link. A test below keeps the list complete for parameters and attributes.
LINK_NAMES = {"link", "_link", "its_link", "held", "plain_link", "waiting", "spare", "first", "each", "_asked"}
MUTATORS = {"append", "add", "clear", "pop", "popleft", "popitem", "remove", "update", "extend", "move_to_end"}


@pytest.fixture(scope="module")
def core():
    return {path: ast.parse(path.read_text(encoding="utf-8")) for path in (PACKAGE / "core").rglob("*.py")}


def name_of(path):
    return ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts).removesuffix(".__init__")


def imports(tree):
    """Imports that are only for types count too."""
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom):
            yield from (node.module, *(f"{node.module}.{each.name}" for each in node.names))
        elif isinstance(node, ast.Import):
            yield from (each.name for each in node.names)


def fields_of_a_link():
    nodes = list(ast.walk(ast.parse(inspect.getsource(Link))))
    own = [each for each in nodes if isinstance(each, ast.Attribute) and ast.unparse(each.value) == "self"]
    return {each.attr for each in own if isinstance(each.ctx, ast.Store)} | set(vars(Link))


def writes_to_links(tree, fields):
    """Yield each assignment to an attribute of a link, and each change of a container that is one of its `fields`."""
    for node in ast.walk(tree):
        is_call = isinstance(node, ast.Attribute) and node.attr in MUTATORS
        is_store = isinstance(node, ast.Attribute | ast.Subscript) and not isinstance(node.ctx, ast.Load)
        target = node.value if is_call or isinstance(node, ast.Subscript) else node
        if (is_call or is_store) and isinstance(target, ast.Attribute):
            owner = ast.unparse(target.value).rpartition(".")[2]
            if owner.endswith("link") or (owner in LINK_NAMES and target.attr in fields):
                yield ast.unparse(node)


def test_the_core_has_no_circle(core):
    modules = {name_of(path): set(imports(tree)) for path, tree in core.items()}
    graphlib.TopologicalSorter({name: used & modules.keys() for name, used in modules.items()}).prepare()


def test_no_class_of_the_core_is_too_long(core):
    classes = [each for tree in core.values() for each in ast.walk(tree) if isinstance(each, ast.ClassDef)]
    assert [each.name for each in classes if each.end_lineno - each.lineno >= CLASS_LINES_MAX] == []


def test_features_are_no_subclasses():
    assert Batch.__subclasses__() == Link.__subclasses__() == []


def test_only_its_own_module_writes_the_fields_of_a_link():
    fields, others = fields_of_a_link(), set(PACKAGE.rglob("*.py")) - {PACKAGE / "core/link.py"}
    texts = {name_of(path): text for path in others if "link" in (text := path.read_text(encoding="utf-8"))}
    assert [(name, each) for name, text in texts.items() for each in writes_to_links(ast.parse(text), fields)] == []


@pytest.mark.parametrize(
    "line",
    ["link.anything = 1", "a, self.link.farewell = 1, 2", "watch.held.failure = None", "link._on_close.append(f)"],
)
def test_a_foreign_write_is_found(line):
    assert list(writes_to_links(ast.parse(line), fields_of_a_link()))


def test_the_names_of_links_are_known(core):
    for node in (each for tree in core.values() for each in ast.walk(tree)):
        if isinstance(node, ast.arg | ast.AnnAssign) and node.annotation is not None:
            name = node.arg if isinstance(node, ast.arg) else ast.unparse(node.target).removeprefix("self.")
            if ast.unparse(node.annotation).strip("'") in ("Link", "Link | None"):
                assert name in LINK_NAMES


def test_each_state_of_a_link_can_end_and_the_end_is_final():
    assert {state for state, targets in TRANSITIONS.items() if LinkState.CLOSED in targets} == set(TRANSITIONS)
    assert set(LinkState) - set(TRANSITIONS) == {LinkState.CLOSED}
