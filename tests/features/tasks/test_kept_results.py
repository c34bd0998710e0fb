"""The result of a person's ``run`` stays outside the repository until it is applied or dismissed."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base import replies
from node.base.home.paths import find_home
from node.cli.client import call
from tests.features.fleet import open_fleet
from tests.process.nodes import Node, git, repository
from tests.support.fakes.ref_stores import store_of, stored_refs
from tests.support.fakes.watched import Watched


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_fleet(tmp_path_factory.mktemp("kept"), 2) as fleet:
        yield list(fleet.nodes)


@pytest.fixture
def laptop(nodes: list[Node]) -> Node:
    return nodes[0]


def run(laptop: Node, top: Path, script: str, code: int = 0) -> str:
    said = laptop.run("run", "mini", "--", "sh", "-c", script, cwd=top, code=code).err
    task = str(laptop.ask("task", "list")[0]["task"])
    assert f"apply {task[:12]}" in said
    return task


def objects(laptop: Node, top: Path) -> str:
    return git(laptop, top, "cat-file", "--batch-all-objects", "--batch-check")


def test_a_conflict_leaves_the_result_in_its_store(laptop: Node) -> None:
    top = repository(laptop, "conflict")
    task = run(laptop, top, "echo theirs > both")
    (top / "both").write_text("mine\n")
    assert f" apply {task[:12]} --markers" in laptop.fault("apply", task, cwd=top, code=5)["hint"]
    assert stored_refs(laptop.home, top) == [f"refs/hivemesh/{task}"]
    ran = laptop.run("apply", task, "--markers", cwd=top, code=1)
    assert "resolve them in both" in ran.out
    assert (top / "both").read_text() == "<<<<<<< yours\nmine\n=======\ntheirs\n>>>>>>> task\n"
    (top / "both").write_text("resolved wrongly\n")
    saved = re.search(r"bring it back: .* undo (\w+)", ran.out + ran.err)
    assert saved
    laptop.run("--yes", "undo", saved[1], cwd=top)
    assert (top / "both").read_text() == "mine\n"


def test_a_result_leaves_the_inbox_when_the_work_tree_has_it(laptop: Node) -> None:
    top = repository(laptop, "by-hand")
    task = run(laptop, top, "echo same > both")
    assert task[:12] in laptop.run("inbox", "--state", "result").out
    (top / "both").write_text("same\n")
    assert task[:12] not in laptop.run("inbox", "--state", "result").out


def test_what_apply_takes_back_is_no_loss_between_calls(laptop: Node) -> None:
    top = repository(laptop, "watched")
    task = run(laptop, top, "echo ok > report.xml")
    laptop.run("apply", task, cwd=top)
    Watched(laptop.home, top).script("echo mine > notes.txt")
    laptop.run("apply", task, "--undo", cwd=top)
    assert not (top / "report.xml").exists()
    assert "between calls" not in laptop.run("undo", cwd=top).out


def test_doctor_names_a_branch_with_a_snapshot_and_a_returned_ref_leaves_the_clone(laptop: Node) -> None:
    top = repository(laptop, "earlier")
    (top / "notes.txt").write_text("private\n")
    ran = laptop.ask("run", "mini", "--yes", "--", "touch", "made", cwd=top)
    ref = f"refs/hivemesh/{ran['task']}"
    commit = git(laptop, store_of(laptop.home, top), "rev-parse", ref).strip()
    git(laptop, top, "fetch", "-q", str(store_of(laptop.home, top)), ref)
    git(laptop, store_of(laptop.home, top), "update-ref", "-d", ref)
    git(laptop, top, "update-ref", ref, commit)
    git(laptop, top, "branch", "leaky", commit)
    laptop.run("self", "disk")
    assert stored_refs(laptop.home, top) == [ref]
    [found] = [
        row["found"] for row in call(find_home(str(laptop.home), {}), replies.DOCTOR) if row["check"] == "branches"
    ]
    assert (str(top) in found, found.endswith(": leaky")) == (True, True)


def test_a_result_waits_outside_the_clone_until_it_is_dismissed_and_deleted(laptop: Node) -> None:
    top = repository(laptop, "waits")
    (top / "notes.txt").write_text("private\n")
    before = objects(laptop, top)
    task = run(laptop, top, "touch a")
    assert (git(laptop, top, "for-each-ref", "refs/hivemesh"), objects(laptop, top)) == ("", before)
    assert "left changes" in laptop.run("inbox").out
    assert laptop.ask("inbox", "dismiss", task[:8]) == {"dismissed": [task]}
    assert "no result" in laptop.fault("inbox", "dismiss", task, code=2)["message"]
    blob = git(laptop, top, "hash-object", "notes.txt").strip()
    assert git(laptop, store_of(laptop.home, top), "show", blob) == "private\n"
    laptop.run("self", "disk", "--free", "tasks", "--project", "waits", "--yes")
    assert not store_of(laptop.home, top).exists()
