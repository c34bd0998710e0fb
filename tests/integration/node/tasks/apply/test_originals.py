"""Files whose text, permissions or presence on disk differ from what git records: applied and restored as they are
here.
"""

from __future__ import annotations

import os
from pathlib import Path

from tests.integration.node.tasks.apply.test_apply import apply
from tests.integration.node.tasks.requester.test_import_result import pair
from tests.support.fakes.trees import git, write


async def test_a_file_is_changed_as_it_is_on_disk_and_restored_exactly(tmp_path: Path):
    """Line ends and permissions that git does not record, and a file under a filter."""
    async with pair(tmp_path) as p:
        for name, value in {
            "core.fileMode": "false",
            "filter.rot.clean": "tr a-z n-za-m",
            "filter.rot.smudge": "tr a-z n-za-m",
        }.items():
            git(p.shop, "config", name, value)
        write(
            p.shop,
            {
                ".gitattributes": "* text=auto\nsecret filter=rot\n*.bat eol=crlf\n",
                "secret": "word\n",
                "run.sh": "#!/bin/sh\n",
                "lf.bat": "a\n",
            },
        )
        for name in ("crlf.txt", "deleted.txt", "mixed.txt"):
            (p.shop / name).write_bytes(b"a\r\nb\r\n" + b"c\n" * (name == "mixed.txt"))
        git(p.shop, "add", "-A")
        git(p.shop, "update-index", "--chmod=+x", "run.sh")
        git(p.shop, "commit", "-qm", "files")
        names = ("crlf.txt", "deleted.txt", "mixed.txt", "secret", "run.sh", "lf.bat")
        before = {name: ((p.shop / name).read_bytes(), (p.shop / name).stat().st_mode) for name in names}
        over = await p.run(
            "for one in crlf.txt mixed.txt secret run.sh lf.bat; do echo more >> $one; done; rm deleted.txt; cat secret"
        )
        await apply(p, over)
        after = {name: (p.shop / name).read_bytes() for name in names if name != "deleted.txt"}
        assert after == {
            "crlf.txt": b"a\r\nb\r\nmore\r\n",
            "mixed.txt": b"a\nb\nc\nmore\n",
            "secret": b"word\nmore\n",
            "run.sh": b"#!/bin/sh\nmore\n",
            "lf.bat": b"a\nmore\n",
        }
        assert (p.shop / "run.sh").stat().st_mode == before["run.sh"][1]
        (p.shop / "crlf.txt").write_bytes(b"mine\r\na\r\nb\r\nmore\r\n")
        await apply(p, over, undo=True)
        assert (p.shop / "crlf.txt").read_bytes() == b"mine\r\na\r\nb\r\n"
        (p.shop / "crlf.txt").write_bytes(b"a\r\nb\r\n")
        assert {name: ((p.shop / name).read_bytes(), (p.shop / name).stat().st_mode) for name in names} == before


async def test_changes_outside_a_sparse_checkout(tmp_path: Path):
    """A changed file appears and goes again; a deletion cannot be shown and is named."""
    async with pair(tmp_path) as p:
        write(p.shop, {"in/a": "a\n", "off/b": "b\n", "off/c": "c\n"})
        git(p.shop, "add", "-A")
        git(p.shop, "commit", "-qm", "files")
        git(p.shop, "sparse-checkout", "set", "--cone", "in")
        over = await p.run("echo x >> in/a; echo x >> off/b; rm off/c")
        job = await apply(p, over)
        assert [os.fsdecode(change.path) for change in job.plan.changes] == ["in/a", "off/b"]
        assert job.plan.not_deleted == (b"off/c",)
        assert (p.shop / "off" / "b").read_text() == "b\nx\n"
        await apply(p, over, undo=True)
        assert not (p.shop / "off").exists()
        assert git(p.shop, "status", "--porcelain") == ""
        await apply(p, over)
        git(p.shop, "status")
        await apply(p, over, undo=True)
        assert git(p.shop, "status", "--porcelain") == "", "git has taken note of the file, so it stays as committed"
