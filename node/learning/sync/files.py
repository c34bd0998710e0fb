"""Reads and atomically replaces files that a person also edits. Links are resolved once, and never followed afterwards.
All of it blocks.
"""

from __future__ import annotations

import os
import secrets
import stat
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from mesh.base.crypto import digest
from mesh.base.disk import sync_to_disk
from mesh.base.errors import MeshError, OurFault, Refused
from node.base.agents.extras import LIBRARY
from node.base.system.open_at import create_file, open_file

FILE_BYTES_MAX = 1 << 20
"""Bytes of a file of Claude Code; a larger one is neither read nor written."""
_SEARCH = getattr(os, "O_PATH", os.O_RDONLY) | os.O_DIRECTORY | os.O_NOFOLLOW


@dataclass(frozen=True, slots=True)
class Change:
    """Old and new content of a file at a path without links; None stands for no file."""

    path: Path
    before: bytes | None
    after: bytes | None


def unusable(name: object, cause: str) -> Refused:
    """Build the error for a file that is left as it is."""
    return Refused(f"{name} {cause}", reason="file")


def fingerprint(changes: Sequence[Change]) -> str:
    """Hash changes, so that a yes holds only for those that were shown."""
    return digest(ascii(list(changes)).encode(), size=16, person=b"hivemesh-change").hex()


def own_path(path: Path) -> Path:
    """Resolve a path in the user's Claude Code folder, where links often lead into a repository of dotfiles."""
    if broken := next((one for one in (path, *path.parents) if os.path.islink(one) and not os.path.exists(one)), None):
        raise unusable(broken, "is a broken symbolic link")
    return Path(os.path.realpath(path))


def project_path(path: Path) -> Path:
    """Resolve a path in a project, whose links anybody may have made: only that from CLAUDE.md to AGENTS.md beside it
    counts.
    """
    beside = path.with_name("AGENTS.md")
    return beside if path.name == LIBRARY.instructions and os.path.realpath(path) == str(beside) else path


@contextmanager
def _open_parent(path: Path, *, make: bool = False) -> Iterator[int]:
    with ExitStack() as stack:
        at = None
        for part in path.parent.parts:
            if make and at is not None:
                with suppress(FileExistsError):
                    os.mkdir(part, 0o700, dir_fd=at)
            at = os.open(part, _SEARCH, dir_fd=at)
            stack.callback(os.close, at)
        at = os.open(".", os.O_RDONLY, dir_fd=at)
        stack.callback(os.close, at)
        yield at


def read(path: Path, bytes_max: int = FILE_BYTES_MAX) -> bytes | None:
    """Read a regular file; None if there is none, ``Refused`` for anything else."""
    try:
        with _open_parent(path) as at, open(open_file(at, path.name), "rb") as file:
            data = file.read(bytes_max + 1)
    except FileNotFoundError:
        return None
    except OSError as error:
        if link := next(filter(os.path.islink, (path, *path.parents)), None):
            raise unusable(link, "is a symbolic link, which is not followed here") from None
        raise unusable(path, f"cannot be read: {error.strerror}") from None
    if len(data) > bytes_max:
        raise unusable(path, f"is larger than {bytes_max >> 10} KiB")
    return data


def write(path: Path, data: bytes | None, *, checked: Change | None = None) -> None:
    """Replace or delete a file durably, if it still has the old content of ``checked``. Its mode stays; a new one is
    private.
    """
    temporary = f".hivemesh-{secrets.token_hex(6)}.tmp"
    try:
        with _open_parent(path, make=True) as at:
            mode, group = 0o600, -1
            with suppress(FileNotFoundError):
                found = os.lstat(path.name, dir_fd=at)
                mode, group = found.st_mode & 0o777, found.st_gid
                if checked and found.st_nlink > 1:
                    raise unusable(path, "has a hard link, which a replacement would break; use a symbolic link")
            if not mode & stat.S_IWUSR:
                raise unusable(path, "is read-only")
            try:
                if data is not None:
                    with create_file(at, temporary) as file:
                        file.write(data)
                        file.flush()
                        with suppress(OSError):
                            os.fchown(file.fileno(), -1, group)
                        os.fchmod(file.fileno(), mode)
                        sync_to_disk(file.fileno())
                if checked and read(path) != checked.before:
                    raise Refused(f"{path} changed after it was shown", reason="changed", hint="look at it again")
                if data is not None:
                    os.replace(temporary, path.name, src_dir_fd=at, dst_dir_fd=at)
                elif os.path.lexists(path):
                    os.unlink(path.name, dir_fd=at)
                sync_to_disk(at)
            finally:
                with suppress(FileNotFoundError):
                    os.unlink(temporary, dir_fd=at)
    except OSError as error:
        raise OurFault(f"{path} cannot be written: {error.strerror}") from None


def apply(changes: Sequence[Change]) -> None:
    """Carry out changes; if one fails, the earlier ones are taken back."""
    done: list[Change] = []
    try:
        for change in changes:
            if len(change.after or b"") > FILE_BYTES_MAX:
                raise unusable(change.path, f"would be larger than {FILE_BYTES_MAX >> 10} KiB")
            if change.before != change.after:
                write(change.path, change.after, checked=change)
                done.append(change)
    except MeshError:
        for change in reversed(done):
            with suppress(MeshError):
                write(change.path, change.before, checked=Change(change.path, change.after, change.before))
        raise


def text_of(data: bytes | None, name: object) -> str:
    """Decode a file so that :func:`bytes_of` gives the same bytes."""
    if data and (data.startswith((b"\xff\xfe", b"\xfe\xff")) or b"\0" in data):
        raise unusable(name, "is UTF-16 or binary; save it as UTF-8")
    return (data or b"").decode(errors="surrogateescape")


def bytes_of(text: str) -> bytes:
    """Encode a text of :func:`text_of`."""
    return text.encode(errors="surrogateescape")


def line_end(text: str) -> str:
    """Return the line end that a text uses."""
    return "\r\n" if "\r\n" in text else "\n"
