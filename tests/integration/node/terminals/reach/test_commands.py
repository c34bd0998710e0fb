"""Tests of the commands that ``open`` prints, read by real shells."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from node.terminals.reach.commands import command_text, resume_words

HOSTILE = [
    "/a b",
    "/$(touch canary)",
    "/`touch canary`",
    "/'; touch canary; '",
    "/\\'; touch canary; #",
    '/" & x',
    "/*",
    "~",
    "=ls",
    "",
    "/a!b",
    "/ü",
]


@pytest.mark.parametrize("shell", [name for name in ("sh", "bash", "zsh", "fish") if shutil.which(name)])
def test_a_printed_command_has_exactly_its_words(shell: str, tmp_path: Path):
    done = subprocess.run(
        [shell, "-c", command_text(["printf", "%s\\n", *HOSTILE])],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=True,
    )
    assert done.stdout.splitlines() == HOSTILE
    assert not list(tmp_path.iterdir())


def test_a_printed_command_is_one_line_without_control_characters():
    assert command_text(["cd", "/a\n\x1b]52;c;eA==\x07\u202e"]).isprintable()


def test_a_folder_stays_a_folder_behind_ssh(tmp_path: Path):
    folder = tmp_path / "it's $(touch canary) \\"
    folder.mkdir()
    for name, script in (("ssh", 'shift 3; sh -c "$*"'), ("gemini", 'printf "%s\\n" "$PWD" "$@"')):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    line = command_text(resume_words("gemini", "abcd", str(folder), "-oProxyCommand=x", has_terminals=True))
    assert line.startswith("ssh -t -- ")
    done = subprocess.run(
        ["sh", "-c", line], cwd=tmp_path, env={"PATH": f"{tmp_path}:/bin"}, capture_output=True, text=True, check=True
    )
    assert done.stdout.splitlines() == [str(folder), "--resume", "abcd"]
    assert not list(tmp_path.rglob("canary"))


@pytest.mark.parametrize(
    ("agent", "session"), [("claude", "--dangerously-skip-permissions"), ("claude", "a b"), ("rm", "abcd")]
)
def test_an_id_or_agent_that_is_none_gives_no_command(agent: str, session: str):
    assert resume_words(agent, session, "/a", None, has_terminals=True) == []
