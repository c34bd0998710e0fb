"""The hook sets aside what a call discards (``node.hooks.save_before_call``, ``node.hooks.undo.revisions``), or
says that it has not (``node.hooks.unsaved``, ``node.inbox.sources.unsaved``)."""

from __future__ import annotations

import subprocess
from types import SimpleNamespace

import pytest

from node.base.home.paths import find_home
from node.hooks.command import hook_argv
from node.hooks.rules_file import write_rules_file
from node.hooks.unsaved import UNSAVED, note_names
from node.undo.history import list_entries
from node.undo.restore import restore
from node.undo.store import list_copies
from tests.features.hooks.test_hook_saves import event, hook
from tests.support.fakes.destroyed import make_busy_tree, picture, shell

RULES = ['deny command="git reset --merge"', 'ask command="git clean"', 'allow command="git checkout *"']


@pytest.fixture
def home(tmp_path):
    home = find_home(str(tmp_path / "home"), {})
    write_rules_file(
        home, SimpleNamespace(rules_in_force=RULES, danger="ask", tools="on", undo_space={}, dialog_wait_s=0)
    )
    return home


@pytest.fixture
def shop(tmp_path):
    return make_busy_tree(tmp_path.resolve() / "shop")


@pytest.mark.parametrize(
    ("before", "command"),
    [
        ("", "git reset --hard && git clean -fdx"),
        ("git branch old $(git commit-tree -m only HEAD^{tree})", "git branch --list 'o*' | xargs git branch -D"),
        ("", 'f=$(cat .env); rm -rf "${f%%=*}" docs .env'),
    ],
)
def test_one_copy_brings_back_all_that_a_line_discards(home, shop, before, command):
    shell(shop, before)
    wanted = picture(shop)
    reply = hook(home, shop, command)
    [copy] = list_copies(home.undo_dir)
    assert (f"hivemesh undo {copy.id}" in reply["additionalContext"], copy.by) == (True, "claude 1a2b3c4d")
    shell(shop, command)
    assert picture(shop) != wanted
    assert restore(home.undo_dir, copy).problems == []
    assert picture(shop) == wanted


def test_saving_changes_no_verdict_and_a_call_that_does_not_run_is_not_saved(home, shop):
    assert (
        hook(home, shop, "git reset --merge")["permissionDecision"]
        == hook(home, shop, "git clean -f", "codex")["permissionDecision"]
        == "deny"
    )
    assert list_copies(home.undo_dir) == []
    replies = [hook(home, shop, command) for command in ("git reset --hard", "git clean -fd", "git checkout .")]
    assert [reply.get("permissionDecision") for reply in replies] == [None, "ask", "allow"]
    assert [copy.what for copy in list_copies(home.undo_dir)] == ["git checkout .", "git clean -fd", "git reset --hard"]


@pytest.mark.parametrize(
    "fault",
    [
        "save.BeforeCall._copy_named = None",
        "import time; save.HUNG_S = 0.01; save.BeforeCall._copy_named = lambda _: time.sleep(600)",
        "sys.modules['node.hooks.save_before_call'] = None",
    ],
)
def test_a_fault_or_a_hang_in_saving_holds_a_deletion_and_no_other_call(home, shop, fault):
    assert hook(home, shop, "git checkout .", change=fault)["permissionDecision"] == "ask"
    assert hook(home, shop, "git checkout .", "codex", change=fault)["permissionDecision"] == "deny"
    assert "permissionDecision" not in hook(home, shop, "./tidy.sh", "codex", change=fault)


def test_a_yes_to_a_prompt_is_asked_for_again_if_the_files_have_lost_their_copy_meanwhile(home, shop):
    only_without_cause = (
        "program.NodeClient.ask = lambda _, report, **__: "
        "{'verdict': 'deny' if 'no copy' in report['decision']['reason'] else 'allow'}"
    )
    assert "permissionDecision" not in hook(home, shop, "rm -r docs")
    with open(shop / "docs/film", "wb") as file:
        file.truncate(201_000_000)
    assert (
        hook(home, shop, "rm -r docs", "claude", "PermissionRequest", only_without_cause)["decision"]["behavior"]
        == "deny"
    )


def test_too_much_work_asks_a_person_and_no_allow_line_answers_that_prompt(home, shop):
    with open(shop / "src/edited.c", "wb") as file:
        file.truncate(201_000_000)
    reply = hook(home, shop, "git checkout src/edited.c")
    reason = "HiveMesh asks about this call: it discards src/edited.c, and no copy can be kept: it is more than 200 MB."
    assert (reply["permissionDecision"], reply["permissionDecisionReason"][: len(reason)]) == ("ask", reason)
    assert hook(home, shop, "git checkout src/edited.c", "codex", "PermissionRequest") == {}
    assert hook(home, shop, "git checkout src/both.c", "codex", "PermissionRequest")["decision"] == {
        "behavior": "allow"
    }
    assert note_names(home.gate_dir, UNSAVED) == []


def test_reads_load_nothing_for_saving(home, shop):
    python, *words = hook_argv(home, "claude", "PreToolUse")
    line = "git status && cd src && ls 2>/dev/null | head; sed -n 1p src/edited.c"
    listed = subprocess.run(
        [python, "-X", "importtime", *words], input=event(shop, line), env={}, capture_output=True, check=True
    )
    assert b"node.hooks.gate.check" in listed.stderr
    assert b"node.hooks.undo" not in listed.stderr
    assert b"node.undo" not in listed.stderr


def test_a_snapshot_is_silent_and_one_after_an_edit_needs_no_git(home, shop):
    broken = hook(home, shop, "./tidy.sh", change="save.Recorder = None")
    assert ("no snapshot" in broken["additionalContext"], "permissionDecision" in broken) == (True, False)
    assert hook(home, shop, "./tidy.sh") == {}
    (shop / "src/same.c").write_text("edit")
    python, *words = hook_argv(home, "claude", "PreToolUse")
    listed = subprocess.run(
        [python, "-X", "importtime", *words], input=event(shop, "make"), env={}, capture_output=True, check=True
    )
    assert (b"snapshots.scan\n" in listed.stderr, b"subprocess" in listed.stderr) == (True, False)
    assert [entry.about.what for entry in list_entries(home.undo_dir)] == ["before make", "before tidy.sh"]
    assert note_names(home.gate_dir, UNSAVED) == []


def test_a_call_that_waited_is_saved_after_the_yes_from_the_inbox(home, shop):
    allowed = "program.NodeClient.ask = lambda *_, **__: {'verdict': 'allow'}"
    assert "permissionDecision" not in hook(home, shop, "git clean -f", "codex", change=allowed)
    (shop / "meanwhile").touch()
    assert hook(home, shop, "git clean -f", "claude", "PermissionRequest", allowed)["decision"] == {"behavior": "allow"}
    assert ["meanwhile" in copy.files for copy in list_copies(home.undo_dir)] == [True, False]
