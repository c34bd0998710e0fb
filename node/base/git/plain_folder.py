"""Private repository of a folder without git, through which it is sent and gets results. Nothing is written into the
folder.
"""

from __future__ import annotations

import os
from collections.abc import Collection
from pathlib import Path

from node.base.git.bare import make_bare, set_work_tree
from node.base.git.command import Git, split_paths
from node.base.git.repository import Repository
from node.base.messages.extra_files import MACHINE_BOUND

FIXED_DATES = dict.fromkeys(("GIT_AUTHOR_DATE", "GIT_COMMITTER_DATE"), "@1000000000 +0000")
"""Variables with which equal trees give equal commits, which are not sent twice."""


def make_private_repository(git_dir: Path) -> None:
    """Make the repository unless it exists, and mark it as used; raises OSError."""
    if not git_dir.exists():
        make_bare(git_dir, sha256=False)
        set_work_tree(git_dir, None, sha256=False)
        with (git_dir / "config").open("a") as config:
            # The user's settings for repositories do not hold for a folder that is none.
            config.write("[core]\n\tautocrlf = false\n\texcludesFile = /dev/null\n\tlogAllRefUpdates = false\n")
        (git_dir / "info").mkdir()
        (git_dir / "info" / "exclude").write_text("".join(f"{name}\n" for name in MACHINE_BOUND))
    os.utime(git_dir)


async def list_unignored(git: Git, top: Path, git_dir: Path) -> list[str]:
    """List the files of a folder that no ``.gitignore`` in it names; ``git`` is from :meth:`Git.for_folder`."""
    env = {"GIT_INDEX_FILE": str(git_dir / "no-index")}
    listed = await git.run(["ls-files", "-z", "--others", "--exclude-standard"], cwd=top, env=env)
    return split_paths(listed)


async def commit_folder(git: Git, repository: Repository, paths: Collection[str]) -> str:
    """Make some files of a folder the only commit of its repository, and return its id.

    The index spares git from reading unchanged files. Only one call may run for a repository at a time.

    Raises:
        GitFailed, OSError: A file cannot be read, or the disk failed.
    """

    async def run(*args: str, feed: Collection[str] = ()) -> str:
        given = os.fsencode("".join(f"{path}\0" for path in feed))
        config = {**repository.filters, "core.ignoreStat": "false", "core.looseCompression": "1"}
        return os.fsdecode(await git.run(list(args), cwd=repository.top, env=FIXED_DATES, config=config, feed=given))

    for lock in ("index.lock", "HEAD.lock", "refs/heads/main.lock"):  # A cancelled call leaves them.
        (repository.git_dir / lock).unlink(missing_ok=True)
    if gone := set((await run("ls-files", "-z")).split("\0")[:-1]).difference(paths):
        await run("update-index", "-z", "--force-remove", "--stdin", feed=gone)
    await run("update-index", "-z", "--add", "--remove", "--stdin", feed=paths)
    commit = await run("commit-tree", (await run("write-tree")).strip(), "-m", "the folder as it was sent")
    await run("update-ref", "HEAD", commit.strip())
    return commit.strip()
