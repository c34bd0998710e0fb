"""The commands that work without the node check for themselves that no agent runs them."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.errors import OurFault
from node.cli.commands.machine import invite_ssh  # noqa: F401 (imported later, it would keep a stand-in)
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli

OUTSIDE = (
    "node.base.system.ssh.open_ssh",
    "node.cli.commands.self.service._require",
    "node.machines.debug.collect.collect",
)
"""The steps by which a command would reach beyond its home."""


@pytest.mark.parametrize(
    "line",
    [
        "self backup",
        "self restore --check missing",
        "self debug -",
        "self uninstall --dry-run",
        "self import claudectl",
        "self service install",
        "self service remove",
        "init --remove",
        "machine key root export --yes",
        "machine key root sign expel mini --out signed",
        "machine key root apply missing",
        "machine update --ssh mini",
        "share reset-clock",
        "share index build missing --allow a.md:1",
    ],
)
def test_an_agent_is_refused(cli: Dialogue, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, line: str) -> None:
    def stop(*_: object, **__: object) -> None:
        raise OurFault("the command has passed the check")

    for outside in OUTSIDE:
        monkeypatch.setattr(outside, stop)
    monkeypatch.setattr("gc.disable", lambda: None)
    monkeypatch.chdir(tmp_path)
    cli.is_agent = True
    ran = cli.run(*line.split(), PATH=str(tmp_path), HOME=str(tmp_path))
    assert (ran.code, "an agent may not run" in ran.err) == (5, True), ran.err
