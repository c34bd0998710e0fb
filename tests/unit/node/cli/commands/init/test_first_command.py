"""The first command on a new machine sets it up, but only for a person who says yes."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from mesh.base.errors import NotRunning, OurFault
from node.cli import without_command as bare
from node.cli.commands.dashboard import command as dashboard
from node.cli.commands.init import first_start
from node.cli.commands.self import service
from node.cli.console import Console
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli


@pytest.fixture
def steps(cli: Dialogue, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record the steps of a command on a terminal, where no node runs."""
    done: list[str] = []
    monkeypatch.setattr(first_start, "offer_setup", lambda _: done.append("offer") or "")
    monkeypatch.setattr(service, "start_node", lambda *_, **__: done.append("start"))
    monkeypatch.setattr(bare, "run_tui", lambda *_, **__: done.append("screen") or 0)
    monkeypatch.setattr(bare, "has_full_screen", lambda console: console.may_ask())
    monkeypatch.setattr(bare, "show_on_return", lambda console: console.call("fleet"))
    for module in (bare, dashboard):
        monkeypatch.setattr(module, "agents_behind_me", lambda: cli.is_agent)
    cli.replies |= dict.fromkeys(("fleet", "dashboard"), NotRunning("no node runs"))
    return done


def test_a_person_is_offered_the_setup_only_on_a_new_machine(cli: Dialogue, steps: list[str]) -> None:
    bare.without_command(cli.console())
    assert steps == ["start", "screen"]
    steps.clear()
    cli.home.identity_dir.rmdir()
    bare.without_command(cli.console())
    assert steps == ["offer", "start", "screen"]


@pytest.mark.parametrize("caller", ["person", "agent", "script"])
def test_the_dashboard_sets_a_machine_up_only_for_a_person(
    cli: Dialogue, steps: list[str], monkeypatch: pytest.MonkeyPatch, caller: str
) -> None:
    cli.home.identity_dir.rmdir()
    cli.is_agent, cli.is_terminal = caller == "agent", caller != "script"
    monkeypatch.setattr(Console, "on_terminal", True)
    with pytest.raises(NotRunning):
        dashboard._dashboard(SimpleNamespace(no_open=True), cli.console())
    assert steps == (["offer", "start"] if caller == "person" else [])


@pytest.mark.parametrize("caller", ["agent", "script"])
def test_others_are_only_told_how_to_start(
    cli: Dialogue, steps: list[str], caller: str, capsys: pytest.CaptureFixture[str]
) -> None:
    cli.home.identity_dir.rmdir()
    cli.is_agent, cli.is_terminal = caller == "agent", caller != "script"
    console = cli.console()
    assert bare.without_command(console) == 0
    console.flush()
    assert "up -d" in capsys.readouterr().out
    assert steps == []


@pytest.mark.parametrize(
    ("answer", "lingers", "start", "tried"), [("y", True, "login", ["hooks", "service"]), ("n", False, "boot", [])]
)
def test_one_yes_covers_hooks_and_service_and_a_failure_of_the_first_does_not_stop_the_second(
    cli: Dialogue,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    answer: str,
    lingers: bool,
    start: str,
    tried: list[str],
) -> None:
    done: list[str] = []

    def install_hooks(console: Console, _: object) -> None:
        done.append("hooks" if console.yes else "a further question")
        raise OurFault("the disk is full")

    manager = SimpleNamespace(
        file=tmp_path / "unit", available=lambda: SimpleNamespace(works=True), lingers=lambda: lingers
    )
    monkeypatch.setattr(first_start, "DARWIN", False)
    monkeypatch.setattr(first_start, "find_service", lambda *_: manager)
    monkeypatch.setattr(first_start, "plugins_of", lambda *_: [])
    monkeypatch.setattr(first_start, "install_hooks", install_hooks)
    monkeypatch.setattr(first_start, "install_service", lambda _: done.append("service"))
    cli.console(f"{answer}\n")
    console = Console(None, {"HOME": str(tmp_path), "PATH": str(tmp_path)})
    problems = first_start.offer_setup(console)
    assert f"start at every {start}" in capsys.readouterr().out
    assert done == tried
    assert ("the hooks are not installed: the disk is full" in problems) == bool(tried)
    assert not console.yes
