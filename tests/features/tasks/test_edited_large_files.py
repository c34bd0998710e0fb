"""An uncommitted edit of a large file goes in pieces, and the worker behaves as if it had come whole."""

from __future__ import annotations

import random
import shutil
import subprocess
from pathlib import Path

import pytest

from node.base.git import split_files, store_large
from node.tasks.worker import collect_script
from tests.features.tasks.test_whole_folder import Person, machines, person
from tests.process.nodes import Node, git, until

__all__ = ["machines", "person"]
pytestmark = pytest.mark.usefixtures("lower_threshold")
CONTENT = random.Random(1).randbytes(750_000).hex("\n", 20) + "\n"
SHOW = "git fsck --no-dangling; git status --short; git diff --raw --cached; git diff --stat; cksum data/*; ls -A"


@pytest.fixture
def lower_threshold(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (split_files, store_large):
        monkeypatch.setattr(module, "LARGE_FILE_BYTES", 1_000_000)
    monkeypatch.setitem(collect_script.SETTINGS, "core.bigFileThreshold", "1m")


def append(file: Path, line: str) -> None:
    with file.open("a") as out:
        out.write(f"{line}\n")


def compare(person: Person, top: Path, script: str = SHOW, *options: str) -> None:
    here = subprocess.run(["sh", "-c", script], cwd=top, env=person.laptop.environ, capture_output=True, check=True)
    assert person.sh(top, script, "--keep-dirty", *options).out == here.stdout.decode()


def stored_whole(node: Node, blob: str) -> list[Path]:
    """List the repositories of a node that have an object themselves, loose or packed."""
    found = list(node.home.glob(f"**/objects/{blob[:2]}/{blob[2:]}"))
    return found + [index for index in node.home.glob("**/pack/*.idx") if bytes.fromhex(blob) in index.read_bytes()]


def assert_in_pieces(person: Person, top: Path, path: str) -> None:
    blob = git(person.laptop, top, "hash-object", path).strip()
    until("the task's repository is deleted", lambda: not list(person.mini.home.glob("tasks/*/repo")))
    assert stored_whole(person.laptop, blob) + stored_whole(person.mini, blob) == []


def last_task(person: Person) -> str:
    return person.laptop.ask("task", "list")[0]["task"]


def test_git_there_shows_what_git_here_shows(person: Person):
    top = person.project("shown", {"data/rows": CONTENT, "data/rows.old": "", ".gitattributes": "crlf text\n"}, "local")
    (top / "local").write_text("ignored")
    person.laptop.run("task", "files", "--ignored", "no", cwd=top)
    append(top / "data/rows", "first")
    compare(person, top, f"{SHOW} | grep -v local")
    assert_in_pieces(person, top, "data/rows")
    assert person.files(top) == set()
    (top / "local").unlink()
    git(person.laptop, top, "add", "data/rows")
    (top / "data/rows").write_text(f"{CONTENT[:700_000]}inserted\n{CONTENT[700_100:]}")
    (top / "data/rows").chmod(0o755)
    compare(person, top, f"{SHOW}; test -x data/rows && git show :data/rows | tail -n 1")
    git(person.laptop, top, "add", "data/rows")
    compare(person, top, SHOW, "--fresh")
    assert_in_pieces(person, top, "data/rows")
    git(person.laptop, top, "commit", "-qm", "the worker has only its pieces")
    compare(person, top)


def test_changes_of_a_command_are_applied_and_a_retry_has_the_file_as_it_was(person: Person):
    top = person.project("applied", {"rows": CONTENT}, "")
    append(top / "rows", "here")
    # With --keep-dirty no ref there leads to the snapshot, so git deletes it.
    person.sh(top, "tail -n 1 rows; echo there >>rows; git prune; exit 1", "--keep-dirty", code=1)
    task = last_task(person)
    [returned] = person.mini.home.glob(f"tasks/{task[:12]}*/result")
    assert returned.stat().st_size < 10_000
    sent = git(person.laptop, top, "hash-object", "rows").strip()
    person.laptop.run("apply", task, cwd=top)
    assert not list(person.laptop.home.glob(f"tasks/*/back/objects/{sent[:2]}/{sent[2:]}"))
    person.laptop.run("apply", task, "--undo", cwd=top)
    assert (top / "rows").read_text() == f"{CONTENT}here\n"
    (top / "rows").write_text(f"meanwhile\n{CONTENT}here\n")
    assert "+there" in person.laptop.run("diff", task, cwd=top).out
    person.laptop.run("apply", task, "--yes", cwd=top)
    assert (top / "rows").read_text() == f"meanwhile\n{CONTENT}here\nthere\n"
    for mirror in person.mini.home.glob("repos/*/*.git"):
        shutil.rmtree(mirror)
    person.laptop.run("task", "retry", task, "--yes", cwd=top, code=None)
    person.laptop.run("wait", task, cwd=top, code=1)
    assert person.laptop.run("logs", task, cwd=top, code=None).out == "here\n"


def test_an_untracked_file_goes_in_pieces_once_it_changes(person: Person):
    top = person.project("untracked", {"data/a": ""}, "")
    for number in range(3):
        append(top / "data/rows", CONTENT[::-1] if number == 0 else "more")
        compare(person, top, SHOW, "--yes")
    assert_in_pieces(person, top, "data/rows")
    newest = max(person.mini.home.glob("repos/*/*.git/objects/pack/*.pack"), key=lambda pack: pack.stat().st_mtime)
    assert newest.stat().st_size < len(CONTENT) // 8
