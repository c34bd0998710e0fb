"""Lines hold for unknown tools, for programs that print a file, and for the files that a prompt attaches."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.hooks.gate.compiled import read_compiled
from node.hooks.gate.mentions import attachment_refusal
from tests.support.fakes.gate import Gate

MCP = "mcp__tools__act"


@pytest.fixture
def gate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Gate:
    gate = Gate(tmp_path)
    monkeypatch.setenv("HOME", str(gate.home))
    for name in (".env", "secrets/my key.txt", "src/a.py", "notes.txt"):
        gate.write("x", name)
    gate.set(
        'deny command="touch fired*"',
        'ask command="make release"',
        "deny path=.env",
        "deny path=secrets/**",
        "deny tool=Edit path=src/**",
        "ask path=notes.txt",
        f"allow tool={MCP}",
    )
    return gate


@pytest.mark.parametrize(
    ("tool", "given", "verdict"),
    [
        ("Terminal", {"command": "cd web && touch fired"}, "deny"),
        (MCP, {"command": "./wrapper touch fired"}, "deny"),
        (MCP, {"command": "touch", "args": ["fired"]}, "deny"),
        (MCP, {"cmd": ["touch", "fired it's"]}, "deny"),
        (MCP, {"steps": [{"shellCommand": "make release"}, {"shell_command": "cat .env"}]}, "deny"),
        (MCP, {"commands": ["ls (", "touch fired"]}, "deny"),
        (MCP, {"command": "cat *.txt", "cwd": "secrets"}, "deny"),
        (MCP, {"command": "git show HEAD:.env"}, "deny"),
        (MCP, {"command": "make release"}, "ask"),
        (MCP, {"relative_path": ".env"}, "deny"),
        ("open", {"file": ".env"}, "deny"),
        (MCP, {"files": [{"fileName": "secrets/a"}]}, "deny"),
        (MCP, {"uri": "file:///anywhere/%2Eenv"}, "deny"),
        ("WebFetch", {"url": "file:///anywhere/.env"}, "deny"),
        (MCP, {"source": "notes.txt"}, "ask"),
        ("mcp__ide__replace_symbol", {"relative_path": "src/a.py"}, "deny"),
        ("mcp__ide__find_symbol", {"relative_path": "src/a.py"}, "none"),
        (MCP, {"commands": ["ls"] * 65}, "ask"),
        (MCP, {"rows": [0] * 30_000}, "ask"),
        # Texts that only speak of a denied thing, commands that are no shell's, and the danger table
        (MCP, {"query": ".env", "body": "touch fired", "file_text": ".env"}, "allow"),
        (MCP, {"command": "SELECT count(*) FROM (a"}, "allow"),
        (MCP, {"command": "git push --force origin main", "file": "~/.ssh/id_rsa"}, "allow"),
        (MCP, {"command": None, "path": 1, "files": [[], {}], "file": "\0"}, "allow"),
    ],
)
def test_lines_hold_for_the_fields_of_an_unknown_tool(gate: Gate, tool: str, given: dict, verdict: str):
    assert gate.verdict(given, tool) == verdict


def test_a_field_allows_nothing_and_is_no_shell(gate: Gate):
    gate.set('allow command="ls*"', "deny tool=Bash", "deny path=.env")
    assert gate.verdict({"command": "ls"}, MCP) == "none"


def test_a_server_may_count_paths_from_the_top_of_the_project(gate: Gate):
    assert gate.verdict({"relative_path": "secrets/a"}, MCP, cwd=gate.shop / "web") == "deny"


def test_a_denied_file_is_not_printed_by_git_or_a_rarer_program(gate: Gate):
    denied = ["git show HEAD:.env", "cd web; git show main:secrets/gone", "git diff -- .env", "git log -p .env"]
    denied += ["git blame .env", "git cat-file -p :.env", "git grep KEY secrets", "ag KEY .env", "fmt .env"]
    assert gate.other_than("deny", denied) == []
    passed = ["git diff main", "git log -- .env", "git diff --stat .env", "git grep .env", "git check-ignore .env"]
    assert gate.other_than("none", [*passed, "git show HEAD:src/a.py", "git diff .", "ag .env src"]) == []


@pytest.mark.parametrize(
    ("prompt", "is_refused"),
    [
        ("Why does the app not start? See @.env", True),
        ("(see @.env), please", True),
        ("Lines @.env#L1-2.", True),
        ("看 @.env。", True),
        ('Read @"secrets/my key.txt" now', True),
        ("Read @secrets/my\\ key.txt now", True),
        ("@~/shop/.env", True),
        ("@secrets/*.txt", True),
        ('<file name="./.env">\nx\n</file>', True),
        pytest.param("@a " * 5_000 + "x" * 100_000 + " @.env", True, id="long"),
        ("Why is .env ignored? Ask @ana or ana@example.org, see @src/a.py and @notes.txt", False),
        ("@web/.env @@ @ @* @\0 @~nobody", False),
    ],
)
def test_a_prompt_attaches_no_denied_file(gate: Gate, prompt: str, is_refused: bool):
    gate.write("damaged, so every call asks", f"{gate.dir}/pauses.json")
    refusal = attachment_refusal(
        gate.dir, read_compiled(gate.dir), prompt, agent="claude", session="s1", cwd=str(gate.shop)
    )
    assert ("it would attach a file that is denied by rule" in refusal) == is_refused


@pytest.mark.parametrize("form", ["@{}.env", '@"{}.env"'])
@pytest.mark.parametrize("padding", ["./" * 600, "a/../" * 2000], ids=["dots", "parents"])
def test_a_padded_mention_attaches_no_denied_file(gate: Gate, form: str, padding: str):
    compiled = read_compiled(gate.dir)
    where = {"agent": "claude", "session": "s1", "cwd": str(gate.shop)}
    assert "is denied by rule" in attachment_refusal(gate.dir, compiled, form.format(padding), **where)
