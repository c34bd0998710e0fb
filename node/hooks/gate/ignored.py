"""Tells without git that a file is not ignored, so that the hook starts no program when an agent rewrites a source
file.
"""

from __future__ import annotations

import os

from hive.shell.placeholders import fits, widened
from node.base.system.disk import read_start
from node.hooks.gate.work_tree import FILE_BYTES_MAX, WorkTree


def may_be_ignored(tree: WorkTree, path: str) -> bool:
    """Check whether the last name in any ignore line fits a name in a path of the tree; git decides about those that
    do.
    """
    names = path[len(tree.top) + 1 :].split("/")
    settings = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    files = [f"{tree.common_dir}/info/exclude", f"{settings}/git/ignore"]
    files += ["/".join([tree.top, *names[:depth], ".gitignore"]) for depth in range(len(names))]
    for config in (os.path.expanduser("~/.gitconfig"), f"{settings}/git/config", f"{tree.common_dir}/config"):
        files += [
            os.path.expanduser(line.partition("=")[2].strip(' \t"'))
            for line in _lines(config)
            if line.lower().startswith("excludesfile")
        ]
    patterns = {
        pattern for file in files for line in _lines(file) if line[0] not in "#!" for pattern in _patterns(line.lower())
    }
    return any(fits(pattern, name) for name in map(str.lower, names) for pattern in patterns)


def _lines(path: str) -> list[str]:
    return list(filter(None, map(str.strip, os.fsdecode(read_start(path, FILE_BYTES_MAX) or b"").splitlines())))


def _patterns(line: str) -> list[str]:
    name = next((part for part in reversed(line.replace("\\", "").split("/")) if part.strip("*")), "*")
    if "[" not in name:
        return [name.replace("?", "*")]
    before, _, rest = name.partition("[")
    letters, _, after = rest.partition("]")
    # Widened, the common *.py[cod] would fit every Python file.
    return (
        [widened(before + letter + after) for letter in letters]
        if letters.replace("$", "").isalnum()
        else [widened(name)]
    )
