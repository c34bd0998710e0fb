"""Checks of the files that a worker sends for ``apply --artifact``."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

import pytest

from mesh.base.errors import PeerFault, Refused
from node.tasks.apply.artifacts import find_replaced_non_builds, plan_artifacts
from node.tasks.requester.receive_files import check_path
from node.tasks.state.artifact_links import find_stray_links
from node.tasks.state.artifact_patterns import matcher
from node.tasks.state.builds import last_writes
from tests.support.fakes.trees import write


@pytest.mark.parametrize("path", [b"src/a", b"/out/a", b"out/../a", b"out//a", b"out/.GIT/config", b"out/a\0", b"out/"])
def test_a_path_that_was_not_asked_for_is_refused(path: bytes):
    check_path(b"out/\xff a", matcher(["out"]))
    with pytest.raises(PeerFault):
        check_path(path, matcher(["out"]))


@pytest.mark.parametrize("paths", [(b"a", b"A"), (b"a", b"a/b")])
def test_names_that_would_be_one_are_refused(tmp_path: Path, paths: tuple[bytes, ...]):
    with pytest.raises(Refused, match="same name"):
        plan_artifacts(tmp_path, dict.fromkeys(paths, tmp_path), (), case_sensitive=False)


def test_installed_code_and_programs_for_another_processor_are_named(tmp_path: Path):
    (program := tmp_path / "program").write_bytes(b"\x7fELF" + bytes(14) + b"\x02\x00")
    (text := tmp_path / "text").write_text("same")
    files = {b"out/app": program, b".venv/a.pth": text, b"text": text}
    plan = plan_artifacts(tmp_path, files, (), case_sensitive=True)
    assert (b"text" in plan.seen, plan.later, plan.foreign) == (False, (b".venv/a.pth",), (b"out/app",))


@pytest.mark.skipif(not os.path.ismount("/dev/shm"), reason="needs a writable mount point")
def test_builds_are_seen_in_a_work_tree_that_is_a_mount_point(tmp_path: Path):
    """In a container, the project usually is one."""
    (new := tmp_path / "new").write_text("new")
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        top, name = Path("/dev/shm"), os.path.basename(folder)
        write(Path(folder), {"dist/a.js": "old", "notes": "old"})
        plan = plan_artifacts(
            top, {f"{name}/{one}".encode(): new for one in ("dist/a.js", "notes")}, (), case_sensitive=True
        )
        assert find_replaced_non_builds(top, plan, ()) == [f"{name}/notes"]
        assert list(last_writes(top, [f"{name}/dist"])) == [f"{name}/dist"]


FILES = ("out/lib.so.2", "out/v2/app", "src/made.c")
GOOD = {
    "out/lib.so": "lib.so.1",
    "out/lib.so.1": "./lib.so.2",
    "out/current": "v2/",
    "out/bin/app": "../current/app",
    "out/app": "bin/app",
    "out/v2/all": "..",
    "out/source": "../src/made.c",
}


@pytest.mark.parametrize(
    "stray",
    [
        {},
        {"out/a": "/out/lib.so.2"},
        {"out/a": "../../out/lib.so.2"},
        {"out/a": "..", "out/b": "a/out/lib.so.2"},
        {"out/a": "../src"},
        {"out/a": "../.env"},
        {"out/a": "absent"},
        {"out/a": "b", "out/b": "a"},
        {"out/a": "lib.so.2/"},
        {"out/a": "current/../lib.so.2"},
        {"out/a": "home/../lib.so.2"},
        {f"out/{number}": str(number + 1) for number in range(5_000)},
    ],
)
def test_only_links_that_end_at_another_artifact_arrive(stray: dict[str, str]):
    assert find_stray_links(stray | GOOD, FILES, matcher(["out", "src/*.c"])) == set(stray)


def test_the_system_follows_the_accepted_links_to_artifacts(tmp_path: Path):
    for path in (*FILES, *GOOD):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).symlink_to(GOOD[path]) if path in GOOD else (tmp_path / path).touch()
    ends = {os.path.relpath((tmp_path / path).resolve(strict=True), tmp_path.resolve()) for path in GOOD}
    assert ends == {*FILES, "out", "out/v2"}
