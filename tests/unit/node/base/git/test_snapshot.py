"""What a snapshot of a work tree leaves out, and that it changes and runs nothing there."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.git import snapshot
from node.base.git.command import Git
from node.base.git.repository import find_repository
from node.base.git.snapshot import Snapshot, take_snapshot
from tests.fakes.trees import git, make_repository, write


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
    taken = await take(top, yes=True, declined=["declined"], find_denied=lambda paths: list({"denied"} & {*paths}))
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


async def test_secrets_their_copies_and_hidden_edits_of_them_need_a_yes(top: Path):
    git(top, "update-index", "--skip-worktree", ".env")
    write(top, {".env": "KEY=mine\n", "secrets.json": "{}", "copy.txt": "KEY=mine\n", "plain.txt": ""})

    async def find_copies(untracked: list[str], ignored: list[str]) -> dict[str, str]:
        return {"copy.txt": "a copy"}

    with pytest.raises(Refused) as refusal:
        await take(top, yes=False, find_copies=find_copies)
    assert refusal.value.message.endswith(": copy.txt (a copy), secrets.json, .env")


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
