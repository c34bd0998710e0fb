"""The files of anthrex: settings, profiles, lessons and edits of a plan."""

import json

import pytest

from mesh.base.errors import Usage
from node.base.config.file import read_keys
from node.cli.commands.self.imports.anthrex_files import (
    LESSONS_MAX,
    LINES_MAX,
    folder_name,
    models_of,
    profile_of,
    read_keys_untrusted,
    read_lessons_untrusted,
    settings_of,
)
from node.jobs.plan.edits import apply_edits_untrusted
from node.jobs.plan.errors import PlanError
from tests.support.fakes.anthrex_files import CONFIG, LESSONS, PROFILE, write_files
from tests.support.fakes.commands import call_here

PLAN = {"goal": "g", "task": [{"name": "a", "prompt": "p"}, {"name": "b", "after": ["a"], "agent": "codex"}]}


def test_settings_are_shown_then_written_and_the_rest_is_named(tmp_path):
    write_files(tmp_path / ".config/anthrex/config.toml", tmp_path / ".local/share/anthrex", tmp_path)
    home, environ = tmp_path / "home", {"HOME": str(tmp_path)}
    shown = call_here(home, "self", "import", "anthrex", "--dry-run", environ=environ).out
    assert not home.exists()
    for words in (
        "terminals.prefix = C-a",
        "tui.accent = #89b4fa",
        "agents.codex = /opt/bin/codex-at-work",
        "git.poll_secs",
        "tasks.sandbox",
        "need the node",
    ):
        assert words in " ".join(shown.split())
    assert "hivemesh up -d" in call_here(home, "self", "import", "anthrex", "--yes", environ=environ).err.replace(
        f" --home {home}", ""
    )
    keys = read_keys(home / "config.toml")
    assert (
        keys.items()
        >= {
            "terminals.prefix": "C-a",
            "bell.done": True,
            "tui.list_width": 40,
            "hive.distil": False,
            "models.writer.small.effort": "low",
        }.items()
    )
    assert keys.keys().isdisjoint({"tasks.sandbox", "git.poll_s", "agents.claude", "agents.codex"}), (
        "a program needs a yes of its own"
    )
    assert keys["tui.accent"] == "#89b4fa"
    assert "added" not in call_here(home, "self", "import", "anthrex", "--yes", environ=environ).out


@pytest.mark.parametrize(
    ("words", "cause"),
    [((), "has left neither"), (("--data", "/nonexistent"), "does not exist"), (("--config", "/"), "/ ")],
)
def test_missing_files_are_one_sentence(tmp_path, words, cause):
    ran = call_here(tmp_path / "home", "self", "import", "anthrex", *words, environ={"HOME": str(tmp_path)})
    assert (ran.code, cause in ran.err) == (2, True)


def test_of_two_rows_for_one_role_the_first_counts_and_the_other_is_named():
    rows = {one.origin: one for one in models_of(read_keys_untrusted(CONFIG.encode()))}
    assert (rows["models.orchestrator"].key, rows["models.planner"].key) == ("lead", "")
    assert rows["models.brainstorm"].value == {"model": "claude:claude-opus-5-5", "fallback": "codex:default"}


def test_a_profile_is_converted_and_a_true_regular_expression_is_left_out():
    found = {one.key: one.value for one in profile_of(read_keys_untrusted(PROFILE.encode())) if one.key}
    assert (next(iter(found)), found["test_passed"], found["env"]) == (
        "check",
        "test {test} ... ok",
        {"BUILD": "./out"},
    )
    assert [one.key for one in profile_of({"test_passed": r"\d+ passed", "protected": ["../x"]})] == ["", ""]


def test_rejected_and_retired_lessons_stay_behind():
    lessons, damaged = read_lessons_untrusted(LESSONS.encode())
    assert damaged == 1
    assert [(one.text.split(":")[0], one.is_approved) for one in lessons] == [
        ("Run make gen first!", True),
        ("Not decided", False),
    ]


def test_a_lesson_is_not_lost_behind_many_others_and_a_broken_one_is_counted():
    many = json.dumps(
        {
            "type": "distilled",
            "items": [*({"title": f"t{number}", "body": "b"} for number in range(LESSONS_MAX)), {"title": None}],
        }
    )
    lessons, damaged = read_lessons_untrusted(f"{many}\n[1]\n{LESSONS}".encode())
    assert (damaged, [one.text[:3] for one in lessons if one.is_approved]) == (3, ["Run"])
    with pytest.raises(Usage, match="more than"):
        read_lessons_untrusted(b"x\n" * (LINES_MAX + 1))


def test_a_value_of_the_wrong_type_becomes_no_program_and_no_folder():
    assert [
        one.key
        for one in settings_of(
            {"runtimes.claude.command": False, "runtimes.codex.command": None, "orchestrator.design.docs_dir": True}
        )
    ] == [""] * 3
    with pytest.raises(Usage, match=":2: a number is too long"):
        read_keys_untrusted(b"\nscrollback_lines = 0x" + b"f" * 9000)


def test_edits_that_are_orders():
    text = """edit = [
        { op = "message", to = ["a", "b"], text = "why", kind = "stop_and_wait" }, { op = "message", to = "running", text = "hi" },
        { op = "refresh", task_id = "a" }, { op = "pause" }, { op = "finish" },
    ]"""  # noqa: E501
    plan, orders = apply_edits_untrusted(text.encode(), "e.toml", PLAN)
    assert (plan, [order[:2] for order in orders]) == (
        None,
        [("pause", "a,b"), ("say", "running"), ("refresh", "a"), ("pause", ""), ("finish", "")],
    )


def test_the_folder_of_a_checkout_has_the_published_hash():
    assert (folder_name("foobar"), folder_name("/x/a b")[:4]) == ("foobar-bf9cf968", "a-b-")


def test_edits_split_amend_cancel_and_answer():
    text = """edit = [
        { op = "split_task", task_id = "a", into = [{ id = "x" }, { id = "y" }] },
        { op = "amend_task", task_id = "b", brief = "new", route = { runtime = "claude" } },
        { op = "cancel_task", task_id = "y" },
        { op = "answer", task_id = "b", text = "yes" },
    ]"""
    plan, orders = apply_edits_untrusted(text.encode(), "e.toml", PLAN)
    assert plan["task"] == [
        {"id": "x", "replaces": "a"},
        {"id": "y", "replaces": "a"},
        {"name": "b", "after": ["x", "y"], "prompt": "new", "route": {"runtime": "claude"}},
    ]
    assert orders == [("cancel", "y", ""), ("say", "b", "yes")]
    assert apply_edits_untrusted(b'[[task]]\nname = "edit"', "e.toml", PLAN) is None


def test_every_wrong_edit_is_named_with_its_line():
    with pytest.raises(PlanError) as raised:
        apply_edits_untrusted(b'[[edit]]\nop = "cancel_task"\ntask_id = "z"\n[[edit]]\nop = "fly"\n', "e.toml", PLAN)
    assert [problem[:10] for problem in raised.value.problems] == ["e.toml:1: ", "e.toml:4: "]


def test_idle_prints_the_problems_of_a_file_one_a_line(tmp_path):
    (tmp_path / "idle.toml").write_text(
        '[[task]]\nname = "a"\npromt = "x"\n[[task]]\nname = "b"\nrun = "true"\naftr = 1\n'
    )
    ran = call_here(tmp_path, "job", "idle", str(tmp_path / "idle.toml"))
    assert (ran.code, [line.split(":")[1] for line in ran.err.splitlines()]) == (2, ["3", "7"])


def test_each_older_key_of_models_is_named_with_the_way_to_its_new_form():
    old = (
        b'[orchestrator]\ndefault_runtime = "codex"\nbuiltin_models = false\nagent.model = "m"\n'
        b'routes.review = ["m"]\n[[orchestrator.models]]\nmodel = "m"\n'
    )
    assert [
        (one.key, "save once in anthrex's Settings" in one.why_not) for one in settings_of(read_keys_untrusted(old))
    ] == [("", True)] * 5
