"""Copies the work that exists nowhere else into a folder that needs only git and cp. The originals stay."""

from __future__ import annotations

import os
import shlex
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.errors import MeshError, OurFault
from mesh.records.offline_root import write_words
from mesh.replica.keystore import read_key
from node.base.system.disk import replace_file, sync_path
from node.base.system.remove import remove_folder, remove_parts
from node.machines.upkeep.rescue import HOW_TO_USE
from node.undo.loss import Loss, NotSaved
from node.undo.save import set_aside

PREFIX = "hivemesh-saved-"
_HEADING = "`hivemesh self uninstall` saved these, because they may exist nowhere else.\n"


@dataclass(frozen=True, slots=True)
class Work:
    """Something that may exist nowhere else.

    Attributes:
        name: Name of its copy.
        path: Where it is.
        about: What it is, for a person.
        write: Makes the copy at a path.
        results: For a bundle: what each result in it is, and the command that applies it.
    """

    name: str
    path: Path
    about: str
    write: Callable[[Path], None]
    results: tuple[tuple[str, str], ...] = ()


class SavedFolder:
    """A private folder in the user's home folder, which is made when there is something to save.

    Each run has its own, so that one which follows a killed run cannot replace a copy by a half-deleted original.
    """

    def __init__(self, user: Path) -> None:
        self.path = user.resolve() / f"{PREFIX}{time.strftime('%Y%m%d')}-{os.urandom(4).hex()}"
        self.saved: dict[str, Work] = {}

    def save(self, work: Iterable[Work]) -> None:
        """Copy work durably, in place of its earlier copy.

        Raises:
            OurFault: Something cannot be read or written.
        """
        if not (new := {one.name: one for one in work}):
            return
        try:
            self.path.mkdir(mode=0o700, exist_ok=True)
            for one in new.values():
                trio.run(remove_parts, self.path, [one.name])
                one.write(self.path / one.name)
            (self.path / "README.txt").write_bytes(os.fsencode(_readme(self.path, (self.saved | new).values())))
            _sync(self.path)
        except (OSError, RecursionError, NotSaved, MeshError) as error:
            if not self.saved:
                trio.run(remove_folder, self.path)
            raise OurFault(
                f"your work cannot be saved in {self.path}, so none of it was deleted: {error}",
                hint="fix that, then repeat this command",
            ) from None
        self.saved |= new


def _readme(folder: Path, work: Iterable[Work]) -> str:
    parts = [_HEADING]
    for one in work:
        parts.append(f"{one.name}\n  {one.about}\n  from {one.path}\n")
        if one.results:
            parts += [
                "  To get the changes back, run these two commands, then that of a task or job:\n"
                f"    cd {shlex.quote(str(one.path))}\n"
                f"    git fetch {shlex.quote(str(folder / one.name))} 'refs/*:refs/rescued/*'\n",
                *(f"  {about}\n    {command}\n" for about, command in one.results),
                "  If `git apply` fails, repeat it with --reject.\n",
            ]
    parts += [how for patterns, how in HOW_TO_USE.items() if any(any(folder.glob(one)) for one in patterns)]
    return "\n".join(parts)


def write_uncommitted(tree: Path, target: Path) -> None:
    """Copy what only a linked work tree has, in the form of ``undo``'s copies."""
    loss = Loss([str(tree)])
    if copy := set_aside(str(target.parent), loss, what="self uninstall", by="hivemesh", link=True):
        os.rename(copy.folder, target)


def write_root_key(key: Path, target: Path) -> None:
    """Write the root key as the 24 words that ``machine key root sign`` reads."""
    replace_file(target, f"{write_words(read_key(key))}\n".encode(), durable=True)


def _sync(top: Path) -> None:
    """Write folders and new files to the disk; a hard link has no content of its own."""
    for folder, _, names in os.walk(top):
        for path in (Path(folder, name) for name in names):
            if not path.is_symlink() and path.stat().st_nlink == 1:
                sync_path(path)
        sync_path(folder)
    sync_path(top.parent)
