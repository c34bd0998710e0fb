"""Finds the usual guards in the source: refusals, redactions, and flags against links. No I/O."""

from __future__ import annotations

import ast
import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
REFUSALS = frozenset({"Refused", "PeerFault"})
"""The families of errors that refuse. Others report a slip of the user, or a fault of a machine."""
REDACTIONS = frozenset({"redact", "_redact", "redact_secrets", "redact_fields"})
"""Functions that redact, whether they are called or passed on."""
MASKED = "masked"
"""A function that redacts only where it is called, since variables have this name too."""
LINK_FLAGS = frozenset({"O_NOFOLLOW", "O_EXCL"})


@dataclass(frozen=True)
class Kind:
    """Two replacements for a guard's expression, which they call ``it``.

    Attributes:
        removed: Does what the code would do without the guard.
        watched: Does the same as the guard, and tells ``watch`` when the guard may have had an effect.
    """

    removed: str
    watched: str


REFUSAL = Kind("it and False", "it and watch.reach()")
REDACTION = Kind("lambda text, **options: text", "watch.changes_by(it)")
FLAGS = Kind(f"it & ~{os.O_NOFOLLOW | os.O_EXCL}", "watch.reach() and it")
NOT_FOLLOWING = Kind("True", "not watch.reach()")

Span = tuple[int, int, int | None, int | None]


def span_of(node: ast.expr) -> Span:
    return node.lineno, node.col_offset, node.end_lineno, node.end_col_offset


@dataclass(frozen=True)
class UsualGuard:
    """A guard that no list needs to name.

    Attributes:
        begin: Line and column of its ``if``, its keyword or its expression.
        span: Where the expression lies that its kind replaces.
    """

    file: str
    function: str
    kind: Kind
    begin: tuple[int, int]
    span: Span


def _name_of(node: ast.AST | None) -> str:
    """Return the last name of ``a``, ``a.b`` or ``a.b()``; empty for anything else."""
    if isinstance(node, ast.Call):
        return _name_of(node.func)
    if isinstance(node, ast.Attribute):
        return node.attr
    if isinstance(node, ast.Name):
        return node.id
    return ""


def _operands(node: ast.AST | None) -> set[str]:
    """Return the names in ``a | b | c``."""
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.BitOr):
        return _operands(node.left) | _operands(node.right)
    return {_name_of(node)}


def _members(body: list[ast.stmt], prefix: str = "") -> Iterator[tuple[str, ast.stmt]]:
    """Yield the classes, functions and assignments of a module and of its classes, with their qualified names."""
    for statement in body:
        if isinstance(statement, (ast.ClassDef, *FUNCTIONS)):
            yield prefix + statement.name, statement
        if isinstance(statement, ast.ClassDef):
            yield from _members(statement.body, f"{prefix}{statement.name}.")
        if isinstance(statement, ast.Assign):
            yield prefix + _name_of(statement.targets[0]), statement


def _origins(tree: ast.Module) -> Iterator[tuple[str, set[str]]]:
    """Yield each class with its bases, each function with what it returns, and each constant with its flags."""
    for name, member in _members(tree.body):
        if isinstance(member, ast.ClassDef):
            origins = {_name_of(base) for base in member.bases}
        elif isinstance(member, FUNCTIONS):
            origins = {_name_of(member.returns)}
        elif isinstance(member.value, (ast.BinOp, ast.Attribute)):
            origins = _operands(member.value)
        else:
            continue
        yield name.rpartition(".")[2], origins


def _with_derived(names: frozenset[str], origins: list[tuple[str, set[str]]]) -> frozenset[str]:
    while more := {name for name, its in origins if name not in names and its & names}:
        names |= more
    return names


@dataclass(frozen=True)
class _Finder:
    refusals: frozenset[str]
    flags: frozenset[str]

    def find(self, node: ast.AST) -> Iterator[tuple[Kind, ast.AST, ast.expr]]:
        """Yield the guards in and below a node: the kind, the node at which it begins, and the expression."""
        if isinstance(node, ast.expr) and _operands(node) & self.flags:
            yield FLAGS, node, node
            return
        if isinstance(node, ast.If):
            last = node.body[-1]
            if isinstance(last, ast.Raise) and _name_of(last.exc) in self.refusals:
                yield REFUSAL, node, node.test
        if isinstance(node, ast.keyword) and node.arg == "follow_symlinks" and ast.unparse(node.value) == "False":
            yield NOT_FOLLOWING, node, node.value
        if isinstance(node, ast.Call):
            if _name_of(node.func) == MASKED:
                yield REDACTION, node.func, node.func
            for part in (node.func, *node.args, *(keyword.value for keyword in node.keywords)):
                if not isinstance(part, ast.Call) and _name_of(part) in REDACTIONS:
                    yield REDACTION, part, part
        for child in ast.iter_child_nodes(node):
            yield from self.find(child)


def find_usual_guards(sources: Mapping[str, str], chosen: str = "") -> list[UsualGuard]:
    """Find the guards in the functions of a file or folder. ``sources`` has the texts of all modules by their paths."""
    # No tree is kept, since all of them together would slow each later fork.
    origins = {file: list(_origins(ast.parse(source))) for file, source in sources.items()}
    public = [(name, its) for found in origins.values() for name, its in found if not name.startswith("_")]
    refusals, flags = _with_derived(REFUSALS, public), _with_derived(LINK_FLAGS, public)
    guards = []
    for file, source in sources.items():
        if not file.startswith(chosen):
            continue
        finder = _Finder(_with_derived(refusals, origins[file]), _with_derived(flags, origins[file]))
        for name, member in _members(ast.parse(source).body):
            if not isinstance(member, FUNCTIONS):
                continue
            for statement in member.body:
                for kind, begin, expression in finder.find(statement):
                    guards.append(UsualGuard(file, name, kind, (begin.lineno, begin.col_offset), span_of(expression)))
    return guards
