"""The first setup of a machine."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.cli.console import Console
from node.cli.setup.first_start import offer_setup


def test_without_a_service_manager_it_says_that_hivemesh_stays_off(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
):
    monkeypatch.setenv("PATH", str(tmp_path))
    greeting = offer_setup(Console(None, {"HOME": str(tmp_path), "PATH": str(tmp_path)}))
    assert "stays off after a restart" in greeting
    assert "@reboot /" in capsys.readouterr().err
