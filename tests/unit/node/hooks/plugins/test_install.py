"""Installing and removing the plugins leaves the user's files as they were."""

from __future__ import annotations

import json
import os
import plistlib
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from mesh.base.errors import OurFault, Refused, Usage
from node.base.agents.claude import managed
from node.base.agents.codex.registration import digest_of, has_trust, with_plugin, without_plugin
from node.base.agents.registry import names_with
from node.base.home.paths import find_home
from node.hooks import command
from node.hooks.plugins import content, install
from node.hooks.plugins.install import Plugin, find_plugins
from node.hooks.plugins.machines import MACHINES_FOLDER
from node.hooks.plugins.receipts import installed_agents, installed_since_ms
from node.hooks.plugins.verify import check_consent, check_files
from tests.support.fakes.worker import files_in

TRUST = b'\n[hooks.state]\n\n[hooks.state."hivemesh@hivemesh:hooks/hooks.json:stop:0:0"]\ntrusted_hash = "x"\n'
CONFIGS = [
    b"",
    b"\n",
    b"a = nan",
    b"a = 1\n\n\n",
    b"# c\r\n[t]\r\na = 1",
    b"\xef\xbb\xbfa = 1\r\n",
    b'[plugins."x@y"]\nenabled = true\n# end\n',
]


def plugin(top: Path, agent: str = "codex", home: str = "home") -> Plugin:
    (top / agent).mkdir(exist_ok=True)
    return find_plugins(find_home(str(top / home), {}), {agent: [top / agent]}, {"PATH": ""})[0]


@pytest.mark.parametrize("original", CONFIGS)
def test_codexs_settings_come_back_byte_for_byte(original: bytes):
    added = with_plugin(original, '/a "b"/\u00e4')
    assert added.startswith(original)
    assert with_plugin(added, '/a "b"/\u00e4') == added
    saved_by_codex = added.replace(b"\r", b"").removeprefix(b"\xef\xbb\xbf") + TRUST
    assert (has_trust(added), has_trust(saved_by_codex)) == (False, True)
    assert without_plugin(added, digest_of(original)) == without_plugin(saved_by_codex, digest_of(original)) == original


@pytest.mark.parametrize("later", [b"\n# mine\n[later]\nc = 3\n", b"# a comment\n", b'model = "appended"\n'])
def test_later_edits_of_codexs_settings_stay(later: bytes):
    edited = b"b = 2\n" + with_plugin(b"a = 1\n", "/x") + later
    assert without_plugin(edited, digest_of(b"a = 1\n")) == b"b = 2\na = 1\n" + later


@pytest.mark.parametrize(
    ("data", "cause"), [(b"a = ", "TOML"), ("a = 1".encode("utf-16"), "UTF-8"), (b"plugins = {}", "no table")]
)
def test_settings_that_cannot_be_edited_stop_the_installation(tmp_path: Path, data: bytes, cause: str):
    plugin(tmp_path).settings_file.write_bytes(data)
    with pytest.raises(Usage, match=f"config.toml.*{cause}"):
        plugin(tmp_path).install(1)
    assert [path.name for path in tmp_path.rglob("*")] == ["codex", "config.toml"]


def test_linked_settings_stay_a_link_and_keep_their_mode(tmp_path: Path):
    real = tmp_path / "dotfile"
    real.touch()
    real.chmod(0o640)
    plugin(tmp_path).settings_file.symlink_to(real)
    plugin(tmp_path).install(1)
    assert b"hivemesh" in real.read_bytes()
    plugin(tmp_path).remove()
    assert (plugin(tmp_path).settings_file.readlink(), real.read_bytes(), real.stat().st_mode & 0o777) == (
        real,
        b"",
        0o640,
    )


def test_several_folders_are_served_and_found_again_without_the_setting(tmp_path: Path):
    home, folders = find_home(str(tmp_path / "home"), {}), [tmp_path / "a", tmp_path / "b/deep"]
    assert find_plugins(home, {"claude": folders}, {"PATH": str(tmp_path)}) == []
    (tmp_path / "claude").touch(0o700)
    for one in find_plugins(home, {"claude": folders, "codex": [tmp_path / "c"]}, {"PATH": str(tmp_path)}):
        one.install(7)
    assert len(list(tmp_path.rglob("hooks.json"))) == 2
    shutil.rmtree(tmp_path / "a/skills")
    assert (installed_agents(home), installed_since_ms(home)) == (["claude"], {"claude": 7})
    for one in find_plugins(home, {}, {}):
        one.remove()
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["claude", "home"]


def test_files_of_the_user_and_of_another_home_are_never_replaced_or_deleted(tmp_path: Path):
    own = tmp_path / "claude/skills/hivemesh/SKILL.md"
    own.parent.mkdir(parents=True)
    own.touch()
    with pytest.raises(Refused, match="did not write"):
        plugin(tmp_path, "claude").install(1)
    own = own.rename(own.with_name("notes.md"))
    plugin(tmp_path, "claude").install(1)
    with pytest.raises(Refused, match="another home"):
        plugin(tmp_path, "claude", "second").install(1)
    plugin(tmp_path, "claude", "second").remove()
    assert check_files(plugin(tmp_path, "claude")) is None
    plugin(tmp_path, "claude").remove()
    assert list(own.parent.iterdir()) == [own]


@pytest.mark.parametrize("agent", names_with("plugin"))
def test_a_new_version_number_changes_no_plugin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, agent: str):
    def files() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in (tmp_path / agent).rglob("*") if path.is_file()}

    with monkeypatch.context() as older:
        older.setattr(install, "VERSION", "0.0.1")
        plugin(tmp_path, agent).install(1)
    before = files()
    assert check_files(plugin(tmp_path, agent)) is None
    plugin(tmp_path, agent).install(2)
    assert files() == before


def test_a_plugin_keeps_its_version_without_the_receipt_or_the_manifest(tmp_path: Path, monkeypatch):
    with monkeypatch.context() as older:
        older.setattr(install, "VERSION", "0.0.1")
        plugin(tmp_path).install(1)
    manifest = tmp_path / "codex" / plugin(tmp_path).part.manifest_file
    for lost in (manifest, tmp_path / "home/plugins.json"):
        lost.unlink()
        plugin(tmp_path).install(2)
        assert json.loads(manifest.read_text())["version"] == "0.0.1"
        assert [path.name for path in (tmp_path / "codex/plugins/cache/hivemesh/hivemesh").iterdir()] == ["0.0.1"]


def test_an_installation_that_failed_halfway_can_be_removed(tmp_path: Path):
    (plugin(tmp_path).folder / "plugins").touch()
    with pytest.raises(OurFault, match="cannot be written"):
        plugin(tmp_path).install(1)
    plugin(tmp_path).remove()
    assert [path.name for path in (tmp_path / "codex").iterdir()] == ["plugins"]


@pytest.mark.parametrize(
    ("settings", "is_off"),
    [  # As Claude Code 2.1.357 behaves.
        ({"allowManagedHooksOnly": True, "enabledPlugins": {"hivemesh@skills-dir": True}}, True),
        ({"strictKnownMarketplaces": []}, True),
        ({"strictKnownMarketplaces": [{"source": "skills-dir"}]}, False),
        ({"blockedMarketplaces": [{"source": "skills-dir"}]}, True),
        ({"strictPluginOnlyCustomization": ["skills"]}, True),
        ({"strictPluginOnlyCustomization": True}, True),
        ({"disableSideloadFlags": True}, False),
        ([1], False),
    ],
)
@pytest.mark.parametrize("name", ["managed-settings.json", "managed-settings.d/10.json", "a.plist"])
def test_managed_settings_that_switch_the_plugin_off_are_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, settings: object, is_off: bool
):
    monkeypatch.setattr(managed, "MANAGED_FOLDERS", (str(tmp_path),))
    monkeypatch.setattr(managed, "managed_preferences", lambda _: [tmp_path / "a.plist"])
    path = tmp_path / name
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(plistlib.dumps(settings) if name == "a.plist" else json.dumps(settings).encode("utf-8-sig"))
    assert (str(path) in str(check_consent(plugin(tmp_path, "claude"), {"PATH": ""}))) == is_off
    path.write_bytes(path.read_bytes()[:-20])
    assert check_consent(plugin(tmp_path, "claude"), {"PATH": ""}) is None


def test_the_folder_that_a_running_claude_needs_stays_empty(tmp_path: Path):
    plugin(tmp_path, "claude").install(1)
    (tmp_path / "claude/sessions").mkdir()
    (tmp_path / f"claude/sessions/{os.getpid()}.json").write_text("{}")
    plugin(tmp_path, "claude").remove()
    assert list(plugin(tmp_path, "claude").root.iterdir()) == []
    plugin(tmp_path, "claude").install(2)
    assert check_files(plugin(tmp_path, "claude")) is None


@pytest.mark.parametrize("settings", [{"disableAllHooks": True}, {"enabledPlugins": {"hivemesh@skills-dir": False}}])
def test_hooks_that_claude_has_switched_off_are_reported(tmp_path: Path, settings: dict[str, object]):
    (plugin(tmp_path, "claude").folder / "settings.json").write_text(json.dumps(settings), encoding="utf-8-sig")
    assert "switches" in str(check_consent(plugin(tmp_path, "claude"), {}))


def test_hooks_name_no_bare_command_and_block_nothing_once_hivemesh_is_gone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(command, "SCRIPT", str(tmp_path / "gone.py"))
    files = content.plugin_files(find_home(str(tmp_path), {}), "claude", "0.5.0")
    assert b"!`/" in files["skills/hivemesh/commands/inbox.md"]
    for event, [group] in json.loads(files["skills/hivemesh/hooks/hooks.json"])["hooks"].items():
        for hook in group["hooks"]:
            assert f"{sys.executable} -I -S /" in hook["command"]
            done = subprocess.run(["/bin/sh", "-c", hook["command"]], input=b"{}", capture_output=True, check=False)
            assert done.returncode == 0
            if event == "SessionStart" and "asyncRewake" not in hook:
                assert "undo are off" in json.loads(done.stdout)["systemMessage"]
            else:
                assert done.stdout == b""


@pytest.mark.parametrize(
    ("version", "old"), [("2.1.156", True), ("2.1.99", True), ("2.1.157", False), ("2.10.0", False), ("dev", False)]
)
def test_a_claude_that_ignores_the_plugin_is_reported(tmp_path: Path, version: str, old: bool):
    (folder := tmp_path / "bin").mkdir()
    (folder / "claude").write_text(f"#!/bin/sh\necho '{version} (Claude Code)'\n")
    (folder / "claude").chmod(0o700)
    assert ("too old" in str(check_consent(plugin(tmp_path, "claude"), {"PATH": str(folder)}))) == old


@pytest.mark.parametrize("own", [{}, {"statusLine": {"type": "command", "command": "cat; echo 'ä'", "padding": 1}}])
def test_the_status_line_needs_no_home_and_leaves_as_it_came(tmp_path: Path, own: dict):
    one, original = plugin(tmp_path, "claude", "it's home"), json.dumps(own, indent=2, ensure_ascii=False) + "\n"
    (tmp_path / "dotfile").write_text(original)
    one.settings_file.symlink_to(tmp_path / "dotfile")
    assert one.set_status_line(wanted=True)
    assert not one.set_status_line(wanted=True)
    line = json.loads(one.settings_file.read_text())["statusLine"]["command"]
    ran = subprocess.run(["sh", "-c", line], input='{"rate_limits":1}', capture_output=True, text=True, check=True)
    assert (ran.stdout, ran.stderr) == ('{"rate_limits":1}\nä\n' if own else "", "")
    one.set_status_line(wanted=False)
    assert (one.settings_file.is_symlink(), one.settings_file.read_text()) == (True, original)


@pytest.mark.parametrize("text", ["{", "[]", '{"statusLine": "x"}', '{"statusLine": {"command": 1}}'])
def test_invalid_settings_get_no_status_line_and_do_not_hinder_removal(tmp_path: Path, text: str):
    (one := plugin(tmp_path, "claude")).settings_file.write_text(text)
    with pytest.raises(Usage, match="cannot be edited"):
        one.set_status_line(wanted=True)
    assert one.set_status_line(wanted=False) == []


def test_a_receipt_cannot_make_a_removal_delete_a_file_outside_the_plugin(tmp_path: Path):
    installed = plugin(tmp_path, "claude")
    installed.install(1)
    (tmp_path / "claude/CLAUDE.md").write_text("mine")
    installed.receipt.files.append("CLAUDE.md")
    installed.remove()
    assert (tmp_path / "claude/CLAUDE.md").read_text() == "mine"


def test_a_machine_beyond_the_limit_of_a_shared_plugin_changes_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    first = plugin(tmp_path, "claude")
    first.install(1)
    [own] = (first.root / MACHINES_FOLDER).iterdir()
    own.with_name("mini.sh").write_bytes(first.own_machine()._replace(host="mini", home="/srv/mini").encode())
    before = files_in(first.root)
    monkeypatch.setattr(install, "MACHINES_MAX", 1)
    with pytest.raises(Refused, match="1 machines use this plugin"):
        plugin(tmp_path, "claude").install(1)
    assert files_in(first.root) == before
    monkeypatch.setattr(install, "MACHINES_MAX", 2)
    assert plugin(tmp_path, "claude").plan_install()
