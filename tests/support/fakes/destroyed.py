"""A repository with every kind of uncommitted work, and a picture of it to compare after ``undo``."""

from __future__ import annotations

import os
import stat
import subprocess
from pathlib import Path

_WHO = {
    f"GIT_{who}_{what}": value
    for who in ("AUTHOR", "COMMITTER")
    for what, value in (("NAME", "t"), ("EMAIL", "t@example.invalid"))
}
_MAKE = r"""
git init -q -b main .; mkdir src docs
printf '.env\nbuild/\n*.o\nlocal/\n' > .gitignore
for name in edited staged both deleted removed mode same; do echo "$name" > "src/$name.c"; done
echo page > 'docs/ä b.md'; ln -s edited.c src/link; chmod 640 src/same.c
git add .; git commit -qm first
echo stashed >> src/edited.c; git stash -qm older; echo stashed again >> src/edited.c; git stash -qm newer
echo more >> src/edited.c; echo more >> src/staged.c; echo one >> src/both.c; echo new > src/added.c; git add src/staged.c src/both.c src/added.c
echo two >> src/both.c; rm src/deleted.c; git rm -q src/removed.c; chmod 755 src/mode.c; ln -sfn /etc/hostname src/link
echo later > src/intended.c; git add -N src/intended.c
mkdir -p docs/drafts/empty build local; printf 'a\r\nb\0' > docs/drafts/plan.md; chmod 700 docs/drafts; ln -s ../src docs/sources
echo KEY=1 > .env; chmod 600 .env; echo mine > local/notes
"""  # noqa: E501


def shell(folder: Path, script: str) -> str:
    """Run shell commands in a folder, and return what they print."""
    done = subprocess.run(
        ["sh", "-ec", script], cwd=folder, env={**os.environ, **_WHO}, capture_output=True, check=False
    )
    assert not done.returncode, done.stderr
    return os.fsdecode(done.stdout)


def make_busy_tree(folder: Path) -> Path:
    """Make a repository with edits, staged changes, untracked and ignored files, links, modes and two stashes."""
    folder.mkdir(parents=True)
    shell(folder, _MAKE)
    return folder


def picture(top: Path) -> dict[str, object]:
    """Return the mode and content of all in a work tree, its index, its branches and its stashes."""
    found: dict[str, object] = {}
    for folder, folders, names in os.walk(top):
        folders[:] = [name for name in folders if name not in (".git", "build")]
        for path in (Path(folder, name) for name in (*folders, *names) if name != ".git"):
            mode = path.lstat().st_mode
            found[str(path.relative_to(top))] = (
                oct(mode),
                os.readlink(path) if stat.S_ISLNK(mode) else path.read_bytes() if stat.S_ISREG(mode) else None,
            )
    found["git"] = shell(
        top, "git ls-files -s; git status -sb; git for-each-ref refs/heads; git stash list --format='%H %gs' | sort"
    ).split("\n")
    return found
