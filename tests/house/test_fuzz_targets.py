"""Every function that takes anything from outside is fuzzed: one table leads from its name to how."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from tests.fuzz.table import TARGETS, functions_of

ROOT = Path(__file__).parents[2]
PACKAGES = ("mesh", "node", "hive", "query")


def untrusted(body: list[ast.stmt], before: str) -> Iterator[str]:
    """Name every function ``*_untrusted``, in classes too; a Protocol only says what another class does."""
    for item in body:
        if isinstance(item, ast.ClassDef) and not any(
            isinstance(base, ast.Name) and base.id == "Protocol" for base in item.bases
        ):
            yield from untrusted(item.body, f"{before}.{item.name}")
        if isinstance(item, (ast.FunctionDef, ast.AsyncFunctionDef)) and item.name.endswith("_untrusted"):
            yield f"{before}.{item.name}"


def test_every_function_that_takes_anything_is_fuzzed():
    found = set()
    for path in [path for package in PACKAGES for path in (ROOT / package).rglob("*.py")]:
        room = ".".join(path.relative_to(ROOT).with_suffix("").parts)
        if re.search(r"def \w*_untrusted", source := path.read_text()):
            found |= set(untrusted(ast.parse(source).body, room))
    assert len(found) > 70, "the search itself is broken"
    fuzzed = {function for name in TARGETS for function in functions_of(name) if function.endswith("_untrusted")}
    assert not sorted(found - fuzzed), "these have no entry in tests/fuzz/table.py"
    assert not sorted(fuzzed - found), "the table speaks of functions there are not"
