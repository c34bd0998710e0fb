"""Settings of a running node: changes that apply at once, changes that wait, and an invalid file."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from mesh.base.errors import Damaged, Usage
from node.base.config.file import Value
from node.base.config.live import LiveSettings, keep_host_name, machine_name
from node.base.config.settings import load_settings
from node.base.home.paths import Home, find_home
from node.hooks.gate.always_allow import keep_rule


@pytest.fixture
def home(tmp_path: Path) -> Home:
    (tmp_path / "home").mkdir()
    return find_home(str(tmp_path / "home"), {})


def live(home: Home, text: str = "", **overrides: Value) -> LiveSettings:
    home.config_file.write_text(text)
    return LiveSettings(home, load_settings(home, {}, overrides), overrides, keep_rule)


async def test_name_and_runs_follow_the_file_at_once(home: Home):
    found = live(home, 'name = "mini"\nruns = "ask"\n')
    assert (found.name(), found.runs()) == ("mini", "ask")
    home.config_file.write_text('name = "studio"\nruns = "mine"\n')
    told: list[str] = []
    found.on_reload(lambda: told.append(found.name()))
    await found.reload()
    assert found.reloaded_keys >= {"name", "runs"}
    assert (found.name(), found.runs()) == ("studio", "mine")
    assert told == ["studio"], "what this machine says of itself is said anew with the new name"


async def test_options_of_this_run_take_precedence_over_the_file(home: Home):
    found = live(home, runs="off")
    home.config_file.write_text('runs = "mine"\n')
    await found.reload()
    assert "runs" not in found.reloaded_keys
    assert found.runs() == "off"


async def test_a_broken_file_changes_nothing(home: Home):
    found = live(home, 'name = "mini"\n')
    found.on_reload(lambda: pytest.fail("nothing changed"))
    for broken in ('runs = "everybody"\n', "this is no toml"):
        home.config_file.write_text(broken)
        with pytest.raises((Usage, Damaged)):
            await found.reload()
        assert found.name() == "mini"


async def test_edits_at_the_same_time_are_all_kept(home: Home):
    found, lines = live(home), [f"deny command=tool{number}" for number in range(8)]
    async with trio.open_nursery() as nursery:
        for line in lines:
            nursery.start_soon(found.add_rule, line)
    assert sorted(found.current.rules) == lines


def test_without_a_name_the_host_names_the_machine_and_never_emptily(home: Home, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("socket.gethostname", lambda: "studio.example.lan")
    assert machine_name(load_settings(home, {}, {})) == "studio"
    monkeypatch.setattr("socket.gethostname", lambda: "\u202e.lan")
    assert machine_name(load_settings(home, {}, {})).isprintable()
    assert machine_name(load_settings(home, {}, {})) != ""


def nobody(node: bytes) -> None:
    return None


def test_a_former_member_in_answer_from_is_a_warning(home: Home):
    (warning,) = live(home, f'answer_from = ["phone~{"a" * 26}"]\n').warnings(nobody)
    assert warning.startswith("answer_from: phone~")


def test_ignored_parts_of_the_file_are_warnings(home: Home):
    assert any("colour" in warning for warning in live(home, 'colour = "blue"\n').warnings(nobody))


@pytest.mark.parametrize(
    ("text", "drains", "relays"),
    [
        ("", False, True),
        ("", True, False),
        ("relay_on_battery = true\n", True, True),
        ("relay = false\nrelay_on_battery = true\n", False, False),
    ],
)
def test_on_its_battery_a_machine_relays_only_where_it_is_said(
    home: Home, monkeypatch: pytest.MonkeyPatch, text: str, drains: bool, relays: bool
):
    found = live(home, text)
    monkeypatch.setattr(found._power, "_look", lambda: drains)
    assert found.relays() is relays


def test_no_setting_shows_hidden_folders_to_tasks(home: Home, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """The node's home, keys and agents' folders: not they, not what holds them, not a link to them."""
    user = tmp_path / "user"
    (user / ".ssh").mkdir(parents=True)
    (user / "tools").mkdir()
    (user / "innocent").symlink_to(user / ".ssh")
    monkeypatch.setenv("HOME", str(user))
    paths = [
        str(user),
        str(user / ".ssh"),
        str(user / "innocent"),
        str(tmp_path / "home" / "identity"),
        str(user / "tools"),
    ]
    found = live(home, f"[tasks]\nsandbox_read = {paths}\n")
    warned = [path for path in paths if any(f"cannot see {path}:" in text for text in found.warnings(nobody))]
    assert warned == paths[:-1]
    assert str(user / ".ssh") in found.run_settings().hidden_folders()


@pytest.mark.parametrize(
    ("is_mac", "text", "later"),
    [(True, "", "Anas-Mac-mini"), (False, "", "Mac"), (True, 'name = "mini"', "mini"), (True, 'name = ""', "Mac")],
)
def test_a_new_mac_keeps_its_name_when_the_network_gives_it_another(
    home: Home, monkeypatch: pytest.MonkeyPatch, is_mac: bool, text: str, later: str
):
    monkeypatch.setattr("node.base.config.live.DARWIN", is_mac)
    monkeypatch.setattr("socket.gethostname", lambda: "Anas-Mac-mini.local")
    keep_host_name(home, live(home, text).current)
    monkeypatch.setattr("socket.gethostname", lambda: "Mac.lan")
    assert machine_name(load_settings(home, {})) == later


def test_a_name_that_cannot_be_stored_stops_no_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.base.config.live.DARWIN", True)
    home = find_home(str(tmp_path / "h"), {})
    settings = load_settings(home, {})
    (tmp_path / "h").write_text("no folder")
    keep_host_name(home, settings)
