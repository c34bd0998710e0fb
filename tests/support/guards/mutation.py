"""Compiles a function without its guard. No I/O."""

from __future__ import annotations

import ast
import functools
from collections.abc import Iterator, Mapping
from types import CodeType

from tests.support.guards.table import Guard
from tests.support.guards.usual import FUNCTIONS, UsualGuard, span_of


class Outdated(Exception):
    """The list of guards no longer fits the source."""


def _definitions(body: list[ast.stmt], name: str) -> Iterator[ast.stmt]:
    first, _, rest = name.partition(".")
    for statement in body:
        if isinstance(statement, FUNCTIONS) and statement.name == name:
            yield statement
        elif isinstance(statement, ast.ClassDef) and statement.name == first:
            yield from _definitions(statement.body, rest)


@functools.lru_cache(maxsize=32)
def _statements(source: str) -> list[ast.stmt]:
    return ast.parse(source).body


def _lines_for(body: list[ast.stmt], name: str, lines: list[str]) -> Iterator[tuple[int, str]]:
    """Yield the numbered lines that a function needs to compile: its own, its classes' names, and future imports."""
    first, _, rest = name.partition(".")
    for statement in body:
        if isinstance(statement, ast.ClassDef) and statement.name == first and any(_definitions(statement.body, rest)):
            yield statement.lineno, f"{' ' * statement.col_offset}class {first}:"
            yield from _lines_for(statement.body, rest, lines)
        elif isinstance(statement, FUNCTIONS) and statement.name == name:
            start = min(node.lineno for node in (statement, *statement.decorator_list))
            yield from enumerate(lines[start - 1 : statement.end_lineno], start)
        elif isinstance(statement, ast.ImportFrom) and statement.module == "__future__":
            yield statement.lineno, ast.unparse(statement)


def _excerpt(source: str, name: str) -> str:
    """Empty the lines that a function does not need, since a whole module for each guard is slow to compile."""
    kept = dict(_lines_for(_statements(source), name, source.split("\n")))
    return "".join(f"{kept.get(number, '')}\n" for number in range(1, max(kept, default=0) + 1))


def _remove_statement(function: ast.stmt, line: int, column: int) -> None:
    for parent in ast.walk(function):
        for field in ("body", "orelse", "finalbody"):
            block = getattr(parent, field, None)
            if not isinstance(block, list):
                continue
            for index, statement in enumerate(block):
                if (statement.lineno, statement.col_offset) != (line, column):
                    continue
                if isinstance(statement, ast.If):
                    statement.test = ast.copy_location(ast.Constant(False), statement.test)
                else:
                    block[index] = ast.copy_location(ast.Pass(), statement)
                return
    raise Outdated("the code begins no statement")


def _find(source: str, body: list[ast.stmt], guard: Guard) -> tuple[ast.stmt, int]:
    """Return the function of a guard, and the offset of the guard in the source."""
    lines = source.split("\n")
    found = []
    for function in _definitions(body, guard.function):
        start = sum(len(line) + 1 for line in lines[: function.lineno - 1])
        text = "\n".join(lines[function.lineno - 1 : function.end_lineno])
        found += [(function, start + text.find(guard.code))] * text.count(guard.code)
    if len(found) != 1:
        raise Outdated(f"the function has the code {len(found)} times")
    return found[0]


def _code_of(module: CodeType, name: str, line: int) -> CodeType:
    waiting = [module]
    while waiting:
        code = waiting.pop()
        if (code.co_qualname, code.co_firstlineno) == (name, line):
            return code
        waiting += [constant for constant in code.co_consts if isinstance(constant, CodeType)]
    raise Outdated("the function is gone")


def _compile(tree: ast.Module, function: ast.stmt, name: str, path: str) -> CodeType:
    first_line = min(node.lineno for node in (function, *function.decorator_list))
    return _code_of(compile(tree, path, "exec", dont_inherit=True), name, first_line)


def _position_after(text: str) -> tuple[int, int]:
    return text.count("\n") + 1, len(text.rpartition("\n")[2].encode())


def begin_of(guard: Guard, source: str) -> tuple[int, int]:
    """Return the line and the column at which a guard's code begins."""
    _, offset = _find(source, _statements(source), guard)
    return _position_after(source[:offset])


def compile_without(guard: Guard, source: str, path: str) -> CodeType:
    """Return the code of a guard's function without the guard."""
    source = _excerpt(source, guard.function)
    tree = ast.parse(source)
    function, offset = _find(source, tree.body, guard)
    before, after = source[:offset], source[offset + len(guard.code) :]
    if guard.instead is None:
        _remove_statement(function, *_position_after(before))
    else:
        try:
            tree = ast.parse(before + guard.instead + after)
        except SyntaxError as error:
            raise Outdated(f"the replacement is no Python: {error.msg}") from None
    return _compile(tree, function, guard.function, path)


class _Fill(ast.NodeTransformer):
    """Puts an expression in the place of the name ``it``."""

    def __init__(self, expression: ast.expr) -> None:
        self._expression = expression

    def visit_Name(self, node: ast.Name) -> ast.expr:
        return self._expression if node.id == "it" else node


class _Replace(ast.NodeTransformer):
    def __init__(self, replacements: Mapping[UsualGuard, str]) -> None:
        self._texts = {guard.span: text for guard, text in replacements.items()}

    def visit(self, node: ast.AST) -> ast.AST:
        self.generic_visit(node)
        if not isinstance(node, ast.expr) or span_of(node) not in self._texts:
            return node
        replacement = ast.parse(self._texts.pop(span_of(node)), mode="eval").body
        for part in ast.walk(replacement):
            ast.copy_location(part, node)
        return _Fill(node).visit(replacement)


def compile_with(replacements: Mapping[UsualGuard, str], source: str, path: str) -> CodeType:
    """Return the code of a function in which the expressions of some of its guards are replaced."""
    guard = next(iter(replacements))
    tree = ast.parse(_excerpt(source, guard.function))
    function = next(found for found in _definitions(tree.body, guard.function) if guard.begin[0] <= found.end_lineno)
    _Replace(replacements).visit(function)
    return _compile(tree, function, guard.function, path)
