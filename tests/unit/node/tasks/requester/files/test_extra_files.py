"""The files of ``--with`` are sent as they are, or not at all."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from mesh.base.errors import Refused
from node.tasks.requester.files import extra_files
from node.tasks.requester.files.extra_listing import Listing
from node.tasks.requester.files.extra_store import _read
from tests.support.fakes.desk import open_desk
from tests.support.fakes.trees import make_repository, write


async def test_no_task_is_sent_from_a_damaged_copy_that_another_task_still_uses(tmp_path):
    shop = make_repository(tmp_path / "shop", {".gitignore": "data/\n"})
    write(shop, {"data/a": "a"})
    async with open_desk(tmp_path) as desk:
        first = await desk.start(cwd=shop, with_paths=("data",))
        desk.context.extra_mirror_of(first).mark_damaged()
        with pytest.raises(Refused, match="stored copy of the files of --with is damaged"):
            await desk.start(cwd=shop, with_paths=("data",))
        assert [task.key for task in desk.tasks.listed()] == [first.key]


async def test_no_task_is_sent_from_a_folder_whose_index_is_damaged(tmp_path, monkeypatch):
    async def list_and_damage(git: object, top: Path, git_dir: Path) -> list[str]:
        await trio.Path(git_dir / "HEAD").write_text("damaged")
        return ["a"]

    monkeypatch.setattr(extra_files, "list_unignored", list_and_damage)
    write(shop := tmp_path / "shop", {"a": "a"})
    async with open_desk(tmp_path) as desk:
        with pytest.raises(Refused, match="index of this folder is damaged"):
            await desk.start(cwd=shop, with_paths=(".",))
        assert desk.tasks.listed() == []


def test_an_ignored_file_that_has_become_a_link_since_it_was_listed_is_not_read(tmp_path):
    write(tmp_path, {"shop/cache": "1234", "key": "mine"})
    listing, place = Listing(tmp_path / "shop"), tmp_path / "shop/cache"
    listing.files["cache"], listing.optional = place.lstat(), {"cache"}
    assert list(_read(listing, "cache")) == [b"1234"]
    place.unlink()
    place.symlink_to("../key")
    with pytest.raises(OSError, match="symbolic links"):
        next(_read(listing, "cache"))
