"""What the text of a query means in each dialect. The plain scan shares the parser, and so cannot check it."""

import math

import pytest

from trivet_node.search.definitions import parse_create
from trivet_node.search.query import tree
from trivet_node.search.query.options import QueryOptions
from trivet_node.search.query.parser import parse_query
from trivet_wire.errors import CommandError

DEFINITION = parse_create(
    b"FT.CREATE index SCHEMA f TEXT g TEXT t TAG c TAG CASESENSITIVE INDEXEMPTY INDEXMISSING n NUMERIC p GEO "
    b"v VECTOR HNSW 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2".split()
)
PARAMETERS = {b"word": b"Hello World", b"five": b"5", b"open": b"(5", b"blob": b"ab", b"long": b"abc"}


def parsed(text: str, dialect: int = 2) -> tree.Query:
    options = QueryOptions(dialect)
    options.parameters = PARAMETERS
    return parse_query(DEFINITION, text.encode(), options)


def shown(node: tree.Node) -> str:
    if isinstance(node, tree.And | tree.Or):
        text = (" " if isinstance(node, tree.And) else "|").join(map(shown, node.children))
        return f"<{text}>" if isinstance(node, tree.And) and node.is_phrase else f"({text})"
    if isinstance(node, tree.Not | tree.Maybe):
        return ("-" if isinstance(node, tree.Not) else "~") + shown(node.child)
    if isinstance(node, tree.Word | tree.Words):
        fields = {(0, 1): "", (0,): "f:", (1,): "g:", (): "none:"}[node.positions]
        return fields + (node.text.decode() if isinstance(node, tree.Word) else shown_pattern(node.pattern))
    if isinstance(node, tree.Tags):
        return "{" + ",".join([*(tag.decode() for tag in node.tags), *map(shown_pattern, node.patterns)]) + "}"
    return f"[{node.low:g} {node.high:g}]" if isinstance(node, tree.Range) else type(node).__name__


def shown_pattern(pattern: tree.Pattern) -> str:
    return ["{}*", "*{}", "*{}*", "w'{}'", "{}~" + str(pattern.edits)][pattern.kind].format(pattern.text.decode())


@pytest.mark.parametrize(
    ("text", "old", "new"),
    [
        ("-x y", "-(x y)", "(-x y)"),
        ("~x y", "~(x y)", "(~x y)"),
        ("-x -y", "(-x -y)", "(-x -y)"),
        ("-x|y", "-(x|y)", "(-x|y)"),
        ("-x yy*", "-(x yy*)", "-(x yy*)"),
        ("@f:x y", "(f:x f:y)", "(f:x y)"),
        ("@f:x|y", "(f:x|f:y)", "(f:x|y)"),
        ("@f:x @g:y", "(f:x g:y)", "(f:x g:y)"),
        ("@f:x | @g:y", "(f:x|none:y)", "(f:x|g:y)"),
        ("@f|g:x", "x", "x"),
        ("x y|z", "((x y)|z)", "((x y)|z)"),
        ("x|y z", "(x|(y z))", "(x|(y z))"),
        ("(x) y|z", "(x (y|z))", "((x y)|z)"),
        ("@t:{x} | @t:{y} @n:[1 2]", "(({x}|{y}) [1 2])", "({x}|({y} [1 2]))"),
        ("-@t:{x} @n:[1 2]", "-({x} [1 2])", "(-{x} [1 2])"),
        ('"X the y"', "<x y>", "<x y>"),
        ('"x-y"', None, "<x y>"),
        ("'x y'", "(x y)", "<x y>"),
        ("w'x?*'", None, "w'x?*'"),
        ("(*)", None, "Everything"),
        ("$word", None, "hello world"),
        ("@nope:{x} y", "(Nothing y)", None),
        ("@n:{x}", "Nothing", None),
        ("@f:(@n:[1 2])", "[1 2]", None),
        ("@n:[5]", None, "[5 5]"),
        ("@n:[-$five $five]", None, "[-5 5]"),
        ("@n != 5", None, "-[5 5]"),
        ("@n>=$five", None, "[5 inf]"),
        ('@c:{"A-b.c" | ""}', None, "{A-b.c,}"),
        ("@t:{$word}", None, "{hello world}"),
        ("ismissing(@c)", None, "Missing"),
    ],
)
def test_dialects(text: str, old: str | None, new: str | None) -> None:
    for dialect, expected in ((1, old), (2, new), (3, new)):
        if expected is None:
            with pytest.raises(CommandError):
                parsed(text, dialect)
        else:
            assert shown(parsed(text, dialect).root) == expected


@pytest.mark.parametrize("dialect", [1, 2])
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("*", "Everything"),
        ("", "Nothing"),
        ("the", "Nothing"),
        ("-the", "Nothing"),
        ("The x|and", "x"),
        ("--x", "x"),
        ("x.y,ÄÖ", "(x y äö)"),
        (r"x\-y x\ y", "(x-y x y)"),
        ("1.5 15x info", "(1.5 15x info)"),
        ("xx* *yy *zz* %%x%%", "(xx* *yy *zz* x~2)"),
        (r"@t:{ A\-b | two  words | the | xy* }", "{a-b,two words,the,xy*}"),
        ("@c:{Ab}", "{Ab}"),
        ("@n:[-inf +inf]", "[-inf inf]"),
        ("@n:[-1.5 1e3]", "[-1.5 1000]"),
        ("@n:[(5 5]", "Nothing"),
        ("@p:[1 2 3 KM]", "Circle"),
    ],
)
def test_all_dialects(text: str, expected: str, dialect: int) -> None:
    assert shown(parsed(text, dialect).root) == expected


@pytest.mark.parametrize("text", ["@n:[(5 inf]", "@n:[($five inf]", "@n:[$open inf]", "@n>5"])
def test_an_exclusive_bound_is_the_next_double(text: str) -> None:
    root = parsed(text).root
    assert isinstance(root, tree.Range)
    assert (root.low, root.high) == (math.nextafter(5, 6), math.inf)


def test_attributes_belong_to_the_operand_before_them() -> None:
    root = parsed("z (x y)=>{$weight: 2; $slop: $five; $inorder: true;}").root
    assert isinstance(root, tree.And)
    inner = root.children[1]
    assert isinstance(inner, tree.And)
    assert [(each.weight, each.slop, each.in_order) for each in (root, inner)] == [(1, -1, False), (2, 5, True)]


@pytest.mark.parametrize(
    ("text", "root", "names"),
    [
        ("*=>[KNN 5 @v $blob]", "Everything", [b"__v_score"]),
        ("@t:{x}=>[knn $five @v $blob EF_RUNTIME $five AS d]", "{x}", [b"d"]),
        ("(x y)=>[KNN 5 @v $blob]=>{$yield_distance_as: d; $EF_RUNTIME: 9}", "(x y)", [b"d"]),
        ("@v:[VECTOR_RANGE 1 $blob]=>{$YIELD_DISTANCE_AS: r}=>[KNN 5 @v $blob AS d]", "VectorRange", [b"r", b"d"]),
    ],
)
def test_nearest(text: str, root: str, names: list[bytes]) -> None:
    query = parsed(text)
    assert query.nearest is not None
    assert (shown(query.root), query.nearest.count, query.distance_names) == (root, 5, names)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("x)", "Syntax error at offset 1 near )"),
        ("(x", "Syntax error at offset 1 near x"),
        ("@t:{x-y}", "Syntax error at offset 5"),
        ("x *", "Syntax error"),
        ("@nope:x", "Unknown field at offset 0 near nope"),
        ("@t:x", "Expected a TEXT field at offset 0 near t"),
        ("$nope", "No such parameter `nope`"),
        ("@n:[$word 1]", "Invalid numeric value (Hello World) for parameter `word`"),
        ('@t:{""}', "Use `INDEXEMPTY`"),
        ("ismissing(@t)", "'ismissing' requires defining the field with 'INDEXMISSING'"),
        ("@p:[1 2 3 parsec]", "Invalid GeoFilter unit"),
        ("@p:[1 89 3 m]", "Invalid GeoFilter lat/lon"),
        ("x=>{$colour: 1}", "Invalid attribute colour"),
        ("x=>{$weight: -1}", "Invalid value (-1) for `weight`"),
        ("x=>{$phonetic: true}", "ERR Trivet does not support $phonetic"),
        ("@p:[WITHIN $word]", "ERR Trivet does not support queries on GEOSHAPE"),
        ("x y=>[KNN 1 @v $blob]", "Syntax error"),
        ("*=>[KNN -1 @v $blob]", "Syntax error"),
        ("*=>[KNN 1 @v $long]", "Error parsing vector similarity query: query vector blob size (3) does not match"),
        ("*=>[KNN 1 @v $blob SPEED 3]", "Invalid option"),
        ("*=>[KNN 1 @v $blob AS n]", "Property `n` already exists in schema"),
        ("@v:[VECTOR_RANGE -1 $blob]", "Error parsing vector similarity query: negative radius"),
        pytest.param("(" * 101 + "x" + ")" * 101, "ERR A query is limited to 100 levels", id="parentheses"),
        pytest.param("~" * 5000 + "x", "ERR A query is limited to 100 levels", id="signs"),
        pytest.param("|" * 100_001, "ERR A query is limited to 100000 words", id="tokens"),
        pytest.param("x" * (4 * 1024 * 1024 + 1), "ERR A query is limited to 4194304 bytes", id="bytes"),
        pytest.param("x" * 1025 + "*", "ERR A prefix, suffix, wildcard or fuzzy word is limited", id="pattern"),
    ],
)
def test_errors(text: str, error: str) -> None:
    with pytest.raises(CommandError) as raised:
        parsed(text)
    assert raised.value.text.decode().startswith(error)


@pytest.mark.parametrize("dialect", [1, 2])
@pytest.mark.parametrize("separator", [" ", "|"])
def test_a_long_list_is_not_nested(dialect: int, separator: str) -> None:
    root = parsed(separator.join(map(str, range(500))), dialect).root
    assert isinstance(root, tree.And | tree.Or)
    assert len(root.children) == 500
