"""Large files cost only their change, and no run sees stale bytes."""

from __future__ import annotations

import hashlib
import random
from pathlib import Path

import pytest

from mesh.base.errors import Unreachable
from node.base.messages.output import FileChunk
from node.base.pieces import LARGE_FILE_BYTES
from node.tasks.requester import receive_files
from node.tasks.worker.workspace_parts import WORKSPACE
from tests.features.tasks.test_chosen_files import decline
from tests.features.tasks.test_whole_folder import Person, machines, person
from tests.process.nodes import Node, git, until

__all__ = ["machines", "person"]
DIGEST = "python3 -c \"import hashlib; print(hashlib.sha1(open('%s', 'rb').read()).hexdigest())\""
SPOIL = "python3 -c \"open('%s', 'r+b').write(b'spoilt')\""


def rows(seed: int) -> bytes:
    """Return a text that is a little more than large, and shrinks to half."""
    return random.Random(seed).randbytes(LARGE_FILE_BYTES // 2).hex("\n", 20).encode()


def stored_bytes(node: Node) -> int:
    return sum(pack.stat().st_size for pack in node.home.glob("repos/*/*.with.git/objects/pack/*.pack"))


def check(person: Person, top: Path, path: str, then: str = "true", *options: str) -> None:
    ran = person.sh(top, f"{DIGEST % path} && {then}", *options)
    assert ran.out.strip() == hashlib.sha1((top / path).read_bytes()).hexdigest(), ran.err


@pytest.mark.parametrize("kind", ["ignored", "tracked"])
def test_each_run_gets_the_bytes_that_are_here(person: Person, kind: str):
    first = rows(1)
    top = person.project(kind, {f"{kind}.txt": ""}, "" if kind == "tracked" else "rows.*")
    (top / "rows.csv").write_bytes(first)
    git(person.laptop, top, "add", "-A")
    git(person.laptop, top, "commit", "--allow-empty", "-qm", "rows")
    check(person, top, "rows.csv")
    before = [stored_bytes(node) for node in (person.laptop, person.mini)]
    for content in (first + b"more\n", first[:999_999] + b"inserted\n" + first[999_999:], first):
        (top / "rows.csv").write_bytes(content)
        check(person, top, "rows.csv", SPOIL % "rows.csv")
    for node, before_bytes in zip((person.laptop, person.mini), before, strict=True):
        assert stored_bytes(node) - before_bytes < len(first) // 8
    check(person, top, "rows.csv", "true", "--fresh")


def test_a_stored_task_keeps_its_version(person: Person):
    top = person.project("stored", {"stored.txt": ""}, "rows.*")
    (top / "rows.csv").write_bytes(rows(4))
    sent = person.sh(top, DIGEST % "rows.csv").out
    task = person.laptop.ask("task", "list")[0]["task"]
    (top / "rows.csv").write_bytes(rows(4)[1:])
    check(person, top, "rows.csv")
    person.laptop.run("task", "retry", task)
    assert person.laptop.run("logs", "--follow", task).out == sent


def test_a_copy_is_not_stored_again_and_a_no_deletes_the_pieces(person: Person):
    top = person.project("copied", {"copied.txt": ""}, "rows.*")
    without = [stored_bytes(node) for node in (person.laptop, person.mini)]
    (top / "rows.csv").write_bytes(rows(2))
    check(person, top, "rows.csv")
    before = stored_bytes(person.mini)
    (top / "rows.copy").write_bytes(rows(2))
    (top / "rows.copy").chmod(0o755)
    check(person, top, "rows.copy", "test -x rows.copy -a ! -x rows.csv")
    assert stored_bytes(person.mini) - before < 20_000
    until("the workspace is put back", lambda: not list(person.mini.home.glob(f"tasks/*/{WORKSPACE}")))
    decline(person, top, "rows.csv", "rows.copy", "")
    assert [stored_bytes(node) for node in (person.laptop, person.mini)] == without


@pytest.mark.parametrize("way", ["result", "workspace", "broken"])
def test_of_a_large_artifact_only_new_pieces_come(person: Person, monkeypatch: pytest.MonkeyPatch, way: str):
    came, receive = [], receive_files._next
    content = rows(3)

    async def counted(*arguments):
        if way == "broken" and len(came) == 40:
            came.append(0)
            raise Unreachable("the link broke")
        if isinstance(message := await receive(*arguments), FileChunk):
            came.append(len(message.data))
        return message

    monkeypatch.setattr(receive_files, "_next", counted)
    top = person.project(way, {f"{way}.txt": content.decode()}, "out")
    if way != "broken":
        (top / "out").write_bytes(content)
    script = f"(echo first; cat {way}.txt) >out"
    if way == "workspace":
        person.sh(top, script)
        person.laptop.run("apply", person.laptop.ask("task", "list")[0]["task"], "--artifact", "out", cwd=top)
    else:
        person.sh(top, script, "--artifact", "out", "--apply")
    assert (top / "out").read_bytes() == b"first\n" + content
    assert (0 in came) == (way == "broken")
    assert sum(came) < len(content) // 8 + (len(content) if way == "broken" else 0)
