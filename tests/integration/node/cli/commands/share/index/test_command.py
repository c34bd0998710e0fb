"""Tests of `query index` and `query ask`, which need no running node."""

from __future__ import annotations

import json
import os
import pty
import subprocess

import pytest

from tests.support.fakes.commands import PROGRAM, ROOT, call_here


@pytest.fixture
def repository(tmp_path):
    folder = tmp_path / "proj"
    folder.mkdir()
    (folder / "README.md").write_text(
        "# Auth\n\n## How tokens are checked\n\nEvery token is compared in constant time.\n"
    )
    for words in (["init", "-q"], ["add", "-A"], ["-c", "user.name=a", "-c", "user.email=a@b", "commit", "-qm", "one"]):
        subprocess.run(["git", *words], cwd=folder, check=True)
    return folder


def test_index_and_ask(tmp_path, repository):
    ran = call_here(tmp_path / "h", "share", "index", "build", str(repository), "--json")
    assert ran.code == 0, ran
    assert json.loads(ran.out)["project"] == "proj"
    found = json.loads(
        call_here(tmp_path / "h", "share", "index", "ask", "proj", "how are tokens checked?", "--json").out
    )
    assert found["status"] == "ok"
    assert found["answers"][0]["citation"]["path"] == "README.md"
    plain = call_here(tmp_path / "h", "share", "index", "ask", "proj", "how are tokens checked?").out
    assert "README.md:" in plain
    assert "constant time" in plain


def test_progress_is_shown_on_a_terminal_only(tmp_path, repository):
    assert "indexing:" not in call_here(tmp_path / "h", "share", "index", "build", str(repository)).err
    ours, theirs = pty.openpty()
    words = [*PROGRAM, "--home", str(tmp_path / "h"), "share", "index", "build", str(repository), "--rebuild"]
    done = subprocess.run(words, cwd=ROOT, stdout=subprocess.PIPE, stderr=theirs, text=True, check=True)
    os.close(theirs)
    assert "indexing: 1 of 1 files" in os.read(ours, 10_000).decode()
    os.close(ours)
    assert done.stdout.startswith("proj: 1 quote from 1 file at ")


def test_mistakes_are_one_line(tmp_path, repository):
    for words in (
        ["build", str(tmp_path)],
        ["ask", "nothing", "what?"],
        ["ask", "proj", ""],
        ["build", str(repository), "--project", "NO"],
    ):
        ran = call_here(tmp_path / "h", "share", "index", *words)
        assert ran.code in (1, 2, 5), words
        assert "Traceback" not in ran.err
        assert ran.out == ""
        assert "error" in json.loads(call_here(tmp_path / "h", "share", "index", *words, "--json").out)
