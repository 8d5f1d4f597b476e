"""Turns classes and functions with their docstrings into Markdown, for api_pages.py.

A docstring is Markdown, with one addition: a paragraph whose lines have two aligned columns becomes a table. A property
is described by its docstring, and another attribute by the comment above it.
"""

import ast
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

import griffe
from griffe import ParameterKind

_LINE_LENGTH: Final = 100
_COLUMNS: Final = re.compile(r"\S+(?: \S+)*?  +(?=\S)")
# These decorators turn a generator into a context manager.
_CONTEXT_MANAGERS: Final = {"block": "Block", "asynccontextmanager": "AsyncContextManager"}


def table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table without those columns that are empty in all rows."""
    rows = list(rows)
    used = [index for index in range(len(columns)) if any(row[index] for row in rows)]
    lines = [columns, ["---"] * len(columns), *rows]
    return "\n".join("| " + " | ".join(line[index].replace("|", r"\|") for index in used) + " |" for line in lines)


def code(value: object) -> str:
    return "" if value is None else f"`{value}`"


def one_line(text: str) -> str:
    return " ".join(text.split())


def docstring(member: griffe.Object) -> str:
    """Return the docstring of a member, or of the member that it overrides, or the comment above a field."""
    if member.docstring:
        # Outside code, Markdown would take two stars for emphasis.
        return re.sub(r"(`[^`]*`)|\*", lambda match: match[1] or r"\*", member.docstring.value)
    if member.is_attribute and member.lineno:
        above = "\n".join(member.lines_collection[member.filepath][: member.lineno - 1])
        comment = re.search(r"(\n *# .*)*\Z", above)
        if comment and comment[0]:
            return one_line(comment[0].replace("# ", ""))
    bases = member.parent.mro() if isinstance(member.parent, griffe.Class) else []
    return next((docstring(base.members[member.name]) for base in bases if member.name in base.members), "")


def description(member: griffe.Object, defaults: Mapping[str, str]) -> Iterator[str]:
    """Yield the paragraphs of a docstring. Raises ValueError if there is none."""
    if not (text := docstring(member)):
        raise ValueError(f"{member.path} is public, and needs a docstring")
    for paragraph in text.split("\n\n"):
        if rows := _rows(paragraph):
            cells = [(_names(names), _defaults(names, defaults), meaning) for names, meaning in rows]
            yield table(("name", "default", "meaning"), cells)
        else:
            yield paragraph


def summary(member: griffe.Object) -> str:
    """Return a docstring in one line, for a cell of a table."""
    parts = []
    for paragraph in docstring(member).split("\n\n"):
        parts += [f"{_names(names)}: {meaning.rstrip('.')}." for names, meaning in _rows(paragraph)] or [paragraph]
    return one_line(" ".join(parts))


def _rows(paragraph: str) -> list[tuple[str, str]]:
    """Return the rows of a paragraph with two columns, and none for another paragraph."""
    if not (first := _COLUMNS.match(paragraph)):
        return []
    rows = re.split(r"\n(?=\S)", paragraph)
    if any(row[first.end() - 1] != " " for row in rows):
        raise ValueError(f"the columns of this table in a docstring are not aligned:\n{paragraph}")
    return [(row[: first.end()].strip(), one_line(row[first.end() :])) for row in rows]


def _names(names: str) -> str:
    return ", ".join(map(code, names.split(", ")))


def _defaults(names: str, defaults: Mapping[str, str]) -> str:
    return ", ".join(dict.fromkeys(code(defaults[name]) for name in names.split(", ") if name in defaults))


def function_section(function: griffe.Function, heading: str) -> Iterator[str]:
    returns = str(function.returns)
    for decorator in function.decorators:
        if manager := _CONTEXT_MANAGERS.get(str(decorator.value)):
            returns = re.sub(r"^\w+", manager, returns)
    # The typed commands return a coroutine without being `async` themselves.
    is_async = returns.startswith("Result[") or ("async" in function.labels and "Async" not in returns)
    start = "@classmethod\n" * ("classmethod" in function.labels) + "async " * is_async + f"def {function.name}"
    yield heading
    yield _signature(start, function.parameters, f" -> {_result(returns)}")
    yield from description(function, _default_values(function.parameters))


def call(function: griffe.Function) -> tuple[str, str]:
    """Return a call without annotations, and the type of its result."""
    # The result of a function with overloads depends on its arguments.
    results = [_result(str(each.returns)) for each in function.overloads or [function]]
    alternatives = dict.fromkeys(each for result in results for each in _alternatives(ast.parse(result).body[0].value))
    return f"{function.name}({', '.join(_parameters(function.parameters, False))})", " | ".join(alternatives)


def _alternatives(union: ast.expr) -> list[str]:
    if isinstance(union, ast.BinOp):
        return _alternatives(union.left) + _alternatives(union.right)
    return [ast.unparse(union)]


def _result(annotation: str) -> str:
    # The locks are generic in the class of their leases.
    annotation = re.sub(r"\bL\b", "Lease", annotation)
    return re.sub(r"\bResult\[(.*)\]", r"\1", annotation)


def class_head(cls: griffe.Class, bases: Sequence[str], is_made_by_callers: bool) -> Iterator[str]:
    """Yield the heading, the constructor, the links to `bases` and the docstring of a class."""
    parameters = _constructor(cls) if is_made_by_callers else []
    yield f"## {cls.name}"
    if parameters:
        yield _signature(cls.name, parameters, "")
    if bases:
        yield f"Inherits from {', '.join(bases)}."
    yield from description(cls, _default_values(parameters))


def attribute_table(attributes: Iterable[griffe.Attribute], with_all_fields: bool) -> Iterator[str]:
    """Yield a table of the attributes that have a description, and perhaps of the other fields."""
    rows = [
        (code(each.name), code(each.annotation), summary(each))
        for each in attributes
        if docstring(each) or (with_all_fields and _is_field(each))
    ]
    if rows:
        yield table(("attribute", "type", "meaning"), rows)


def _is_field(member: griffe.Object) -> bool:
    """Return whether the body of a class declares the attribute, as attrs and NamedTuple want it."""
    is_declared = member.lines and member.lines[0].lstrip().startswith(f"{member.name}:")
    return bool(isinstance(member, griffe.Attribute) and is_declared)


def _constructor(cls: griffe.Class) -> list[griffe.Parameter]:
    if "__init__" in cls.all_members:
        return list(cls.all_members["__init__"].parameters)
    return [parameter for each in reversed([cls, *cls.mro()]) for parameter in _own_fields(each)]


def _own_fields(cls: griffe.Class) -> list[griffe.Parameter]:
    is_keyword_only = any("kw_only=True" in str(each.value) for each in cls.decorators)
    kind = ParameterKind.keyword_only if is_keyword_only else ParameterKind.positional_or_keyword
    return [
        griffe.Parameter(each.name, annotation=each.annotation, kind=kind, default=_field_default(each.value))
        for each in cls.members.values()
        if _is_field(each)
    ]


def _field_default(value: str | griffe.Expr | None) -> str | None:
    if isinstance(value, griffe.ExprCall) and str(value.function) == "field":
        value = next((each.value for each in value.arguments if each.name == "default"), None)
    return None if value is None else re.sub(r"^Factory\(.*", "...", str(value))


def _default_values(parameters: Iterable[griffe.Parameter]) -> dict[str, str]:
    return {each.name: str(each.default) for each in parameters if _has_default(each) and each.default != "..."}


def _has_default(parameter: griffe.Parameter) -> bool:
    return parameter.default is not None and parameter.kind not in (
        ParameterKind.var_positional,
        ParameterKind.var_keyword,
    )


def _parameters(parameters: Iterable[griffe.Parameter], with_annotations: bool) -> Iterator[str]:
    has_star = False
    for each in parameters:
        if each.name in ("self", "cls"):
            continue
        if each.kind is ParameterKind.keyword_only and not has_star:
            yield "*"
        has_star |= each.kind in (ParameterKind.keyword_only, ParameterKind.var_positional)
        text = {ParameterKind.var_positional: "*", ParameterKind.var_keyword: "**"}.get(each.kind, "") + each.name
        if with_annotations:
            text += f": {each.annotation}"
        if _has_default(each):
            text += f" = {each.default}" if with_annotations else f"={each.default}"
        yield text


def _signature(start: str, parameters: Iterable[griffe.Parameter], end: str) -> str:
    shown = list(_parameters(parameters, True))
    text = f"{start}({', '.join(shown)}){end}"
    if len(text) > _LINE_LENGTH:
        text = "\n".join([f"{start}(", *(f"    {each}," for each in shown), f"){end}"])
    return f"```pyi\n{text}\n```"
