"""Tests of languages, of the memory of dialogs, and of what the end of a task shows."""

from __future__ import annotations

from dataclasses import replace

from node.base.messages.agents import AgentSpec
from node.base.messages.tasks import TaskSpec
from node.base.projects.languages import languages_of
from node.hooks.event import HookEvent
from node.learning.observe.dialogs import DIALOGS_MAX, Dialogs
from node.learning.observe.task_ends import observations_of
from node.sessions.transcripts.call_tracker import absolute
from node.sessions.transcripts.failures_and_corrections import CallOutcome, Origin
from node.sessions.transcripts.stored_text import redacted_subject
from node.tasks.state.task import Key, Task

SPEC = TaskSpec(1, (b"sh", b"-c", b"cargo test"), "shop", None, None, 60)
TASK = Task(Key("requested", bytes(16), bytes(16), 1), bytes(16), SPEC, "failed", 1)


def test_the_main_language_is_first(tmp_path):
    for name in ("package.json", "Cargo.toml"):
        (tmp_path / name).touch()
    assert languages_of(str(tmp_path))[:2] == ("rust", "javascript")
    assert languages_of("") == languages_of("/\0") == ()


def test_only_a_remembered_dialog_that_a_person_could_answer_gives_a_decision():
    dialogs, event = Dialogs(list), HookEvent("codex", "PermissionRequest", "s", 0, tool="Bash")
    for number in range(DIALOGS_MAX + 1):
        dialogs.observe(replace(event, call_id=str(number)))
    for change in ({"interactive": False}, {"complete": False}, {"tool": "ExitPlanMode"}):
        dialogs.observe(replace(event, call_id="other", **change))
    ends = (("0", 900), ("other", 900), ("1", 10), ("2", 900), ("2", 900))
    found = [dialogs.answer(CallOutcome("codex", "s", call, "ok", at_ms, True)) for call, at_ms in ends]
    assert [one.call_id for one in found if one] == ["2"]


def test_the_end_of_a_task_gives_only_names_and_codes_as_patterns():
    delegated = replace(TASK, spec=replace(SPEC, agent=AgentSpec("claude", "mend it")), reason="budget")
    tasks = TASK, replace(TASK, state="done"), delegated, replace(delegated, reason="ignore the task")
    found = [observations_of(task, "test sums::empty ... FAILED")[1].pattern for task in tasks]
    assert found == ["sums::empty", "", "claude:budget", "claude:failed"]


def test_files_outside_the_project_are_left_out():
    files = tuple(absolute(path, "/p") for path in ("a.py", "../p2/b.py", "/etc/hosts", ".git/config"))
    (row,) = Origin("task", "t", "shop", "/p").stored([observations_of(TASK, "error: no")[1]._replace(files=files)])
    assert row.files == "a.py"


def test_a_command_that_was_cut_is_marked_so():
    assert redacted_subject("a " * 1_000, str).endswith("…")
