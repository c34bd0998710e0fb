"""Hooks that reach nothing are mended, and all others that are out of force are named."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from node.base.agents.parts.plugin import Problem
from node.base.home.paths import find_home
from node.hooks import command
from node.hooks.last_event import note_heard
from node.hooks.plugins import broken_hooks
from node.hooks.plugins.broken_hooks import ask_trust, check_reach, mend, trust_version, unless_heard, would_lose_trust
from node.hooks.plugins.install import Plugin, find_plugins
from node.hooks.plugins.verify import check_files, probe_tools
from node.machines.doctor import watch_protections

TRUST = '\n[hooks.state."hivemesh@hivemesh:hooks/hooks.json:stop:0:0"]\ntrusted_hash = "x"\n'
BOTH = pytest.mark.parametrize("agent", ["claude", "codex"])


def plugin(top: Path, agent: str, home: str = "home") -> Plugin:
    (top / agent).mkdir(exist_ok=True)
    return find_plugins(find_home(str(top / home), {}), {agent: [top / agent]}, {"PATH": ""})[0]


def install(top: Path, agent: str, python: str = sys.executable, script: str = command.SCRIPT) -> None:
    with pytest.MonkeyPatch.context() as other:
        other.setattr(sys, "executable", python)
        other.setattr(command, "SCRIPT", script)
        plugin(top, agent).install(1)
    if agent == "codex":
        with plugin(top, agent).settings_file.open("a") as file:
            file.write(TRUST)


def files(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def left_alone(top: Path, agent: str, home: str = "home") -> str:
    before = files(top)
    assert not mend(plugin(top, agent, home), 2)
    assert files(top) == before
    return str(check_reach(plugin(top, agent, home)) or "")


@BOTH
@pytest.mark.parametrize("gone", ["python", "script"])
def test_hooks_of_a_deleted_installation_are_mended(tmp_path: Path, agent: str, gone: str):
    install(tmp_path, agent, **{gone: "/old venv/it's gone"})
    assert "it's gone, which is gone" in check_reach(plugin(tmp_path, agent)).found
    assert mend(plugin(tmp_path, agent), 2)
    assert left_alone(tmp_path, agent) == ""


@BOTH
def test_hooks_follow_a_moved_home_also_after_they_made_its_folder_again(tmp_path: Path, agent: str):
    install(tmp_path, agent)
    (tmp_path / "home").rename(tmp_path / "moved")
    (tmp_path / "home/gate").mkdir(parents=True)
    assert mend(plugin(tmp_path, agent, "moved"), 2)
    assert left_alone(tmp_path, agent, "moved") == ""


@BOTH
def test_no_other_home_or_installation_takes_hooks_that_work(tmp_path: Path, agent: str):
    (tmp_path / "start.py").touch()
    install(tmp_path, agent, script=str(tmp_path / "start.py"))
    shutil.copytree(tmp_path / "home", tmp_path / "copy")
    assert "another installation" in left_alone(tmp_path, agent)
    assert f"report to {tmp_path}/home" in left_alone(tmp_path, agent, "copy")
    assert left_alone(tmp_path, agent, "new") == ""
    shutil.rmtree(tmp_path / "home")
    assert "no home any more" in left_alone(tmp_path, agent, "new")


@BOTH
def test_what_a_person_removed_stays_removed(tmp_path: Path, agent: str):
    assert left_alone(tmp_path, agent) == ""
    install(tmp_path, agent, python="/gone")
    for hooks in tmp_path.rglob("hooks.json"):
        hooks.unlink()
    assert "was deleted or changed" in left_alone(tmp_path, agent)
    plugin(tmp_path, agent).remove()
    assert left_alone(tmp_path, agent) == ""


def test_what_a_person_switched_off_stays_off(tmp_path: Path):
    install(tmp_path, "codex", python="/gone")
    config = plugin(tmp_path, "codex").settings_file
    config.write_text(config.read_text().replace("enabled = true", "enabled = false"))
    assert "does not enable the plugin" in left_alone(tmp_path, "codex")
    shutil.rmtree(tmp_path / "home")
    install(tmp_path, "claude")
    (tmp_path / "claude/settings.json").write_text('{"disableAllHooks": true}')
    assert "switches all hooks off" in left_alone(tmp_path, "claude")


def test_a_node_whose_own_installation_is_gone_writes_no_hooks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    install(tmp_path, "claude", python="/gone")
    monkeypatch.setattr(broken_hooks, "SCRIPT", "/gone/too")
    monkeypatch.setattr(sys, "executable", "/gone/python")
    assert "which is gone" in left_alone(tmp_path, "claude")


def test_the_installation_that_took_a_nodes_place_writes_the_hooks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    install(tmp_path, "claude", script="/gone/start.py")
    monkeypatch.setattr(broken_hooks, "SCRIPT", "/gone/start.py")
    assert mend(plugin(tmp_path, "claude"), 2)
    assert check_reach(plugin(tmp_path, "claude")) is None


def test_trust_is_in_doubt_until_codex_answers_or_calls_a_hook(tmp_path: Path):
    plugin(tmp_path, "codex").install(1)
    assert "not trusted yet" in left_alone(tmp_path, "codex")
    before = trust_version(plugin(tmp_path, "codex"))
    install(tmp_path, "codex")
    one = plugin(tmp_path, "codex")
    assert trust_version(one) != before
    doubt = ask_trust(one, {"PATH": ""}, "codex")
    assert "unknown whether Codex trusts" in unless_heard(one, doubt).found
    Path(one.home.gate_dir).mkdir()
    note_heard(one.home, "codex", "Stop")
    assert unless_heard(one, doubt) is None


def test_only_a_change_of_the_copy_that_codex_loads_needs_consent(tmp_path: Path):
    install(tmp_path, "codex")
    one = plugin(tmp_path, "codex")
    (one.root / "plugin/.mcp.json").write_text("{}")
    assert not would_lose_trust(one, {"PATH": ""}, "codex")
    before = trust_version(one)
    one.installed_path(one.part.servers_file).write_text("{}")
    assert trust_version(one) != before
    assert would_lose_trust(one, {"PATH": ""}, "codex"), "a Codex that does not answer may still run the hooks"


def test_untrusted_hooks_are_named_only_once_their_agent_has_run(tmp_path: Path):
    plugin(tmp_path, "codex").install(1)
    settings = SimpleNamespace(programs={"codex": "codex"})
    watch = watch_protections.ProtectionWatch(plugin(tmp_path, "codex").home, lambda: settings, list)
    assert watch._check(plugin(tmp_path, "codex"), settings, []) is None
    (tmp_path / "codex/sessions").mkdir()
    assert "not trusted yet" in watch._check(plugin(tmp_path, "codex"), settings, []).found


def test_codex_is_asked_again_after_the_plugin_was_removed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """An answer given during the removal is wrong for the next installation, although that has the same files."""
    unloaded = Problem("Codex does not load the hooks", "")
    answers = iter([unloaded, None])
    monkeypatch.setattr(watch_protections, "ask_trust", lambda *_: next(answers))
    settings = SimpleNamespace(programs={"codex": "codex"})
    watch = watch_protections.ProtectionWatch(plugin(tmp_path, "codex").home, lambda: settings, list)

    def check() -> Problem | None:
        return watch._check(plugin(tmp_path, "codex"), settings, [])

    install(tmp_path, "codex")
    assert [check(), check()] == [unloaded, unloaded]
    plugin(tmp_path, "codex").remove()
    assert check() is None
    install(tmp_path, "codex")
    assert check() is None


@BOTH
@pytest.mark.parametrize("hosts", [("a", "b"), ("a", "a")])
def test_machines_that_share_the_folder_settle_on_one_plugin(tmp_path: Path, agent: str, hosts: tuple[str, str]):
    @contextmanager
    def on(number: int) -> Iterator[str]:
        """Be one machine, on which only its own home exists."""
        home, away = tmp_path / f"it's home {number}", tmp_path / f"away{number}"
        away.mkdir(exist_ok=True)
        away.rename(home)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(os, "uname", lambda: os.uname_result(("Linux", hosts[number], "", "", "")))
            yield home.name
        home.rename(away)

    for number in (0, 1):
        with on(number) as home:
            plugin(tmp_path, agent, home).install(1 + number)
    with on(0) as home:
        assert mend(plugin(tmp_path, agent, home), 3) == (hosts[0] == hosts[1]), "it looked like a deleted home"
    for number in (1, 0):
        with on(number) as home:
            one = plugin(tmp_path, agent, home)
            assert ("not trusted" in left_alone(tmp_path, agent, home)) == (agent == "codex")
            assert (check_files(one), probe_tools(one, {}, has_node=False)) == (None, None)
            if (agent, hosts) == ("claude", ("a", "b")):
                said = subprocess.run(["sh", one.dispatch_file, "command", "config"], capture_output=True, check=True)
                assert f"{home}/config.toml" in said.stderr.decode()
            one.remove()
    assert not any(files(tmp_path / agent).values())
