"""House rules for the source that the linter does not know."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGES = ("mesh", "node", "hive", "query")
MODULES = sorted(path for package in PACKAGES for path in (ROOT / package).rglob("*.py") if "sample" not in path.parts)
BANNED_STEMS = {"utils", "util", "helpers", "helper", "common", "misc", "manager", "info", "data", "stuff"}
BANNED_TEXT = re.compile(
    r"\b(TODO|FIXME|XXX|HACK)\b|NotImplementedError|# type: ignore$|# noqa$|except Exception|except "
    r"BaseException:\s*pass|\bexcept:\s*$",
    re.MULTILINE,
)
TOP_LEVEL = {"pyproject.toml", "README.md", "mesh", "node", "hive", "query", "tests", "docs", "LICENSE", "CHANGELOG.md"}
POSSESSIVE = r"\)(?:[*+?]|\{[\d,]*\})\+"


def test_no_module_is_unfinished_or_has_a_name_that_says_nothing():
    found = [f"{module}: {match[0]}" for module in MODULES if (match := BANNED_TEXT.search(module.read_text()))]
    assert not found, "unfinished, silenced or caught too widely"
    assert not [module for module in MODULES if module.stem in BANNED_STEMS]


def test_the_top_level_is_fixed():
    here = {path.name for path in ROOT.iterdir() if not path.name.startswith(".")}
    strays = {name for name in here - TOP_LEVEL if not name.endswith(".egg-info") and name not in {"dist", "build"}}
    assert not strays


def test_signatures_are_made_for_a_registered_purpose_only():
    """A signature without a context would be valid for everything."""
    for module in MODULES:
        # The second signs X.509 and the third Web Push, each with a key of its own.
        if module in (
            ROOT / "mesh/base/crypto.py",
            ROOT / "query/server/self_signed.py",
            ROOT / "node/web/push/send.py",
        ):
            continue
        for call in re.findall(r"\.sign\(\s*([^,)]*)", module.read_text()):
            assert call.startswith(("Context.", "kind", "context", "CERTIFICATE", "kinds.")), f"{module}: sign({call}"


def possessive_groups(source: str) -> Iterator[str]:
    """Find the groups with a possessive quantifier, also in a pattern that is joined from several strings."""
    for statement in ast.walk(ast.parse(source)):
        if not isinstance(statement, ast.stmt):
            continue
        text, starts = "".join(strings(statement)), []
        for token in re.finditer(rf"\\.|\[\^?\]?(?:\\.|[^\]\\])*\]|\(\)|({POSSESSIVE})|[()]", text):
            if token[0] == "(":
                starts.append(token.start())
            elif token[0].startswith(")"):
                start = starts.pop() if starts else 0
                if token[1]:
                    yield text[start : token.end()]


def strings(node: ast.AST) -> Iterator[str]:
    if isinstance(node, ast.Constant) and isinstance(node.value, str | bytes):
        yield node.value if isinstance(node.value, str) else node.value.decode("latin-1")
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, ast.stmt):
            yield from strings(child)


def test_a_group_with_a_possessive_quantifier_is_atomic():
    """Before Python 3.11.5, ``(?:ab?c)*+`` matches all of ``aca`` (CPython issue 106052). ``(?>ab?c)*+`` means the same
    and is right in every version.
    """
    groups = [
        (module.name, group)
        for module in MODULES
        if re.search(POSSESSIVE, source := module.read_text())
        for group in possessive_groups(source)
    ]
    assert groups
    assert not [(name, group) for name, group in groups if not group.startswith("(?>")]


def test_no_test_depends_on_how_fast_the_machine_is():
    """Wall clock that must stay below a bound is luck on a busy machine; how fast things are is what ``tests/bench``
    prints.
    """
    timed = re.compile(r"^.*assert .*\b(?:monotonic|perf_counter|current_time)\(\) - \w+ <=? .*$", re.MULTILINE)
    found = [
        f"{path.name}: {line.strip()}"
        for path in (ROOT / "tests").rglob("*.py")
        for line in timed.findall(path.read_text())
    ]
    assert not found
