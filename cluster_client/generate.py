"""Writes the forms of the client that follow from its async code: `python cluster_client/generate.py [--check]`.

Stubs. The typed commands run unchanged in async clients, blocking clients and pipelines. Only the type of their results
differs, so the other two forms are stubs for type checkers and editors.

Blocking copies. Each module of BLOCKING_MODULES has a copy without `async` and `await` in `trivet_client/sync/`.
The classes for redis-py have theirs in `trivet_client/redis_py/`, because they need that library.
"""

import argparse
import ast
import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from ruff import find_ruff_bin

PACKAGE: Final = Path(__file__).resolve().parent / "trivet_client"

# Paths in the package, such as "client.py" or "recipes/lock.py".
BLOCKING_MODULES: Final[tuple[str, ...]] = (
    "__init__.py",
    "across_slots.py",
    "broadcast.py",
    "client.py",
    "connection.py",
    "cursors.py",
    "dispatcher.py",
    "pipeline.py",
    "runner.py",
    "scan_marks.py",
    "scans.py",
    "scripts.py",
    "sentinel.py",
    "subscription.py",
    "transaction.py",
    # Both forms use the one `recipes/shared/`.
    *sorted(f"recipes/{path.name}" for path in (PACKAGE / "recipes").glob("*.py")),
)

# The modules of `redis_py/` with a copy in `redis_py/blocking/`.
REDIS_PY_MODULES: Final = ("conversation", "runner", "sources", "subscriptions", "transactions")

# The blocking forms of these modules are not generated.
WRITTEN_TWICE: Final = ("runtime.py", "tasks.py")

BLOCKING_NAMES: Final = {
    "__aenter__": "__enter__",
    "__aexit__": "__exit__",
    "__aiter__": "__iter__",
    "__anext__": "__next__",
    "aclose": "close",
    "aclosing": "closing",
    "aiter": "iter",
    "anext": "next",
    "asynccontextmanager": "contextmanager",
    "enter_async_context": "enter_context",
    "push_async_callback": "callback",
    "AbstractAsyncContextManager": "AbstractContextManager",
    "AsyncExitStack": "ExitStack",
    "AsyncGenerator": "Generator",
    "AsyncIterable": "Iterable",
    "AsyncIterator": "Iterator",
    "StopAsyncIteration": "StopIteration",
}

_HEADER: Final = "# Generated from "


def generated_files() -> dict[Path, str]:
    """Return the text that each generated file must have."""
    files = {
        "commands/blocking.pyi": ("commands/", _commands_stub("BlockingCommands", "{}")),
        "commands/queued.pyi": ("commands/", _commands_stub("QueuedCommands", "Promise[{}]")),
    }
    for name in BLOCKING_MODULES:
        files[f"sync/{name}"] = name, blocking_copy((PACKAGE / name).read_text(), BLOCKING_MODULES + WRITTEN_TWICE)
    # As in redis-py, the package itself has the blocking classes.
    files["redis_py/__init__.py"] = _redis_py_copy("asyncio")
    files["redis_py/blocking/__init__.py"] = "redis_py/", '"""The blocking forms of the modules behind the classes."""'
    for name in REDIS_PY_MODULES:
        files[f"redis_py/blocking/{name}.py"] = _redis_py_copy(name)
    return {
        PACKAGE / name: formatted(f"{_HEADER}trivet_client/{origin} by generate.py. Do not edit.\n{text}", name)
        for name, (origin, text) in files.items()
    }


def _redis_py_copy(module: str) -> tuple[str, str]:
    """Return the path of a module of `redis_py/`, and its blocking form."""
    path = f"redis_py/{module}.py"
    source = re.sub(r"\bredis\.asyncio\b", "redis", (PACKAGE / path).read_text())
    source = re.sub(rf"\bredis_py\.(?=(?:{'|'.join(REDIS_PY_MODULES)}) import)", "redis_py.blocking.", source)
    return path, blocking_copy(source, BLOCKING_MODULES + WRITTEN_TWICE)


def blocking_copy(source: str, blocking_modules: Iterable[str]) -> str:
    """Return the blocking form of a module. It imports the blocking forms of `blocking_modules`."""
    source = re.sub(r"\b(?:async|await) ", "", _without_parentheses_around_await(source))
    source = re.sub(r"\w+", lambda word: BLOCKING_NAMES.get(word[0], word[0]), source)
    source = _replace_generic(source, "Awaitable|Result", "{}")
    source = re.sub(r"\bCommands(?=\[|\.\w)", "BlockingCommands", source)
    source = source.replace(".commands import Commands\n", ".commands.blocking import BlockingCommands\n")
    modules = {name.removesuffix(".py").removesuffix("/__init__").replace("/", ".") for name in blocking_modules}

    def blocking_import(statement: re.Match[str]) -> str:
        indent, module, names = statement.groups()
        lines = []
        for name in re.findall(r"\w+(?: as \w+)?", names):
            has_copy = not modules.isdisjoint([module[1:], f"{module}.{name.split()[0]}"[1:]])
            lines.append(f"{indent}from trivet_client{'.sync' if has_copy else ''}{module} import {name}")
        return "\n".join(lines)

    return re.sub(r"(?m)^( *)from trivet_client([\w.]*) import (\([^)]*\)|[\w, ]*\w)", blocking_import, source)


def formatted(source: str, name: str) -> str:
    """Return the source of the package's file `name`, formatted, with sorted imports and without unused ones."""
    # Without this, ruff takes a module that has not been generated yet for another project's.
    first_party = "--config=lint.isort.known-first-party=['trivet_*']"
    for command in (["check", "--fix-only", first_party, "--select", "I,F401,F811,UP034"], ["format"]):
        ruff = [find_ruff_bin(), *command, "--quiet", "--stdin-filename", str(PACKAGE / name)]
        source = subprocess.check_output(ruff, input=source, encoding="utf-8", cwd=PACKAGE)
    return source


def _without_parentheses_around_await(source: str) -> str:
    """Change `(await f()).x` to `await f().x`. The formatter would keep the parentheses."""
    for node in ast.walk(ast.parse(original := source)):
        if isinstance(node, ast.Attribute | ast.Subscript) and isinstance(node.value, ast.Await):
            awaited = ast.get_source_segment(original, node.value) or ""
            source = re.sub(rf"(?<![\w)\]])\(({re.escape(awaited)})\)(?=[.\[])", r"\1", source)
    return source


def _replace_generic(source: str, names: str, template: str) -> str:
    """Replace `Name[T]` by `template`, with T in its braces. `names` is a regular expression."""
    pattern, position = re.compile(rf"\b(?:{names})\["), 0
    while start := pattern.search(source, position):
        position = start.start()
        end, depth = start.end(), 1
        while depth:
            depth += {"[": 1, "]": -1}.get(source[end], 0)
            end += 1
        source = source[: start.start()] + template.format(source[start.end() : end - 1].strip()) + source[end:]
    return source


def _commands_stub(name: str, result: str) -> str:
    """Return a stub of `Commands` and its bases. The class is called `name`, and `result` replaces `Result[{}]`."""
    imports = ["from abc import ABCMeta", "from trivet_client.promise import Promise"]
    classes: list[ast.ClassDef] = []
    # Base classes come before the classes that inherit from them.
    order = {"base": 0, "__init__": 2}
    for path in sorted((PACKAGE / "commands").glob("*.py"), key=lambda path: (order.get(path.stem, 1), path)):
        if path.stem in ("blocking", "queued"):
            continue
        for node in ast.parse(path.read_text()).body:
            match node:
                case ast.ClassDef() if node.name.endswith(("Commands", "CommandRunner")):
                    classes.append(_class_stub(node))
                case ast.Import() | ast.ImportFrom():
                    imports.append(ast.unparse(node))
                case ast.ClassDef(name=defined) | ast.Assign(targets=[ast.Name(id=defined)]) if defined[0] != "_":
                    imports.append(f"from trivet_client.commands.{path.stem} import {defined}")
    body = _replace_generic("\n".join(ast.unparse(node) for node in classes), "Result", result)
    body = re.sub(r"\b(\w+Commands|CommandRunner)(?=[(\[])", r"_\1", body).replace("class Commands(", f"class {name}(")
    return "\n".join([*dict.fromkeys(imports), body])


def _class_stub(node: ast.ClassDef) -> ast.ClassDef:
    """Remove the methods' code. The first overload of a method gets the docstring of its implementation."""
    # In a stub, an abstract class must say so itself.
    node.keywords = [ast.keyword("metaclass", ast.Name("ABCMeta"))]
    first_overloads: dict[str, ast.FunctionDef] = {}
    for method in [each for each in node.body if isinstance(each, ast.FunctionDef)]:
        method.body = method.body[:1] if ast.get_docstring(method) else [ast.Expr(ast.Constant(...))]
        if "overload" in map(ast.unparse, method.decorator_list):
            first_overloads.setdefault(method.name, method)
        elif method.name in first_overloads:
            first_overloads[method.name].body = method.body
            node.body.remove(method)
    return node


def main() -> None:
    parser = argparse.ArgumentParser(description="Write the client's stubs and blocking modules.")
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if a file is out of date")
    check = parser.parse_args().check
    wanted = generated_files()
    sources = {path: path.read_text() for path in PACKAGE.rglob("*") if path.suffix in (".py", ".pyi")}
    present = {path: text for path, text in sources.items() if text.startswith(_HEADER)}
    outdated = sorted(path for path in wanted | present if wanted.get(path) != present.get(path))
    if check and outdated:
        names = ", ".join(str(path.relative_to(PACKAGE)) for path in outdated)
        sys.exit(f"Out of date: {names}. Run `python cluster_client/generate.py`.")
    for path in outdated:
        if path in wanted:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(wanted[path])
        else:
            path.unlink()


if __name__ == "__main__":
    main()
