"""Settings: the table, the file, the options."""

from __future__ import annotations

import stat
from dataclasses import fields
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.base.errors import Damaged, Usage
from node.base.config.addresses import Endpoint
from node.base.config.setting import check_value, read_typed
from node.base.config.settings import (
    SETTINGS,
    Settings,
    add_to_setting,
    load_settings,
    parse_setting,
    remove_from_setting,
    set_setting,
    setting_of,
    value_of,
)
from node.base.home.paths import find_home


@pytest.fixture
def home(tmp_path):
    return find_home(str(tmp_path), {})


def state(home, text: str) -> None:
    home.config_file.write_text(text)


def test_every_row_of_the_table_has_a_field_a_sentence_and_a_valid_default():
    plain = [setting for setting in SETTINGS if setting.kind not in ("folders", "program")]
    assert {setting.field for setting in plain} == {field.name for field in fields(Settings)} - {
        "agent_folders",
        "agent_programs",
        "models",
        "warnings",
        "stated",
        "shared_rules",
    }
    for setting in SETTINGS:
        assert setting.about.endswith(".")
        assert check_value(setting, setting.default) == setting.default


def test_the_defaults(home):
    settings = load_settings(home, {"CLAUDE_CONFIG_DIR": "/c"})
    assert settings.listen == (Endpoint("", 9847),)
    assert settings.api_listen == Endpoint("127.0.0.1", 0), "a named home takes its API port from the system"
    assert (settings.runs, settings.tasks_slots, settings.tasks_keep_d, settings.sessions_listed_h) == ("ask", 2, 7, 24)
    assert settings.tasks_output_bytes_max == 256 << 20
    assert settings.agent_folders["claude"] == (Path("/c"),)
    assert settings.name
    assert settings.warnings == ()
    plain = load_settings(find_home(None, {"HOME": "/nowhere"}), {})
    assert plain.api_listen == Endpoint("127.0.0.1", 9876)


def test_the_file_and_then_the_options_hold(home):
    state(home, 'name = "mini"\nlisten = "10.0.0.1:1"\n[api]\nlisten = "off"\n[tasks]\nslots = 4\n')
    settings = load_settings(home, {}, {"name": "other", "listen": [":5", "[::1]:6"]})
    assert (settings.name, settings.tasks_slots, settings.api_listen) == ("other", 4, None)
    assert settings.listen == (Endpoint("", 5), Endpoint("::1", 6))
    assert settings.stated == {"name", "listen", "api.listen", "tasks.slots"}


def test_an_unknown_key_is_warned_about_with_the_nearest(home):
    state(home, "[tasks]\nslot = 4\n")
    (warning,) = load_settings(home, {}).warnings
    assert "tasks.slot" in warning
    assert "tasks.slots" in warning
    assert str(home.config_file) in warning


def test_a_bad_value_that_does_no_harm_is_warned_about(home):
    state(home, "[tasks]\nslots = 0\n[log]\nlevel = 'loud'\n")
    settings = load_settings(home, {})
    assert (settings.tasks_slots, settings.log_level) == (2, "info")
    assert len(settings.warnings) == 2
    assert settings.stated == frozenset()


@pytest.mark.parametrize(
    "text",
    [
        "runs = 'all'",
        "policy = ['allow project=shop']",
        "policy = [1]",
        "listen = []",
        "listen = [1]",
        "discovery = 1",
        "advertise = ':1'",
        "[tasks]\nsandbox = 'no'",
        "[api]\nlisten = ':80'",
    ],
)
def test_a_bad_value_that_decides_who_may_connect_or_run_stops_the_start(home, text):
    state(home, text)
    with pytest.raises(Usage) as error:
        load_settings(home, {})
    assert str(home.config_file) in error.value.message


def test_letter_case_and_quoted_numbers_are_understood_and_a_full_stop_is_refused(home):
    state(home, 'runs = "Mine"\ndiscovery = "Off"\n[api]\nlisten = "OFF"\n[tasks]\nslots = "3"\n')
    settings = load_settings(home, {})
    assert (settings.runs, settings.discovery, settings.api_listen, settings.tasks_slots, settings.warnings) == (
        "mine",
        False,
        None,
        3,
        (),
    )
    state(home, 'runs = "mine."\n')
    with pytest.raises(Usage, match=r"runs cannot be 'mine\.': it must be one of"):
        load_settings(home, {})


@pytest.mark.parametrize(
    "content",
    [b"name = ", b"\xff\xf0", b"a" * 300_000, b"a = " + b"[" * 5000],
    ids=["torn", "not utf-8", "huge", "deep"],
)
def test_a_file_that_is_not_settings_is_one_line(home, content):
    home.config_file.write_bytes(content)
    with pytest.raises(Usage) as error:
        load_settings(home, {})
    assert "\n" not in error.value.message
    assert error.value.hint


def test_a_folder_in_the_place_of_the_file(home):
    home.config_file.mkdir()
    with pytest.raises(Damaged):
        load_settings(home, {})


def test_changing_a_setting_keeps_comments_and_order(home):
    state(home, '# mine\nname = "a"  # short\n\n[tasks]\n# two is enough\nslots = 2\n')
    assert set_setting(home, "tasks.slots", "3") == 3
    assert set_setting(home, "runs", "mine") == "mine"
    assert set_setting(home, "api.listen", "off") == "off"
    text = home.config_file.read_text()
    assert "# mine" in text
    assert "# short" in text
    assert "# two is enough" in text
    settings = load_settings(home, {})
    assert (settings.tasks_slots, settings.runs, settings.api_listen, settings.name) == (3, "mine", None, "a")
    assert stat.S_IMODE(home.config_file.stat().st_mode) == 0o600


def test_a_list_takes_and_loses_one_value_and_keeps_its_comments(home):
    person = "owner=ben~" + "a" * 26
    state(home, f'# mine\npolicy = [\n  # Ben tests here\n  "ask {person}",  # for now\n]\n[tasks]\nslots = 2\n')
    add_to_setting(home, "policy", f"allow {person} project=shop", 0)
    whole = add_to_setting(home, "policy", "deny role=admin")
    assert whole == [f"allow {person} project=shop", f"ask {person}", "deny role=admin"]
    assert add_to_setting(home, "policy", "deny role=admin") == whole, "what is there is not added again"
    assert value_of(load_settings(home, {}), "policy") == whole
    assert remove_from_setting(home, "policy", f"ask {person}") == [whole[0], whole[2]]
    text = home.config_file.read_text()
    assert "# Ben tests here" in text
    assert load_settings(home, {}).tasks_slots == 2
    assert add_to_setting(home, "listen", "[::1]:5") == [":9847", "[::1]:5"], "a default is what it is added to"
    assert add_to_setting(home, "tasks.sandbox_read", "/opt/node") == ["/opt/node"]
    assert remove_from_setting(home, "tasks.sandbox_read", "/opt/node") == []
    for how, key, value in (
        (add_to_setting, "runs", "mine"),
        (remove_from_setting, "policy", "deny role=worker"),
        (add_to_setting, "policy", "allow all"),
    ):
        with pytest.raises(Usage):
            how(home, key, value)


@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("runs", "all"),
        ("tasks.slots", "0"),
        ("tasks.slots", "x"),
        ("discovery", "maybe"),
        ("listen", "nonsense"),
        ("nothing", "1"),
        ("sessions.claude_dir", "rel/ative"),
        ("name", "x" * 80),
    ],
)
def test_a_bad_value_is_refused_and_the_file_stands(home, key, text):
    state(home, "name = 'a'\n")
    with pytest.raises(Usage):
        set_setting(home, key, text)
    assert home.config_file.read_text() == "name = 'a'\n"


def test_what_a_command_shows_can_be_set_again(home):
    """Every value that `config get` prints is one that `config set` takes."""
    settings = load_settings(home, {})
    for setting in SETTINGS:
        value = value_of(settings, setting.key)
        text = (
            ",".join(value)
            if isinstance(value, list)
            else str(value).lower()
            if isinstance(value, bool)
            else str(value)
        )
        assert set_setting(home, setting.key, text) == value
    again = load_settings(home, {})
    assert {key.key: value_of(again, key.key) for key in SETTINGS} == {
        key.key: value_of(settings, key.key) for key in SETTINGS
    }


@given(
    st.sampled_from([setting.key for setting in SETTINGS]),
    st.one_of(
        st.none(),
        st.booleans(),
        st.integers(),
        st.floats(),
        st.text(),
        st.lists(st.text(), max_size=20),
        st.dictionaries(st.text(), st.text()),
    ),
)
def test_no_value_breaks_the_check_and_what_passes_passes_again(key, raw):
    setting = setting_of(key)
    try:
        value = check_value(setting, raw)
    except Usage:
        return
    assert check_value(setting, value) == value


def test_an_agent_may_have_several_folders_and_one_stays_as_it_was(home):
    assert set_setting(home, "sessions.claude_dir", "/data/a,b") == "/data/a,b", "a comma in a name, as ever"
    assert home.config_file.read_text().strip().endswith('claude_dir = "/data/a,b"')
    assert value_of(load_settings(home, {}), "sessions.claude_dir") == "/data/a,b"
    assert set_setting(home, "sessions.claude_dir", "/data/a, ~/.claude-work") == ["/data/a", "~/.claude-work"]
    settings = load_settings(home, {})
    assert settings.agent_folders["claude"] == (Path("/data/a"), Path("~/.claude-work").expanduser())
    assert value_of(settings, "sessions.claude_dir") == ["/data/a", str(Path("~/.claude-work").expanduser())]
    assert set_setting(home, "sessions.claude_dir", "") == ""
    with pytest.raises(Usage, match="an absolute path, or a list"):
        set_setting(home, "sessions.claude_dir", "/data/a,/data/\0")


@pytest.mark.parametrize(
    ("key", "good", "bad"),
    [
        (
            "agents.claude",
            ["", "claude-work", "~/my bin/c", "/opt/c"],
            ["claude --x", "./c", "bin/c", "-c", "/opt/", "a\nb"],
        ),
        ("tui.accent", ["", "#89b4fa", "green"], ["#89b", "on red", "#89b4fg"]),
    ],
)
def test_a_program_is_one_name_or_path_and_a_colour_one_word(key, good, bad):
    assert [parse_setting(key, text) for text in good] == good
    for text in bad:
        with pytest.raises(Usage, match="must be"):
            parse_setting(key, text)


@pytest.mark.parametrize("text", ["/opt/a,/opt/b", '["/opt/a", "/opt/b"]', "[ '/opt/a','/opt/b' ]"])
def test_a_list_can_be_typed_as_in_the_file(text: str) -> None:
    assert read_typed(setting_of("tasks.sandbox_read"), text) == ["/opt/a", "/opt/b"]
