"""Text that agents, tasks and other machines have written does not control the user's terminal."""

from __future__ import annotations

import json

import pytest

from node.cli.client import NodeError
from node.cli.commands.run.agent_output import AgentOutput
from node.cli.commands.session.command import turn_lines
from node.cli.diff_text import print_diff
from node.cli.error_report import report_error
from node.cli.questions import ask
from node.cli.table import print_fields, print_table
from tests.support.fakes.command_user import HOSTILE, User, session_row

PLAN = {"files": [{"change": "M", "path": HOSTILE}]}
PARTY = {"kind": "person", "name": "mini"}
MAIL = {"message": "m1", "kind": "mail", "priority": "normal", "reply_to": None, "from": PARTY, "to": "impl"}
MAIL |= {"to_session": None, "text": HOSTILE, "file": None, "cut": False, "any": False}
ITEM = {"id": "i" * 26, "digest": "d1", "session": "s" * 26, "name": "mini", "what": "asks", "kind": "permission"}
SKILL_FILE = {"path": "a.md", "copies": [HOSTILE], "text": HOSTILE, "cautions": []}
SKILL = {"name": "fix", "from": "mini", "digest": "d1", "files": [SKILL_FILE]}
LESSON = {"lesson": "llll", "category": "lesson", "text": HOSTILE, "stance": "note", "scope": "global"}
EXPORTED = {"file": "CLAUDE.md", "removed": [], "added": [{"lesson": "llll", "form": "note", "text": HOSTILE}]}
QUESTION = {"text": HOSTILE, "default": "no", "choices": ["yes", "no"], "digest": "d1"}
COMMANDS = {
    "apply t1": {"apply": PLAN | {"top": "/shop", "undone": True}},
    "mail list": {"mail.read": {"messages": [MAIL], "more": False}},
    "allow api": {
        "inbox": [ITEM | {"command": HOSTILE}],
        "fleet": [session_row("s" * 26, terminal="t" * 26, terminal_name="api")],
    },
    "lesson skills install fix": {"lesson.skills.show": SKILL},
    "lesson accept l": {"lesson.contents": [LESSON]},
    "lesson export --claude": {"lesson.export.claude": {"files": [EXPORTED], "skipped": [], "notes": []}},
    "lesson sync --undo": {"lesson.sync.undo": {"diff": HOSTILE, "kept": [], "name": "rules"}},
}
PRINTERS = {
    "output": lambda console: console.output("stdout", f"{HOSTILE}\x1b[1m{HOSTILE}".encode()),
    "note": lambda console: console.show_event({"kind": "note", "text": HOSTILE}),
    "warning": lambda console: console.show_event({"kind": "warning", "text": HOSTILE}),
    "warnings": lambda console: console.warn_each([HOSTILE]),
    "error": lambda console: report_error(NodeError(HOSTILE, kind="failed", hint=HOSTILE, exit_code=1), console),
    "diff": lambda console: print_diff(console, f"+{HOSTILE}\n"),
    "table": lambda console: print_table(console, ["A", "B"], [[HOSTILE, [HOSTILE]]], below=[[HOSTILE]]),
    "fields": lambda console: print_fields(console, {"a": HOSTILE}),
    "question": lambda console: ask(QUESTION, {}, console),
}


def assert_escaped(printed: str) -> None:
    assert "eA==" in printed
    assert "\x1b[2J" not in printed
    assert "\x07" not in printed


@pytest.mark.parametrize("line", COMMANDS)
def test_a_command_escapes_what_it_shows(tmp_path, monkeypatch, line: str):
    ran = User(tmp_path, monkeypatch).run(line, COMMANDS[line], types="n\n", on_screen=True)
    assert_escaped(ran.out + ran.err)


@pytest.mark.parametrize("name", PRINTERS)
def test_each_kind_of_output_is_escaped(tmp_path, monkeypatch, name: str):
    with User(tmp_path, monkeypatch).console(types="n\n", on_screen=True) as (console, ran):
        PRINTERS[name](console)
    assert_escaped(ran.out + ran.err)


def test_the_words_of_an_agent_are_escaped(tmp_path, monkeypatch):
    said = {"type": "assistant", "message": {"id": "m1", "model": "m", "content": [{"type": "text", "text": HOSTILE}]}}
    with User(tmp_path, monkeypatch).console() as (console, ran):
        AgentOutput(console, "claude", answers=True).take("stdout", 2 * (json.dumps(said).encode() + b"\n"))
    assert_escaped(ran.err)
    turns = [{"role": "user", "parts": [{"at": None, "tool": None, "kind": "text", "text": HOSTILE}]}]
    assert_escaped("".join(turn_lines(turns, brief=False, unfolded=False, columns=None, colour=False)))
