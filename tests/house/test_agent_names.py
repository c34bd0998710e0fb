"""Outside the agents' folders, the node's code asks for abilities and hardly names an agent.

Comments and sentences do not count. The packages below ``node`` cannot import the records; their tables of files and
words name agents among many other programs.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from node.base.agents.registry import NAMES, get_agent

NODE = Path(__file__).parents[2] / "node"
LINES_MAX = 25
"""What remains are released names of settings, files, options and operations."""
EXEMPT = ("base/agents/", "cli/demo/", "sessions/sample/", "cli/compat/", "cli/imports/")
"""The folders, the demo, and other tools' command lines and files."""
NAME = re.compile(f"(?i)(?<![a-z])({'|'.join(get_agent(name).program for name in NAMES)})(code)?(?![a-z])")


def texts_of(node: ast.AST) -> list[str]:
    return [text for _, value in ast.iter_fields(node) if isinstance(text := _decoded(value), str)]


def _decoded(value: object) -> object:
    return value.decode("latin-1") if isinstance(value, bytes) else value


def namings(node: ast.AST, *, is_compared: bool = False) -> Iterator[tuple[int, bool]]:
    """Yield the line of each name, and whether a comparison has it."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        return
    if any(NAME.search(text) and len(text.split()) < 3 for text in texts_of(node)):
        yield node.lineno, is_compared
    for child in ast.iter_child_nodes(node):
        yield from namings(child, is_compared=is_compared or isinstance(node, (ast.Compare, ast.MatchValue)))


def test_few_lines_name_an_agent_and_none_decides_by_the_name():
    found = [
        (f"{name}:{line}", is_compared)
        for path in NODE.rglob("*.py")
        if not (name := str(path.relative_to(NODE))).startswith(EXEMPT) and NAME.search(source := path.read_text())
        for line, is_compared in namings(ast.parse(source))
    ]
    assert [place for place, is_compared in found if is_compared] == []
    assert len(places := sorted(dict(found))) <= LINES_MAX, "\n".join(places)
