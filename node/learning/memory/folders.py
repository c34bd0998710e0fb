"""Claude Code's memory folders: where they are, and reading and writing them. All of it blocks."""

from __future__ import annotations

import json
import os
import re
import struct
import time
import unicodedata
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path

from hive.redaction.redact import contains_secret
from mesh.base.errors import MeshError, Refused
from mesh.base.printable import truncate
from mesh.base.secret_scan.find import has_key_block
from mesh.base.secret_scan.likely import states_secret
from node.base.agents.extras import NOTES
from node.base.messages.memory import ENTRIES_MAX, NOTE_BYTES_MAX, TEXT_BYTES_MAX, NotedRepository
from node.base.projects.owners import folder_of
from node.base.projects.work_tree import TreeFinder, WorkTree, resolved
from node.base.storage.checksummed import digest
from node.base.system.files import read_plain
from node.base.system.processes import DARWIN
from node.learning.memory.index import hash_of
from node.learning.memory.merge import DEPTH_MAX, INDEX, MARK, Layout, is_note_path, lines_of, plain, text_of
from node.learning.sync import files
from node.terminals.checkouts.copied_from import source_identity
from node.terminals.host.transcripts import folder_of_transcript

MARKER = ".hivemesh"
"""File in each folder that was filled. A folder without it was lost as a whole, which deletes nothing elsewhere."""
NO_ROOM = "does not fit: the project has too many memory files"
LISTED_MAX = 2 * ENTRIES_MAX
"""Files and subfolders that are looked at in a memory folder; further ones stay on their machine."""
QUIET_S = 0.5
"""Seconds without a write before a folder's changes count, so that half of a copy is not taken for an edit."""
EMPTIED_S = 30.0
"""Seconds that a memory file must stay empty before that counts, because a copy first empties its target."""
_UNLISTED = "*"
_NAME_CHARS = 200
_BACKDATED_NS = 2_000_000_000


def top_of(folder: str) -> str | None:
    """Return the work tree around a folder, or the main one of its repository; None outside of any."""
    tree = TreeFinder().nearest(resolved(folder))
    if not tree.git_dir:
        return None
    return folder_of(tree)


def repository_at(top: str) -> NotedRepository | None:
    """Identify the repository of a work tree; None if it is gone, or has neither an origin nor a commit."""
    tree = WorkTree(top)
    marks = {mark[0]: mark for mark in source_identity(tree).split() if MARK.fullmatch(mark)}
    roots, project = marks.get("r", ""), truncate(tree.project() or "", 64)
    key = marks.get("o") or marks.get("n") or (roots and named_key(roots, project))
    return NotedRepository(key, roots, project) if key else None


def named_key(roots: str, project: str) -> str:
    """Return the key of a repository without an origin. The projects from one template differ only in their names."""
    return "n" + digest(f"{roots} {project}")[:12]


def folder_name(path: str) -> str:
    """Return Claude Code's name for a path: a dash for each other UTF-16 unit, and a hash after a name that is cut."""
    text = os.fsencode(unicodedata.normalize("NFC", path) if DARWIN else path).decode(errors="replace")
    units = [unit for (unit,) in struct.iter_unpack("<H", text.encode("utf-16-le"))]
    name = re.sub(r"[^A-Za-z0-9]", "-", "".join(map(chr, units)))
    if len(name) <= _NAME_CHARS:
        return name
    number, digits = 0, ""
    for unit in units:
        number = (number * 31 + unit) % (1 << 32)
    number = min(number, (1 << 32) - number)
    while number:
        number, digit = divmod(number, 36)
        digits = "0123456789abcdefghijklmnopqrstuvwxyz"[digit] + digits
    return f"{name[:_NAME_CHARS]}-{digits or 0}"


def memory_folder(agent_dir: Path, top: str) -> Path:
    """Return the folder of a work tree's notes. The work trees of a bare repository share that of its git folder."""
    tree = WorkTree(top)
    name = folder_name(tree.common_dir if tree.linked else top)
    return Path(os.path.realpath(agent_dir / NOTES.projects), name, "memory")


def is_redirected(agent_dirs: Iterable[Path], top: str) -> bool:
    """Tell whether a setting gives Claude Code another folder.

    That one is never used here: all projects may share it, and a repository could aim it at any Markdown files.
    """
    of_project = (Path(top, name) for name in NOTES.project_settings)
    for path in (*(one / NOTES.settings for one in agent_dirs), *of_project):
        with suppress(ValueError, AttributeError, RecursionError):
            if json.loads(read_plain(path, files.FILE_BYTES_MAX, follow=True) or b"{}").get(NOTES.moved_by):
                return True
    return False


def folders_with_notes(agent_dir: Path) -> Iterator[str]:
    """Yield the working folders of earlier sessions whose projects have notes."""
    for project in (one.parent for one in agent_dir.glob(f"{NOTES.projects}/*/memory") if listing(one)):
        yield from map(str, filter(None, map(folder_of_transcript, islice(project.glob("*.jsonl"), 3))))


def listing(folder: Path) -> dict[str, tuple[int, int, int]]:
    """List the files below a folder, each with its times of writing and of change, and its size.

    A subfolder that cannot be entered is listed like a file, and ``*`` stands for all past the limit.
    """
    found: dict[str, tuple[int, int, int]] = {}
    pending, room = [""], LISTED_MAX
    while pending:
        parent = pending.pop(0)
        try:
            with os.scandir(folder / parent) as entries:
                for entry in entries:
                    if (room := room - 1) < 0:
                        return found | {_UNLISTED: (0, 0, 0)}
                    if entry.name.startswith(".") and entry.name != MARKER:
                        continue
                    if entry.is_dir(follow_symlinks=False) and parent.count("/") < DEPTH_MAX:
                        pending.append(f"{parent}{entry.name}/")
                        continue
                    with suppress(FileNotFoundError):
                        stat = entry.stat(follow_symlinks=False)
                        found[parent + entry.name] = stat.st_mtime_ns, stat.st_ctime_ns, stat.st_size
        except OSError:
            if parent:
                found[parent] = 0, 0, 0
    return found


NO_SECRET = "<!-- no secret -->"
"""Mark at the end of a line that only looks like a secret."""


@dataclass(slots=True)
class Reading:
    """The content of a memory folder.

    Attributes:
        texts: Plain text and time in ms of the files that may travel; the text of a missing file is None.
        data: Their bytes.
        held: The reason for each other file, which is neither sent nor replaced.
        secret_lines: The lines that are left out of the index, by their number from 0.
        backdated: The files that were put here with an earlier time of writing.
        cleared: Hashes of the new notes in which no secret was found.
        listed: The folder's listing before its files were read.
    """

    texts: dict[str, tuple[str | None, int]] = field(default_factory=dict)
    data: dict[str, bytes] = field(default_factory=dict)
    held: dict[str, str] = field(default_factory=dict)
    secret_lines: dict[int, str] = field(default_factory=dict)
    backdated: set[str] = field(default_factory=set)
    cleared: set[bytes] = field(default_factory=set)
    listed: dict[str, tuple[int, int, int]] = field(default_factory=dict)


def read_folder(folder: Path, shown: Layout, cleared: Collection[bytes] = ()) -> Reading:
    """Read a folder. Only texts that it did not show, and that no earlier reading cleared, are searched for secrets."""
    found, listed, room = Reading(), listing(folder), 4 * TEXT_BYTES_MAX
    found.listed = listed
    found.backdated = {name for name, (written, changed, _) in listed.items() if changed - written > _BACKDATED_NS}
    if is_cut := listed.pop(_UNLISTED, None) is not None:
        found.held[_UNLISTED] = f"(all past the first {LISTED_MAX:,} files) is not looked at"
    for name in (*shown, *sorted(name for name in listed.keys() - shown.keys() if os.path.basename(name) != MARKER)):
        try:
            if not is_note_path(name):
                is_folder = os.path.isdir(folder / name)
                cause = (
                    "is a linked, unreadable or too deep folder" if is_folder else "is no .md file with a usable name"
                )
                raise files.unusable(folder / name, cause)
            if room < 0:
                raise files.unusable(folder / name, NO_ROOM)
            data = files.read(folder / name)
            if data is None or (listed and not is_cut and name not in listed and not _is_spelled(folder, name)):
                found.texts[name] = None, 0  # On macOS, the old spelling of a renamed file can still be opened.
                continue
            room -= len(data)
            text = _checked_text(folder, name, data, text_of(shown, name), found, cleared)
            found.texts[name], found.data[name] = (text, listed.get(name, (0,))[0] // 1_000_000), data
        except UnicodeError:
            found.held[name] = "is not UTF-8"
        except OSError as error:
            found.held[name] = f"cannot be read: {error.strerror}"
        except Refused as error:
            found.held[name] = error.message.removeprefix(f"{folder / name} ")
    # Nobody meant to delete a note that was moved to where it cannot travel.
    stuck = {os.path.basename(name): name for name in found.held if name not in shown}
    for name, (content, _) in list(found.texts.items()):
        if content is None and (target := stuck.get(os.path.basename(name))):
            del found.texts[name]
            found.held[name] = f"was moved to {target}, which does not travel; other machines keep it"
    return found


def wait_quiet(folder: Path, found: Reading, shown: Layout) -> bool:
    """Wait a moment if a reading has changes; False if a note was written during the reading or since."""
    if all(text == text_of(shown, name) for name, (text, _) in found.texts.items()):
        return True
    for name, (_, changed_ns, _) in found.listed.items():
        is_emptied = found.data.get(name) == b"" and text_of(shown, name)
        if is_emptied and abs(time.time() - changed_ns / 1e9) < EMPTIED_S:
            return False
    time.sleep(QUIET_S)
    return not any(is_note_path(name) for name, _ in listing(folder).items() ^ found.listed.items())


def _is_spelled(folder: Path, name: str) -> bool:
    """Tell whether a file that can be opened has exactly this path."""
    parts = name.split("/")
    return all(part in os.listdir(folder.joinpath(*parts[:at])) for at, part in enumerate(parts))


def _has_secret(text: str) -> bool:
    """Search Markdown, in which neither the stars after a label nor the session's id in a header are a value."""
    text = re.sub(r"originSessionId: [0-9a-f-]{36}\b", "", text).replace("**", "")
    text = re.sub(r"(?i)\btokens?(?::| is) `?--[a-z]+(?:-[a-z]+)*-[0-9]{1,4}(?![\w-])", "", text)  # A name in CSS.
    if not has_key_block(text):
        text = "\n".join(line for line in text.split("\n") if not line.rstrip().endswith(NO_SECRET))
    return contains_secret(text) or states_secret(text)


def _checked_text(
    folder: Path, name: str, data: bytes, before: str | None, found: Reading, cleared: Collection[bytes]
) -> str | None:
    path = folder / name
    text = plain(files.text_of(data, path))
    if text == before:
        return text
    lines, known = lines_of(text), set(lines_of(before))
    if len(text.encode()) > NOTE_BYTES_MAX:
        raise files.unusable(path, f"is larger than {NOTE_BYTES_MAX >> 10} KiB")
    if name == INDEX and len(lines) > ENTRIES_MAX:
        raise files.unusable(path, NO_ROOM)
    # The lines of a key do not look like secrets one by one.
    if name == INDEX and not re.search(r"-----BEGIN .{0,40}PRIVATE KEY", text):
        found.secret_lines = {at: line for at, line in enumerate(lines) if line not in known and _has_secret(line)}
        return "".join(f"{line}\n" for at, line in enumerate(lines) if at not in found.secret_lines) or None
    mark = hash_of(f"{name}\0{text}".encode())
    if mark not in cleared and any(map(_has_secret, (text, *name.split("/")))):
        where = next((f" in line {at}" for at, line in enumerate(lines, 1) if _has_secret(line)), "")
        if where and not has_key_block(text):
            where += f"; if it has none, end that line with {NO_SECRET}"
        raise files.unusable(path, f"seems to have a secret{where}")
    found.cleared.add(mark)
    return text


def write_folder(folder: Path, found: Reading, shown: Layout, wanted: Layout) -> tuple[Layout, dict[str, str]]:
    """Bring a folder up to date; a file that has changed since the reading stays.

    Returns:
        The folder's new layout, and the reason for each file that could not be written.
    """
    shown, failed = dict(shown), {}
    # Deletions first, since a new name may differ from an old one only in case; then the index, for a session that
    # waits.
    for name in sorted({*shown, *wanted} - found.held.keys(), key=lambda name: (name in wanted, name != INDEX, name)):
        text, before = text_of(wanted, name), found.data.get(name)
        try:
            if text != text_of(shown, name):
                if name == INDEX and found.secret_lines:
                    lines = lines_of(text)
                    for at, line in found.secret_lines.items():
                        lines.insert(at, line)
                    text = "".join(f"{line}\n" for line in lines)
                end = files.line_end((before or b"").decode())
                after = None if text is None else text.replace("\n", end).encode()
                files.write(folder / name, after, checked=files.Change(folder / name, before, after))
                if after is None:
                    _remove_empty_parents(folder, name)
            shown[name] = wanted.get(name, ())
        except MeshError as error:
            failed[name] = error.message.removeprefix(f"{folder / name} ")
    return {name: entries for name, entries in shown.items() if entries}, failed


def _remove_empty_parents(folder: Path, name: str) -> None:
    with suppress(OSError):  # The first one that has other files ends it.
        for parent in Path(name).parents[:-1]:
            (folder / parent).rmdir()
