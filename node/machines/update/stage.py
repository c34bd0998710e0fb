"""Builds a complete new version beside the installed one, while the node runs. The installed one does not change."""

from __future__ import annotations

import csv
import os
import shutil
import stat
import sys
from contextlib import suppress
from importlib.util import cache_from_source
from pathlib import Path

import trio

from mesh.base.db import sync
from mesh.base.errors import OurFault
from node.base.home.paths import read_note
from node.base.system.build import FOLDERS
from node.base.system.free_space import free_bytes
from node.base.system.wheel import record_row
from node.machines.update.dependencies import fetch_missing, run_program
from node.machines.update.installation import MARK, Installation
from node.machines.update.package import Package, new_requirements, read_requirements

IMPORT_S = 300.0
"""Seconds in which the new version must compile and import; then the update fails."""
_IMPORT = """
import compileall, sys
sys.path.insert(0, sys.argv[1])
sys.path.append(sys.argv[2])
for folder in ("mesh", "node", "hive", "query"):
    compileall.compile_dir(f"{sys.argv[1]}/{folder}", quiet=2) or sys.exit(f"a file in {folder} does not compile")
import node.hooks.program, node.cli.entry, node.app
node.VERSION == sys.argv[3] or sys.exit(f"it calls itself {node.VERSION}")
"""


def added_requirements(installation: Installation, package: Package) -> list[str]:
    """List the dependencies that the installed version does not have in that form; raises ``OSError``."""
    return new_requirements(
        package.requirements, read_requirements((installation.about / "METADATA").read_text("utf-8", "replace"))
    )


async def stage(installation: Installation, package: Package, offer: str) -> None:
    """Unpack a version, add its dependencies, check that it imports, and put it all on the disk. The caller holds the
    lock.

    Raises:
        OurFault, OSError: The version cannot run here; the caller deletes what was written.
    """
    if sys.version_info < package.python:
        raise OurFault(
            f"it needs Python {'.'.join(map(str, package.python))}, and this installation has {sys.version.split()[0]}"
        )
    await trio.to_thread.run_sync(_unpack, installation, package, offer)
    packages, others = installation.staged / "packages", installation.root / "packages"
    if added_requirements(installation, package):
        others = installation.work / "fetched"
        await fetch_missing(package.requirements, others, read_note(str(installation.about / "INSTALLER")))
    await trio.to_thread.run_sync(_copy_dependencies, others, packages)
    with trio.move_on_after(IMPORT_S) as waited:
        words = [
            sys.executable,
            "-E",
            "-P",
            "-c",
            _IMPORT,
            str(packages),
            str(installation.root.parent),
            package.version,
        ]
        await run_program(words, "it does not import")
    if waited.cancelled_caught:
        raise OurFault(f"it does not import within {IMPORT_S:.0f} s")
    await trio.to_thread.run_sync(_finish, installation, package)


def _unpack(installation: Installation, package: Package, offer: str) -> None:
    shutil.rmtree(installation.work, ignore_errors=True)
    needed = 4 * sum(map(len, package.files.values()))
    if free_bytes(installation.root) < needed:
        raise OurFault(f"the disk of {installation.root} has less than {needed >> 20} MiB free")
    for name, content in package.files.items():
        new, old = installation.staged.parent / name, installation.root.parent / name
        new.parent.mkdir(parents=True, exist_ok=True)
        new.write_bytes(content)
        with suppress(OSError):  # With the time and byte code of an unchanged module, it is not compiled again.
            if name.endswith(".py") and old.read_bytes() == content:
                (new.parent / "__pycache__").mkdir(exist_ok=True)
                shutil.copyfile(cache_from_source(str(old)), cache_from_source(str(new)))
                os.utime(new, ns=(old.stat().st_atime_ns, old.stat().st_mtime_ns))
    (installation.staged / "packages" / MARK).write_text(offer)


def _copy_dependencies(source: Path, packages: Path) -> None:
    """Copy the fetched packages, or those that an earlier update fetched."""
    for path in source.glob("*"):
        if path.name not in (*FOLDERS, MARK, "bin", "__pycache__", ".lock"):
            (shutil.copytree if path.is_dir() else shutil.copy2)(path, packages / path.name)


def _finish(installation: Installation, package: Package) -> None:
    """Describe the files as an installer does, so that it can remove them; give them the old permissions; wait for the
    disk.
    """
    site = installation.staged.parent
    about = site / f"hivemesh-{package.version}.dist-info"
    for path in installation.about.iterdir():
        # Such as direct_url.json, without which `pip freeze` would print a name that belongs to nobody on the index.
        if path.is_file() and path.name != "RECORD" and not (about / path.name).exists():
            shutil.copyfile(path, about / path.name)
    scripts = [
        row
        for row in csv.reader((installation.about / "RECORD").read_text("utf-8").splitlines())
        if row and row[0].startswith(("../", "/"))
    ]
    rows = [
        [name, "", ""] if "/__pycache__/" in name else record_row(name, path.read_bytes()).strip().rsplit(",", 2)
        for path in sorted(site.rglob("*"))
        if path.is_file() and (name := path.relative_to(site).as_posix())
    ]
    with (about / "RECORD").open("w", encoding="utf-8", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows([*scripts, *rows, [f"{about.name}/RECORD", "", ""]])
    mode = stat.S_IMODE((installation.root / "packages").stat().st_mode)
    paths = list(site.rglob("*"))
    for path in paths:
        path.chmod(mode if path.is_dir() or path.stat().st_mode & stat.S_IXUSR else mode & 0o666)
    for path in (*paths, site, installation.work, installation.root):
        sync(path)
