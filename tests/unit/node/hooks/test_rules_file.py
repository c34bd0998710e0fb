"""The file from which the hooks decide, as it is written from the settings."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from node.base.home.paths import find_home
from node.hooks.rules_file import write_rules_file
from tests.support.fakes.gate import Gate


def test_it_protects_the_home_denies_dangers_as_set_and_holds_no_secret_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    gate = Gate(tmp_path.resolve())
    monkeypatch.setenv("HOME", str(gate.home))
    lines = ("when status=ended then=webhook:https://hooks.invalid/canary",)
    settings = SimpleNamespace(rules_in_force=lines, danger="deny", tools="on", dialog_wait_s=0, undo_space={})
    write_rules_file(find_home(str(gate.home / "node"), {}), settings, durable=False)
    gate.dir = str(gate.home / "node/gate")
    assert [gate.verdict(f"echo >~/{name}/config.toml") for name in ("node", "shop")] == ["deny", "none"]
    assert "canary" not in Path(gate.dir, "rules.json").read_text()
