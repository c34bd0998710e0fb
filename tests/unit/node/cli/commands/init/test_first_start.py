"""The first setup of a machine."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.cli.commands.init import first_start
from node.cli.commands.init.first_start import offer_setup
from node.cli.commands.self import service
from node.cli.console import Console
from tests.support.fakes.service_managers import ServiceManagers


def test_without_a_service_manager_it_says_that_hivemesh_stays_off(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
):
    monkeypatch.setattr(service, "DARWIN", False)
    monkeypatch.setenv("PATH", str(tmp_path))
    greeting = offer_setup(Console(None, {"HOME": str(tmp_path), "PATH": str(tmp_path)}))
    assert "stays off after a restart" in greeting
    assert "@reboot /" in capsys.readouterr().err


def test_on_a_mac_it_installs_no_launchd_agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    managers = ServiceManagers(tmp_path / "managers")
    monkeypatch.setattr(first_start, "DARWIN", True)
    monkeypatch.setattr(service, "DARWIN", True)
    monkeypatch.setenv("PATH", str(managers.folder))
    console = Console(None, {"HOME": str(tmp_path), "PATH": str(managers.folder)})
    console.yes = True
    assert "until you type `hivemesh` again" in offer_setup(console)
    assert managers.calls() == []
    assert not (tmp_path / "Library/LaunchAgents").exists()
