"""Paths in cached text files and links are updated; other files stay unchanged, and no link is followed."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from node.base.system.files import opened_folder
from node.base.system.open_at import open_folder
from node.tasks.worker.setup_cache.relocate import TEXT_BYTES_MAX, find_mentions, replace_path
from tests.support.fakes.trees import write


def test_a_path_is_replaced_in_text_files_and_links(tmp_path: Path):
    place, outside = tmp_path / "place", tmp_path / "outside"
    (place / "bin").mkdir(parents=True)
    outside.write_text("/old/tree is mine\n")
    (place / "bin" / "tool").write_text("#!/old/tree/.venv/bin/python\nprint('/old/tree')\n")
    (place / "bin" / "tool").chmod(0o555)
    (place / "python").symlink_to("/old/tree/bin/python3")
    (place / "out").symlink_to(outside)
    (place / "compiled").write_bytes(b"\x7fELF\0/old/tree")
    (place / "large").write_bytes(b"/old/tree" + b"x" * TEXT_BYTES_MAX)
    os.mkfifo(place / "pipe")
    at = open_folder(place)
    named = list(find_mentions(at, b"/old/tree"))
    assert named == [b"bin/tool", b"python"]
    inner = open_folder(place / "bin")
    replace_path(inner, b"tool", b"/old/tree", b"/new")
    replace_path(at, b"python", b"/old/tree", b"/new")
    assert (place / "bin" / "tool").read_text() == "#!/new/.venv/bin/python\nprint('/new')\n"
    assert (place / "bin" / "tool").stat().st_mode & 0o777 == 0o555
    assert os.readlink(place / "python") == "/new/bin/python3"
    assert outside.read_text() == "/old/tree is mine\n"
    assert list(find_mentions(at, b"/old/tree")) == []
    os.close(inner)
    os.close(at)


def test_a_link_to_a_folder_is_judged_by_its_own_text(tmp_path: Path):
    write(tmp_path, {"place/a": "", "outside/notes": "/old/tree"})
    (tmp_path / "place/link").symlink_to("../outside")
    with opened_folder(tmp_path / "place") as at:
        assert [list(find_mentions(at, wanted)) for wanted in (b"/old/tree", b"../outside")] == [[], [b"link"]]


def test_no_text_is_written_through_a_link_that_takes_the_files_place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    write(tmp_path, {"tool": "/old/tree", "key": "mine"})
    (tmp_path / "link").symlink_to("key")
    with opened_folder(tmp_path) as at, monkeypatch.context() as patch:
        patch.setattr(os, "unlink", lambda name, dir_fd: (tmp_path / "link").replace(tmp_path / "tool"))
        with pytest.raises(FileExistsError):
            replace_path(at, b"tool", b"/old/tree", b"/new")
    assert (tmp_path / "key").read_text() == "mine"
