"""What a snapshot of a work tree leaves out, and that it changes and runs nothing there."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.git import lfs, snapshot
from node.base.git.command import Git
from node.base.git.repository import find_repository
from node.base.git.snapshot import Snapshot, take_snapshot
from node.base.git.untracked import Choice, Uncommitted
from tests.support.fakes.trees import git, make_repository, write


@pytest.fixture
def top(tmp_path: Path) -> Path:
    return make_repository(tmp_path / "shop", {".gitignore": "*.log\n", "main.py": "one\n", ".env": "KEY=\n"})


async def take(top: Path, into: str = "sent", **options) -> Snapshot:
    own = Git(os.environ, time_limit_s=60, trusted_home=True)
    return await take_snapshot(own, await find_repository(own, top), top.parent / into, **options)


def stored(top: Path) -> str:
    """Return all objects that could be sent."""
    return git(top.parent / "sent", "cat-file", "--batch-all-objects", "--batch")


async def test_ignored_declined_and_denied_files_stay_here(top: Path):
    private = ("run.log", "new/run.log", "declined/deep/notes", "denied")
    write(top, {"new/code.py": "for everybody", **dict.fromkeys(private, "for nobody")})

    async def choose(files: Uncommitted) -> Choice:
        assert files.untracked == ["denied", "new/code.py"]
        return Choice({"denied": "since it is denied"})

    taken = await take(top, yes=True, declined=["declined"], choose=choose)
    assert [file.path for file in taken.untracked] == ["new/code.py"]
    assert "for everybody" in stored(top)
    assert "for nobody" not in stored(top)


async def test_a_snapshot_changes_nothing_in_the_repository_and_runs_none_of_its_filters(top: Path):
    with (top / ".git/config").open("a") as config:
        config.write('[filter "own"]\nclean = "touch ../ran; cat"\n')
    write(top, {".gitattributes": "* filter=own\n", "main.py": "edited\n"})

    def contents() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in top.rglob("*") if path.is_file()}

    before = contents()
    taken = await take(top, yes=False, history="none")
    assert contents() == before
    assert not (top.parent / "ran").exists()
    assert git(top.parent / "sent", "show", f"{taken.commit}:main.py") == "edited"
    assert git(top.parent / "sent", "rev-list", taken.commit) == taken.commit, "no history was asked for"


async def test_too_many_untracked_files_are_refused_despite_a_yes(top: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(snapshot, "UNTRACKED_LIMIT", 1)
    write(top, {"a": "", "b": ""})
    with pytest.raises(Refused, match="too many untracked files"):
        await take(top, yes=True)


async def test_the_id_of_a_linked_setup_script_is_that_of_the_code_that_runs(top: Path):
    script = top / snapshot.SETUP_PATH
    script.parent.mkdir()
    script.symlink_to("../main.py")
    assert (await take(top, yes=True)).setup.hex() == git(top, "rev-parse", "HEAD:main.py")


@pytest.mark.parametrize("limit", ["SUBMODULES_MAX", "SUBMODULE_DEPTH_MAX"])
async def test_too_many_or_too_deeply_nested_submodules_are_refused(top: Path, monkeypatch, limit: str):
    monkeypatch.setattr(snapshot, limit, 0)
    git(top, "update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},library")
    with pytest.raises(Refused, match="too many submodules"):
        await take(top, yes=True)


def pointer_to(content: str) -> tuple[str, str]:
    """Return the pointer of Git LFS to some content, and the path at which it keeps that."""
    name = hashlib.sha256(content.encode()).hexdigest()
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{name}\nsize {len(content)}\n"
    return pointer, f".git/lfs/objects/{name[:2]}/{name[2:4]}/{name}"


async def test_lfs_content_beyond_the_limit_or_behind_a_link_or_cut_off_stays_a_pointer(tmp_path: Path, monkeypatch):
    monkeypatch.setattr(lfs, "LARGE_BYTES_MAX", 20)
    contents = {"a.bin": "linked", "b.bin": "cut off", "c.bin": "it fits", "d.bin": "beyond the limit"}
    pointers = {name: pointer_to(content)[0] for name, content in contents.items()}
    top = make_repository(tmp_path / "shop", {".gitattributes": "*.bin filter=lfs\n", **pointers})
    write(top, {pointer_to(content)[1]: content for content in contents.values()})
    write(top, {pointer_to("cut off")[1]: "cut"})
    link = top / pointer_to("linked")[1]
    link.rename(link.with_name("target"))
    link.symlink_to("target")  # As long as the content, so that its size does not give it away.
    taken = await take(top, yes=True)
    sent = git(tmp_path / "sent", "show", *(f"{taken.commit}:{name}" for name in contents))
    assert sent + "\n" == pointers["a.bin"] + pointers["b.bin"] + "it fits" + pointers["d.bin"]
