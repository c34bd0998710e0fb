"""Puts a version that has passed its trial in the place of the installed one.

A copy of this file in ``hivemesh/.update`` is the decision to do so. It needs only the standard library, and can be run
again after it was interrupted at any point; the launcher does that. The caller holds the installation's lock.
"""

from __future__ import annotations

import ctypes
import fcntl
import json
import os
import shutil
import sys
from contextlib import suppress
from pathlib import Path

_AT_FDCWD, _EXCHANGE, _F_FULLFSYNC = -100, 2, 51


def swap(root: Path) -> None:
    """Finish the update of the installation in the folder ``hivemesh``; raises ``OSError``."""
    work, site = root / ".update", root.parent
    plan, new = json.loads((work / "plan.json").read_bytes()), work / "new"
    mark = root / "packages" / "UPDATE"
    if not mark.exists() or mark.read_text() != plan["offer"]:
        _replace_folder(root / "packages", new / "hivemesh" / "packages", work / "old")
    if (launcher := new / "hivemesh" / "__main__.py").exists():
        # Byte code is matched to its source by size and second only.
        shutil.rmtree(root / "__pycache__", ignore_errors=True)
        launcher.replace(root / "__main__.py")
    if (compiled := new / "hivemesh" / "__pycache__").exists() and not (root / "__pycache__").exists():
        compiled.rename(root / "__pycache__")
    for about in new.glob("hivemesh-*.dist-info"):
        for old in site.glob("hivemesh-*.dist-info"):
            old.rename(work / old.name)
        about.rename(site / about.name)
    # `invite --ssh` keeps the build of the environments that it made in this file.
    if (build := Path(sys.prefix, "build")).is_file() and Path(sys.prefix).parts[-2:] == ("lib", "hivemesh"):
        build.write_text(plan["build"])
    _sync(root, site)
    (work / "plan.json").unlink()
    _sync(work)
    shutil.rmtree(work, ignore_errors=True)


def _replace_folder(present: Path, new: Path, aside: Path) -> None:
    """Replace a folder, in one step where the file system can, so that no hook misses its script."""
    libc, names = ctypes.CDLL(None), (os.fsencode(present), os.fsencode(new))
    if hasattr(libc, "renameat2") and libc.renameat2(_AT_FDCWD, names[0], _AT_FDCWD, names[1], _EXCHANGE) == 0:
        return
    if hasattr(libc, "renamex_np") and libc.renamex_np(*names, _EXCHANGE) == 0:
        return
    if present.exists():
        present.rename(aside)
    new.rename(present)


def _sync(*folders: Path) -> None:
    """Sync folders as ``mesh.base.disk`` does, which the copy of this file cannot import."""
    for folder in folders:
        handle = os.open(folder, os.O_RDONLY)
        try:
            os.fsync(handle)
            if sys.platform == "darwin":
                with suppress(OSError):  # Network and foreign file systems lack the call.
                    fcntl.fcntl(handle, _F_FULLFSYNC)
        finally:
            os.close(handle)


if __name__ == "__main__":
    try:
        swap(Path(__file__).parents[1])
    except OSError as error:
        sys.exit(f"hivemesh: an update cannot be finished: {error}")
