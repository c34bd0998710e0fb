"""Compiles the source with a probe at each condition: a function's start, each outcome of a branch, and a handler.

``python -m tests.support.queue.probes`` writes this byte code into ``__pycache__``, and ``--remove`` deletes it. Every
process that imports the source then marks what it reaches in one shared file, so a kill loses nothing, and no setting
has to pass through an agent, tmux or ``python -I``.
"""

from __future__ import annotations

import argparse
import ast
import importlib.util
import json
import marshal
import struct
from pathlib import Path
from typing import NamedTuple

from tests.support.queue.rooms import ROOT

FOLDER = ROOT / "build/conditions"
MARKS = FOLDER / "marks"
"""One byte for each condition."""
TABLE = FOLDER / "table.json"
MARKS_BYTES = 2**17
_PACKAGES = ("mesh", "node", "hive", "query")
_PROLOGUE = f"""
_reached_ = getattr(__import__("sys"), "_reached_", None)
if _reached_ is None:
    try:
        with open({str(MARKS)!r}, "r+b") as _marks_:
            _reached_ = __import__("mmap").mmap(_marks_.fileno(), {MARKS_BYTES})
    except (OSError, ValueError):
        _reached_ = bytearray({MARKS_BYTES})
    __import__("sys")._reached_ = _reached_
"""


class Condition(NamedTuple):
    file: str
    function: str
    line: int
    outcome: str


def read_table() -> list[Condition]:
    return [Condition(*row) for row in json.loads(TABLE.read_text())]


def _after_preamble(body: list[ast.stmt]) -> int:
    """Return the index behind a docstring and the imports from ``__future__``, which must stay first."""
    index = 0
    for statement in body:
        is_docstring = isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)
        is_future = isinstance(statement, ast.ImportFrom) and statement.module == "__future__"
        if not (is_docstring or is_future):
            break
        index += 1
    return index


class _Prober(ast.NodeTransformer):
    def __init__(self, file: str, table: list[Condition]) -> None:
        self._file = file
        self._table = table
        self._functions: list[str] = []

    def _number(self, line: int, outcome: str) -> int:
        self._table.append(Condition(self._file, ".".join(self._functions), line, outcome))
        return len(self._table) - 1

    def _probe(self, body: list[ast.stmt], place: ast.AST, outcome: str) -> None:
        if self._functions:
            (probe,) = ast.parse(f"_reached_[{self._number(place.lineno, outcome)}] = 1").body
            for part in ast.walk(probe):
                ast.copy_location(part, place)
            body.insert(_after_preamble(body), probe)

    def _probed(self, value: ast.expr, outcome: str) -> ast.expr:
        probe = ast.parse(f"_reached_.__setitem__({self._number(value.lineno, outcome)}, 1)", mode="eval").body
        for part in ast.walk(probe):
            ast.copy_location(part, value)
        return ast.copy_location(ast.BoolOp(ast.Or(), [probe, value]), value)

    def visit_FunctionDef(self, node: ast.FunctionDef | ast.AsyncFunctionDef) -> ast.AST:
        self._functions.append(node.name)
        self.generic_visit(node)
        self._probe(node.body, node, "called")
        self._functions.pop()
        return node

    visit_AsyncFunctionDef = visit_FunctionDef

    def visit_If(self, node: ast.If) -> ast.AST:
        self.generic_visit(node)
        self._probe(node.body, node, "true")
        self._probe(node.orelse, node, "false")
        return node

    def visit_IfExp(self, node: ast.IfExp) -> ast.AST:
        self.generic_visit(node)
        if self._functions:
            node.body = self._probed(node.body, "value if true")
            node.orelse = self._probed(node.orelse, "value if false")
        return node

    def visit_For(self, node: ast.For | ast.AsyncFor | ast.While) -> ast.AST:
        self.generic_visit(node)
        self._probe(node.body, node, "loop entered")
        return node

    visit_AsyncFor = visit_While = visit_For

    def visit_ExceptHandler(self, node: ast.ExceptHandler) -> ast.AST:
        self.generic_visit(node)
        self._probe(node.body, node, "caught")
        return node

    def visit_match_case(self, node: ast.match_case) -> ast.AST:
        self.generic_visit(node)
        self._probe(node.body, node.pattern, "matched")
        return node


def compile_with_probes(source: Path, file: str, table: list[Condition]) -> bytes:
    """Return the content of a ``.pyc`` that Python takes for the source's own. Adds its conditions to the table."""
    tree = _Prober(file, table).visit(ast.parse(source.read_bytes()))
    start = _after_preamble(tree.body)
    tree.body[start:start] = ast.parse(_PROLOGUE).body
    code = compile(tree, str(source), "exec", dont_inherit=True)
    facts = source.stat()
    return (
        importlib.util.MAGIC_NUMBER + struct.pack("<III", 0, int(facts.st_mtime), facts.st_size) + marshal.dumps(code)
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--remove", action="store_true", help="delete the byte code with the probes")
    is_removal = parser.parse_args().remove
    table: list[Condition] = []
    for source in sorted(path for package in _PACKAGES for path in (ROOT / package).rglob("*.py")):
        if "sample" in source.relative_to(ROOT).parts:
            continue
        cached = Path(importlib.util.cache_from_source(str(source)))
        cached.unlink(missing_ok=True)
        if not is_removal:
            cached.parent.mkdir(exist_ok=True)
            cached.write_bytes(compile_with_probes(source, source.relative_to(ROOT).as_posix(), table))
    if is_removal:
        return
    assert len(table) <= MARKS_BYTES, "raise MARKS_BYTES"
    FOLDER.mkdir(parents=True, exist_ok=True)
    TABLE.write_text(json.dumps(table))
    MARKS.write_bytes(bytes(MARKS_BYTES))
    MARKS.chmod(0o666)  # Some tests run nodes as another user.
    print(f"{len(table)} conditions have a probe")


if __name__ == "__main__":
    main()
