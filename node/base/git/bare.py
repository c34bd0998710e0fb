"""Makes bare repositories without running git, so that none contains a hook, a template or a setting of another user.

The few files are those that git's ``gitrepository-layout`` requires.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import tempfile
import zlib
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

IDENTITY = "identity"
"""Settings file in a task's repository with the name and address for commits."""
SHARED_BYTES_MIN = 256 << 10
"""Objects of at least this size are shared between snapshots; smaller ones are stored again for each."""


def make_bare(folder: Path, *, sha256: bool, alternates: Iterable[Path] = ()) -> None:
    """Make a repository without objects of its own.

    Args:
        folder: The new folder; missing parents are made too.
        sha256: True for SHA-256 object ids, else SHA-1.
        alternates: Object folders of other repositories that it reads.

    Raises:
        OSError: The folder exists, or the disk failed.
    """
    folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    folder.mkdir(mode=0o700)
    for name in ("refs", "objects", "objects/info", "objects/pack"):
        (folder / name).mkdir()
    if others := b"".join(map(_alternate, alternates)):
        (folder / "objects" / "info" / "alternates").write_bytes(others)
    (folder / "config").write_bytes(_config(sha256=sha256))
    (folder / "HEAD").write_bytes(b"ref: refs/heads/main\n")


def copy_bare(source: Path, folder: Path) -> None:
    """Copy a repository; its objects, which never change, are hard links where possible. Raises OSError."""

    def copy(old: str, new: str) -> None:
        parts = Path(old).relative_to(source).parts
        if parts[0] == "objects" and parts[1] != "info":
            with suppress(OSError):
                os.link(old, new)
                return
        shutil.copy2(old, new)

    shutil.copytree(source, folder, copy_function=copy)


def object_id(kind: str, content: bytes, *, sha256: bool) -> str:
    """Compute git's id of an object."""
    data = b"%s %d\0%s" % (kind.encode(), len(content), content)
    return hashlib.new("sha256" if sha256 else "sha1", data, usedforsecurity=False).hexdigest()


def with_checksum(data: bytes, id_bytes: int) -> bytes:
    """Append the hash with which an index or a pack ends."""
    return data + hashlib.new("sha256" if id_bytes == 32 else "sha1", data, usedforsecurity=False).digest()


def loose_path(repository: Path, name: str) -> Path:
    """Return the file that a loose object with some id has."""
    return repository / "objects" / name[:2] / name[2:]


def write_object(repository: Path, kind: str, content: bytes, *, sha256: bool) -> str:
    """Store a loose object in a repository that nothing else writes to, and return its id."""
    made = object_id(kind, content, sha256=sha256)
    file = loose_path(repository, made)
    if not file.exists():
        file.parent.mkdir(exist_ok=True)
        file.write_bytes(zlib.compress(b"%s %d\0%s" % (kind.encode(), len(content), content)))
    return made


def write_large_blob(repository: Path, size_bytes: int, content: Iterable[bytes], *, sha256: bool) -> str:
    """Store a loose blob without compression, and return its id. It blocks.

    Raises:
        ValueError: The content has another size.
    """
    head, packer, left_bytes = b"blob %d\0" % size_bytes, zlib.compressobj(0), size_bytes
    whole = hashlib.new("sha256" if sha256 else "sha1", head, usedforsecurity=False)
    with tempfile.TemporaryDirectory(prefix="blob-", dir=repository) as folder:
        with open(f"{folder}/blob", "wb") as out:
            out.write(packer.compress(head))
            for data in content:
                left_bytes -= len(data)
                if left_bytes < 0:
                    break
                whole.update(data)
                out.write(packer.compress(data))
            out.write(packer.flush())
        if left_bytes:
            raise ValueError("a blob has another size")
        file = loose_path(repository, whole.hexdigest())
        file.parent.mkdir(exist_ok=True)
        if not file.exists():  # It may be a link that an earlier snapshot shares.
            os.rename(f"{folder}/blob", file)
    return whole.hexdigest()


def cut_history(repository: Path, boundary: Iterable[bytes]) -> None:
    """Make git treat some commits as if they had no parents; without any, the repository stays complete."""
    if lines := "".join(f"{commit.hex()}\n" for commit in boundary):
        (repository / "shallow").write_text(lines)


def add_alternate(repository: Path, objects: Path) -> None:
    """Let a repository read from one more object folder."""
    with (repository / "objects" / "info" / "alternates").open("ab") as file:
        file.write(_alternate(objects))


def _alternate(path: Path) -> bytes:
    """Return a line of the list of alternates. Only a path with a line break is quoted, since ``git clone`` of a local
    path cannot read quoted ones.
    """
    return (quoted(path) if "\n" in str(path) else os.fsencode(path)) + b"\n"


def _alternate_path(line: bytes) -> Path:
    """Read a line of the list of alternates; earlier versions quoted all paths."""
    if line.startswith(b'"'):
        line = re.sub(rb"\\(.)", lambda found: b"\n" if found[1] == b"n" else bytes(found[1]), line[1:-1])
    return Path(os.fsdecode(line))


def read_alternates(objects: Path) -> list[Path]:
    """List the object folders that one reads from; raises OSError if it has no such list."""
    return [_alternate_path(line) for line in (objects / "info" / "alternates").read_bytes().split(b"\n") if line]


def update_alternates(repository: Path, before: Path, now: Path) -> None:
    """Update a repository's list of alternates after a folder was moved."""
    alternates = repository / "objects" / "info" / "alternates"
    if alternates.exists():
        paths = read_alternates(repository / "objects")
        alternates.write_bytes(
            b"".join(
                _alternate(now / path.relative_to(before) if path.is_relative_to(before) else path) for path in paths
            )
        )


def copy_objects(repository: Path, into: Path) -> None:
    """Hard-link the objects of one repository into another one, which also gets its alternates; objects never change.

    Raises:
        OSError: The disk failed, or the repository has no objects.
    """
    ignored = shutil.ignore_patterns("info")
    shutil.copytree(repository / "objects", into / "objects", copy_function=_link, dirs_exist_ok=True, ignore=ignored)
    with suppress(FileNotFoundError):
        for objects in read_alternates(repository / "objects"):
            add_alternate(into, objects)


def _link(source: str, target: str) -> None:
    """Hard-link an object; an existing file has the same content."""
    with suppress(FileExistsError):
        os.link(source, target)


def list_loose(repository: Path) -> dict[str, Path]:
    """Return the files of a repository's loose objects by their ids."""
    return {file.parent.name + file.name: file for file in repository.glob("objects/??/[0-9a-f]*")}


def link_large_objects(repository: Path, into: Path) -> dict[str, Path]:
    """Hard-link the large objects of one repository into another one, so that git does not store them again.

    Args:
        repository: The repository that has them, or had them.
        into: A new repository.

    Returns:
        The linked files by object id.
    """
    shared: dict[str, Path] = {}
    for name, file in list_loose(repository).items():
        with suppress(OSError):
            if file.stat().st_size >= SHARED_BYTES_MIN:
                target = into / file.relative_to(repository)
                target.parent.mkdir(exist_ok=True)
                os.link(file, target)
                shared[name] = target
    return shared


def set_work_tree(folder: Path, tree: Path | None, *, sha256: bool) -> None:
    """Make a repository the one of a work tree; with None, of the one whose ``.git`` file names it, under whichever
    path that is seen.

    Raises:
        OSError: The disk failed.
    """
    config = _config(tree, is_bare=False, sha256=sha256)
    # Copied, because Claude Code gives its model no status of a repository whose settings include another file.
    with suppress(FileNotFoundError):
        config += (folder / IDENTITY).read_bytes()
    (folder / "config").write_bytes(config)


def _config(tree: Path | None = None, *, is_bare: bool = True, sha256: bool) -> bytes:
    lines = [b"[core]", b"\trepositoryformatversion = %d" % sha256, b"\tbare = " + (b"true" if is_bare else b"false")]
    lines += [b"\tworktree = " + quoted(tree)] if tree else []
    lines += [b"[extensions]", b"\tobjectformat = sha256"] if sha256 else []
    return b"\n".join(lines) + b"\n"


def quoted(path: str | bytes | Path) -> bytes:
    """Quote a path or text for git's settings and lists of paths."""
    return b'"' + os.fsencode(path).replace(b"\\", b"\\\\").replace(b'"', b'\\"').replace(b"\n", b"\\n") + b'"'
