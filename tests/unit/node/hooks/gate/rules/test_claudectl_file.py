"""claudectl's files mean here what they mean there."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.errors import Usage
from node.hooks.gate.rules.claudectl_file import parse_lines_untrusted
from node.hooks.gate.rules.claudectl_import import convert_untrusted
from node.hooks.gate.rules.claudectl_settings import read_settings
from node.hooks.gate.rules.repository_file import parse_file_untrusted
from node.jobs.plan.placeholders import step_name

BOTH = ['deny command="git push"', 'deny command="rm -rf"']


@pytest.mark.parametrize(
    ("text", "lines"),
    [
        ('[rules.a]\nmatch_command = "git push, rm -rf"\naction = "deny"', BOTH),
        ('[rules.a]\nmatch_command = ["git push, rm -rf"]\naction = "deny"', BOTH),
        ("[rules.no force push] # mine\nmatch_command = git push, rm -rf # both\naction = deny", BOTH),
        ('[rules.a]\nmatch_command = [\n  "git push", # one\n  "rm -rf",\n]\n[rules.a]\naction = "deny"', BOTH),
        ('[rules.no.push]\nmatch_command = ["git push", "rm -rf"]\naction = "deny"', BOTH),
        ("[[rules]]\nmatch_command = git push\naction = deny\n[[rules]]\nmatch_command = rm -rf\naction = deny", BOTH),
        ('[rules.a]\nmatch_command = ["dir c:\\q"]\naction = "deny"', ['deny command="dir c:\\\\q"']),
        ('[rules.a]\nmatch_command = ["push --force"]\naction = deny', ['deny command="* push --force*"']),
        (
            "budget = 5.00\n[budget]\ndaily_limit = 25",
            ["limit usd=5 per=session then=ask", "limit usd=25 per=day then=ask"],
        ),
    ],
)
def test_settings_are_read_line_by_line(tmp_path: Path, text: str, lines: list[str]):
    (tmp_path / "c.toml").write_text(text)
    assert [part.line for part in convert_untrusted(read_settings(tmp_path / "c.toml"))] == lines


def test_a_line_that_may_be_a_condition_is_not_skipped(tmp_path: Path):
    (tmp_path / "c.toml").write_text("[rules.a]\nmatch_command: ls\naction = approve")
    with pytest.raises(Usage, match="line 2 "):
        read_settings(tmp_path / "c.toml")
    assert parse_lines_untrusted('a = [\n"b"') == ({}, [1])


@pytest.mark.parametrize("value", ['["git push, rm -rf"]', "git push, rm -rf"])
def test_the_policy_of_a_repository_is_read_alike(value: str):
    parsed = parse_file_untrusted(".claudectl/policy.toml", f"[deny]\ncommands = {value}\n".encode())
    assert ([rule["text"] for rule in parsed["rules"]], parsed["broken"]) == (BOTH, [])


def test_names_of_tasks_are_free_text():
    names = {
        "Fix bug #12": "Fix-bug-12",
        "Add auth (backend)": "Add-auth-backend",
        "api: tests": "api-tests",
        "CI/CD": "CI-CD",
        "../a..b": "a-b",
        "a - b": "a---b",
    }
    assert {name: step_name(name) for name in names} == names
