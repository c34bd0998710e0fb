"""The order of the gate's causes, and the reach of a line that allows or waives."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.hooks.gate.always_allow import exact_rule
from node.hooks.protocol import BY_OWN_RULES
from tests.support.fakes.gate import Gate


@pytest.fixture
def gate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Gate:
    found = Gate(tmp_path.resolve())
    monkeypatch.setenv("HOME", str(found.home))
    return found


def test_a_certain_danger_is_denied_if_that_is_set_and_a_possible_one_asks(gate: Gate):
    gate.set(danger="deny", durable=False)
    assert [gate.verdict(f"rm -rf {what}") for what in ("~", '"$(cat list)"', "build")] == ["deny", "ask", "none"]


def test_no_line_lets_an_agent_delete_the_saved_copies(gate: Gate):
    gate.set('allow command="hivemesh *" danger=yes', durable=False)
    assert [gate.verdict(f"hivemesh self disk {option}") for option in ("--free", "")] == ["deny", "allow"]


def test_a_denial_for_a_branch_asks_while_the_branch_is_unknown(gate: Gate, monkeypatch: pytest.MonkeyPatch):
    gate.set('deny command="make deploy" branch=release', durable=False)
    assert gate.verdict("make deploy") == "none"
    gate.write("ref: refs/heads/.invalid\n", ".git/HEAD")  # As with refs that only git can read.
    monkeypatch.setattr("node.base.projects.committed_files.read_ref", lambda *_: int("git failed"))
    assert gate.verdict("make deploy") == "ask"


def test_only_a_question_that_the_user_s_ask_lines_alone_cause_is_marked_so(gate: Gate):
    gate.set('ask command="make release"', durable=False)
    gate.write('ask command="make docs"\n')
    lines = ("make release", "make docs", 'make release; rm -rf "$(cat list)"')
    assert [(found["verdict"], BY_OWN_RULES in found) for found in map(gate.check, lines)] == [
        ("ask", True),
        ("ask", False),
        ("ask", False),
    ]


def test_a_wildcard_allows_no_other_program_and_no_other_host(gate: Gate):
    gate.set('allow command="./bin/* check"', "allow url=https://docs.example*", durable=False)
    assert [gate.verdict(f"./bin/{name} check") for name in ("lint", "other/lint")] == ["allow", "none"]
    urls = ("https://docs.example/a", "https://docs.example.invalid/a")
    assert [gate.verdict(url, "WebFetch") for url in urls] == ["allow", "none"]


def test_always_allow_makes_no_line_for_all_projects(gate: Gate):
    call = {"agent": "claude", "cwd": str(gate.shop), "tool": "Bash", "tool_input": {"command": "make"}}
    assert "project=shop" in exact_rule("allow", project="shop", **call)
    with pytest.raises(Refused):
        exact_rule("allow", project="*", **call)


def test_a_repository_s_rules_are_not_read_through_a_link_that_leaves_it(gate: Gate):
    (gate.home / "private").write_text('deny command="make" say=canary\n')
    (gate.shop / ".hivemesh").mkdir()
    (gate.shop / ".hivemesh/rules").symlink_to(gate.home / "private")
    found = gate.check("make")
    assert (found["verdict"], "canary" in str(found)) == ("ask", False)
