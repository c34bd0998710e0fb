"""The files in which a step adds a dependency."""

from __future__ import annotations

import re

from node.tasks.environment.installers import LOCKS

_MANIFEST = re.compile(r"pyproject\.toml|package\.json|Cargo\.toml|go\.mod|Gemfile|[\w-]*requirements[\w.-]*\.txt")


def lists_dependencies(path: str) -> bool:
    """Tell whether a file is a manifest or a lock file."""
    name = path.rpartition("/")[2]
    return name in LOCKS or bool(_MANIFEST.fullmatch(name))
