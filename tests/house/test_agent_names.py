"""Outside the agents' folders, the code asks for abilities and hardly names an agent.

Comments do not count, nor do the node's sentences. The packages below ``node`` cannot import the records; their tables
of files and words name agents among many other programs, and each such line counts.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base.agents.registry import NAMES, get_agent

ROOT = Path(__file__).parents[2]
LINES_MAX = {"node": 15, "mesh": 4, "hive": 7, "query": 12}
"""What remains in ``node`` are mostly released names of settings, files, options and operations."""
EXEMPT = (
    "base/agents/",
    "cli/commands/demo/",
    "cli/commands/doctor/drill",
    "sessions/sample/",
    "cli/compat/",
    "cli/commands/self/imports/",
)
"""The folders, the demo, and other tools' command lines and files."""
NAME = re.compile(f"(?i)(?<![a-z\\]])({'|'.join(get_agent(name).program for name in NAMES)})(code)?(?![a-z])")


def texts_of(node: ast.AST) -> list[str]:
    return [text for _, value in ast.iter_fields(node) if isinstance(text := _decoded(value), str)]


def _decoded(value: object) -> object:
    return value.decode("latin-1") if isinstance(value, bytes) else value


def namings(node: ast.AST, *, has_sentences: bool, is_compared: bool = False) -> Iterator[tuple[ast.AST, bool]]:
    """Yield each piece of code with a name, and whether a comparison has it."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        return
    if any(NAME.search(text) and not (has_sentences and len(text.split()) > 2) for text in texts_of(node)):
        yield node, is_compared
    is_compared = is_compared or isinstance(node, (ast.Compare, ast.MatchValue))
    for child in ast.iter_child_nodes(node):
        yield from namings(child, has_sentences=has_sentences, is_compared=is_compared)


@pytest.mark.parametrize("package", LINES_MAX)
def test_few_lines_name_an_agent_and_none_decides_by_the_name(package):
    found = []
    for path in (ROOT / package).rglob("*.py"):
        name, source = str(path.relative_to(ROOT / package)), path.read_text()
        if name.startswith(EXEMPT) or not NAME.search(source):
            continue
        lines = source.split("\n")
        for node, is_compared in namings(ast.parse(source), has_sentences=package == "node"):
            named = [line for line in range(node.lineno, node.end_lineno + 1) if NAME.search(lines[line - 1])]
            found += [(f"{name}:{line}", is_compared) for line in named or [node.lineno]]
    assert [place for place, is_compared in found if is_compared] == []
    assert len(places := sorted(dict(found))) <= LINES_MAX[package], "\n".join(places)
