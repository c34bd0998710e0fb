"""House rules for the source that the linter does not know."""

from __future__ import annotations

import re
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
        # The second signs X.509, with a key of its own.
        if module in (ROOT / "mesh/base/crypto.py", ROOT / "query/server/self_signed.py"):
            continue
        for call in re.findall(r"\.sign\(\s*([^,)]*)", module.read_text()):
            assert call.startswith(("Context.", "kind", "context", "CERTIFICATE", "kinds.")), f"{module}: sign({call}"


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
