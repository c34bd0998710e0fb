"""House rules for the source: sizes, names, banned constructs, and a test for every module."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PACKAGES = ("mesh", "node", "hive", "query")
MODULES = sorted(path for package in PACKAGES for path in (ROOT / package).rglob("*.py") if "sample" not in path.parts)
NAMES = [str(path.relative_to(ROOT)) for path in MODULES]
MODULE_LINES_MAX = 600
FUNCTION_LINES_MAX = 70
BANNED_STEMS = {"utils", "util", "helpers", "helper", "common", "misc", "manager", "info", "data", "stuff"}
BANNED_TEXT = re.compile(
    r"\b(TODO|FIXME|XXX|HACK)\b|NotImplementedError|# type: ignore$|# noqa$|except Exception|except BaseException:\s*pass|\bexcept:\s*$",
    re.MULTILINE,
)
TOP_LEVEL = {"pyproject.toml", "README.md", "mesh", "node", "hive", "query", "tests", "docs", "LICENSE", "CHANGELOG.md"}
WIRING_ONLY = re.compile(r"/(cli|api)/|/app\.py$|/__init__\.py$|query/server/(http|serve)\.py$|base/ports\.py$|/ports\.py$")
"""Modules that only wire or only declare are covered by process and contract tests."""


@pytest.mark.parametrize("module", MODULES, ids=NAMES)
def test_a_module_is_small_and_says_what_it_is(module: Path):
    text = module.read_text()
    assert len(text.splitlines()) <= MODULE_LINES_MAX, "which two jobs does this module do?"
    found = BANNED_TEXT.search(text)
    assert found is None, f"unfinished, silenced or caught too widely: {found and found[0]}"
    assert module.stem not in BANNED_STEMS
    tree = ast.parse(text)
    assert ast.get_docstring(tree) or not text.strip(), "a module starts by saying what it is for"
    for item in ast.walk(tree):
        if isinstance(item, (ast.FunctionDef, ast.AsyncFunctionDef)):
            lines = (item.end_lineno or item.lineno) - item.lineno
            doc = len((ast.get_docstring(item) or "").splitlines())
            assert lines - doc <= FUNCTION_LINES_MAX, f"{item.name} is {lines} lines long"
        if isinstance(item, ast.ClassDef):
            assert not item.name.endswith(("Manager", "Helper", "Utils")), item.name


def test_the_top_level_is_fixed():
    here = {path.name for path in ROOT.iterdir() if not path.name.startswith(".")}
    strays = {name for name in here - TOP_LEVEL if not name.endswith(".egg-info") and name not in {"dist", "build"}}
    assert not strays


def test_every_module_has_a_test():
    tests = "\n".join(path.name for path in (ROOT / "tests").rglob("test_*.py"))
    bodies = "\n".join(path.read_text() for path in (ROOT / "tests").rglob("*.py"))
    missing = []
    for module in MODULES:
        name = str(module.relative_to(ROOT))
        if WIRING_ONLY.search("/" + name):
            continue
        dotted = name[:-3].replace("/", ".")
        parent, stem = dotted.rsplit(".", 1)
        imported = (rf"{re.escape(dotted)}\b", rf"from {re.escape(parent)} import [^\n]*\b{stem}\b")
        if not re.search(rf"test_(\w+_)?{stem}\.py", tests) and not any(re.search(pattern, bodies) for pattern in imported):
            missing.append(name)
    assert not missing, "modules that no test names"


def test_signatures_are_made_for_a_registered_purpose_only():
    """A signature without a context would be valid for everything."""
    for module in MODULES:
        if module in (ROOT / "mesh/base/crypto.py", ROOT / "query/server/self_signed.py"):  # The second signs X.509, with a key of its own.
            continue
        for call in re.findall(r"\.sign\(([^,)]*)", module.read_text()):
            assert call.startswith(("Context.", "kind", "context", "CERTIFICATE", "kinds.")), f"{module}: sign({call}"


def test_nothing_here_speaks_of_the_workplace():
    banned = re.compile(r"/work/|/root/|shared/(PRODUCT|LAYOUT|HOUSE|SECURITY|PROTOCOL|STACK|CASES)|pypi\.org|npmjs")
    for path in [*MODULES, *(ROOT / "docs").rglob("*.md"), ROOT / "README.md", ROOT / "CHANGELOG.md"]:
        if path.exists():
            found = banned.search(path.read_text())
            assert found is None, f"{path}: {found and found[0]}"


def test_no_test_depends_on_how_fast_the_machine_is():
    """Wall clock that must stay below a bound is luck on a busy machine; how fast things are is what ``tests/bench`` prints."""
    timed = re.compile(r"^.*assert .*\b(?:monotonic|perf_counter|current_time)\(\) - \w+ <=? .*$", re.MULTILINE)
    found = [f"{path.name}: {line.strip()}" for path in (ROOT / "tests").rglob("*.py") for line in timed.findall(path.read_text())]
    assert not found
