"""Where reports about the node may go."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.errors import OurFault
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli


def test_a_debug_bundle_replaces_no_file(cli: Dialogue, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gc.disable", lambda: None)
    monkeypatch.setattr("node.machines.debug.collect.collect", lambda *_: {})
    (file := tmp_path / "notes").write_text("mine")
    assert (cli.run("self", "debug", file).code, file.read_text()) == (5, "mine")


def test_a_debug_bundle_is_not_written_through_a_link_that_appears_meanwhile(
    cli: Dialogue, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file, notes = tmp_path / "bundle", tmp_path / "notes"
    notes.write_text("mine")
    monkeypatch.setattr("gc.disable", lambda: None)
    monkeypatch.setattr("node.machines.debug.collect.collect", lambda *_: file.symlink_to(notes) or {})
    assert ("File exists" in cli.run("self", "debug", file).err, notes.read_text()) == (True, "mine")


def test_metrics_without_a_token_are_not_served_to_the_network(cli: Dialogue) -> None:
    cli.replies["self.metrics"] = OurFault("the node ends the command before any port is opened")
    assert "only on the loopback" in cli.run("self", "metrics", "--serve", "0.0.0.0:9464").err
