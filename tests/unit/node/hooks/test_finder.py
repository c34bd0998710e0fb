"""The hook's loader runs the code that Python's own would run."""

from __future__ import annotations

import os
import py_compile
from pathlib import Path

import pytest

from node.hooks import finder


def load(name: str) -> object:
    spec = finder.find_spec(name)
    assert spec is not None
    names: dict[str, object] = {}
    exec(spec.loader.get_code(name), names)
    return names["VALUE"]


@pytest.mark.parametrize(
    ("text", "changed_s", "value"),
    [("VALUE = 2", 1_000, 1), ("VALUE = 2", 1_001, 2), ("VALUE = 22", 1_000, 22)],
    ids=["same time and size", "other time", "other size"],
)
def test_byte_code_is_used_only_while_it_is_current(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, changed_s: int, value: int
):
    monkeypatch.setattr(finder, "_PACKAGES", str(tmp_path))
    source = tmp_path / "node/sample.py"
    source.parent.mkdir()
    source.write_text("VALUE = 1")
    os.utime(source, (1_000, 1_000))
    assert load("node.sample") == 1, "without byte code"
    py_compile.compile(str(source), invalidation_mode=py_compile.PycInvalidationMode.TIMESTAMP)
    source.write_text(text)
    os.utime(source, (changed_s, changed_s))
    assert load("node.sample") == value
