"""The build of an installation, which tells two programs of one version apart, and the comparison of versions."""

from __future__ import annotations

import hashlib
import os
import re
import sys
from collections.abc import Iterable

from node import VERSION
from node.base.system.program import PACKAGES

FOLDERS = ("mesh", "node", "hive", "query", "docs")
"""Folders of the program below ``hivemesh/packages``."""
LAUNCHER = "hivemesh/__main__.py"
CODE = (LAUNCHER, *(f"hivemesh/packages/{folder}/" for folder in FOLDERS))
"""Starts of the names of the program's files in a wheel."""
VERSION_PATTERN = r"[0-9]{1,4}\.[0-9]{1,4}\.[0-9]{1,4}"
_SOFTWARE = re.compile(rf"(?:hivemesh )?({VERSION_PATTERN})(?:\+([0-9a-f]{{8}})[0-9a-f]*)?")


def build_of(rows: Iterable[str]) -> str:
    """Compute a build from the rows of a ``RECORD`` file: a digest of the names and hashes of the program's files."""
    code = sorted(row.strip() for row in rows if row.startswith(CODE) and "/__pycache__/" not in row)
    return hashlib.sha256("\n".join(code).encode()).hexdigest()[:16]


def read_build() -> str:
    """Return the build of this installation from its installer's list of files; empty for a checkout, which
    has none.
    """
    if PACKAGES.parts[-2:] != ("hivemesh", "packages"):
        return ""
    try:
        return build_of(
            (PACKAGES.parents[1] / f"hivemesh-{VERSION}.dist-info" / "RECORD").read_text("utf-8").splitlines()
        )
    except (OSError, ValueError):
        return ""


BUILD = read_build()
"""The build that this process runs."""
IS_TRIAL = PACKAGES.parts[-4:-2] == (".update", "new")
"""This process runs a version that an update is trying. It takes no work, because its databases may be put back."""


def _stamp() -> tuple[int, int] | None:
    try:
        found = os.stat(PACKAGES / "node" / "__init__.py")
    except OSError:
        return None
    return (found.st_ino, found.st_mtime_ns) if os.access(sys.executable, os.F_OK) else None


_STAMP = _stamp()


def is_replaced() -> bool:
    """Tell whether an installer has deleted this process's files or its interpreter, or put another build in their
    place.
    """
    stamp = _stamp()
    return stamp != _STAMP and (stamp is None or not BUILD or read_build() != BUILD)


def label(version: str, build: str) -> str:
    """Name a version with the start of its build, as in ``0.2.0+1a2b3c4d``."""
    return f"{version}+{build[:8]}" if build else version


def software() -> str:
    """Return the text by which other machines know this one's version."""
    return f"hivemesh {label(VERSION, BUILD)}"


def compare(theirs: str | None, ours: str) -> str:
    """Compare two results of :func:`software` or :func:`label`.

    Returns:
        ``older`` or ``newer`` as the first is, ``other_build``, ``same`` (also if a build is missing) or ``unknown``.
    """
    one, other = _SOFTWARE.fullmatch(theirs or ""), _SOFTWARE.fullmatch(ours)
    if one is None or other is None:
        return "unknown"
    there, here = ([int(number) for number in found[1].split(".")] for found in (one, other))
    if there != here:
        return "older" if there < here else "newer"
    return "other_build" if one[2] and other[2] and one[2] != other[2] else "same"


def takes_updates(theirs: str | None) -> bool:
    """Tell whether a version can be updated over the link."""
    return compare(theirs, "0.2.0") != "older"
