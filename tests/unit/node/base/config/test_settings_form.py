"""The settings as a form, and its compare-and-set."""

import json
import os
import tomllib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.errors import Refused, Usage
from node.base.config.settings import SETTINGS
from node.base.config.settings_form import read_form, save_form, without_secrets
from node.base.home.paths import find_home
from tests.support.fakes.commands import call_here

HOOK = "when status=needs_you then=webhook:https://example.invalid/SECRET"


@pytest.fixture
def home(tmp_path):
    return find_home(str(tmp_path), {})


def save(home, changes):
    return save_form(home, changes, read_form(home, {}).file_hash)


def test_show_keeps_its_released_fields_and_describes_each_setting(home, tmp_path):
    home.config_file.write_text(f'rules = ["{HOOK}"]\n')
    ran = call_here(tmp_path, "--json", "config", "list")
    rows = {row["key"]: row for row in json.loads(ran.out)}
    assert all([*row][:6] == ["key", "value", "default", "set", "bad", "about"] for row in rows.values())
    described = {
        key: tuple(row[name] for name in ("type", "choices", "min", "max", "live")) for key, row in rows.items()
    }
    assert described["terminals.scrollback"] == ("number", None, 0, 100_000, True)
    assert described["runs"] == ("choice", ["mine", "ask", "off"], None, None, True)
    assert described["listen"] == ("list", None, None, None, False)
    assert "SECRET" not in ran.out


def test_a_bad_key_is_named_and_keeps_its_default_unless_it_grants_rights(home):
    home.config_file.write_text('[terminals]\nscrollback = -1\nagnet = "codex"\nallow = "all"\n')
    rows, warnings, _ = read_form(home, {})
    found = {row["key"]: (row["value"], bool(row["bad"])) for row in rows}
    assert (found["terminals.scrollback"], found["terminals.agent"], found["terminals.allow"]) == (
        (5000, True),
        ("shell", False),
        (None, True),
    )
    assert [text.rpartition("; ")[2][:28] for text in warnings] == [
        "the default is used",
        "did you mean terminals.agent",
        "the node cannot start until ",
    ]


@pytest.mark.parametrize(
    ("key", "said"),
    [("scrollback", "did you mean terminals.scrollback?"), ("terminals.scrollback", "from 0 to 100000")],
)
def test_a_negative_scrollback_changes_nothing(home, tmp_path, key, said):
    home.config_file.write_text(text := "[terminals]\nscrollback = 7  # mine\n")
    ran = call_here(tmp_path, "config", "set", key, "-1")
    assert (ran.code, said in ran.err, home.config_file.read_text(), os.listdir(tmp_path)) == (
        2,
        True,
        text,
        ["config.toml"],
    )


def test_a_hand_edit_between_reading_and_saving_is_kept(home, tmp_path):
    def set_if_unchanged():
        return call_here(tmp_path, "--json", "config", "set", "tasks.slots", "9", "--if-hash", file_hash)

    file_hash = json.loads(call_here(tmp_path, "--json", "config", "list").out)[0]["file_hash"]
    assert json.loads(set_if_unchanged().out)["value"] == 9
    home.config_file.write_text("tasks.slots = 5\n")
    ran = set_if_unchanged()
    error = json.loads(ran.out)["error"]
    assert (ran.code, error["reason"], home.config_file.read_text()) == (5, "changed", "tasks.slots = 5\n")
    assert error["message"].endswith("tasks.slots is 5 there, yours is 9")


def test_an_edit_while_the_new_file_is_written_is_kept_and_no_secret_is_shown(home, tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: home.config_file.write_text(f'rules = ["{HOOK}"]\n'))
    with pytest.raises(Refused, match="webhook") as refused:
        save(home, {"rules": [HOOK + "2"]})
    assert "SECRET" not in refused.value.message
    assert (home.config_file.read_text(), os.listdir(tmp_path)) == (f'rules = ["{HOOK}"]\n', ["config.toml"])


@pytest.mark.parametrize(
    "bad", [{"tasks.slots": 0}, {"nothing": 1}, {"rules": [{}]}, {"name": None}, {"listen": {"a": 1}}]
)
def test_one_invalid_change_saves_none(home, bad):
    with pytest.raises(Usage):
        save(home, {"relay": False, **bad})
    assert not home.config_file.exists()


@settings(max_examples=30)
@given(*[st.lists(st.sampled_from("abcdef"), unique=True)] * 2, st.sampled_from(["tasks.keep", "[tasks]\nkeep"]))
def test_a_saved_list_is_the_wanted_one_and_what_stays_keeps_its_comment(tmp_path_factory, old, new, key):
    home = find_home(str(tmp_path_factory.mktemp("list")), {})
    home.config_file.write_text(f"{key} = [\n" + "".join(f'  "{item}",  # {item}\n' for item in old) + "]  # end\n")
    save(home, {"tasks.keep": new})
    text = home.config_file.read_text()
    assert (tomllib.loads(text)["tasks"]["keep"], "# end" in text) == (new, True)
    if (kept := [item for item in old if item in new]) == [item for item in new if item in old]:
        assert all(f'"{item}",  # {item}\n' in text for item in kept), text


def test_every_value_as_it_is_shown_can_be_saved(home):
    shown = {row["key"]: row["value"] for row in read_form(home, {}).rows}
    assert len(save(home, shown)) == len(SETTINGS)
    assert {row["key"]: row["value"] for row in read_form(home, {}).rows if row["set"]} == shown


def test_the_address_of_a_notice_is_masked_in_rules_that_are_no_list():
    shown = without_secrets("rules", HOOK)
    assert ("status=needs_you" in shown, "SECRET" in shown) == (True, False)
