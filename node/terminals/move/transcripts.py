"""The files of a conversation: finds them at the source, and adds them to the agent's own folder at the target.

A file travels under a name that says what it is, never where it goes: ``main``, the path below the session's folder for
Claude Code or a name of ``session_files``, or the id of a sub-agent for Codex. All functions block.
"""

from __future__ import annotations

import fcntl
import os
import re
import shutil
import time
import tomllib
import uuid
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import BinaryIO

from mesh.base.crypto import content_id
from mesh.base.disk import sync_to_disk
from mesh.base.errors import PeerFault, Refused
from node.base.agents.claude.transcript import SIDECAR_SUFFIX
from node.base.agents.transcript import mapping
from node.base.system.disk import make_folders, sync_path
from node.base.system.files import open_plain, read_plain
from node.hooks.protocol import CLAUDE
from node.terminals.move import session_files
from node.terminals.move.transcript_filter import RowFilter, clean_sidecar_untrusted, parse_row_untrusted

MAIN = "main"
TOOL_RESULTS = "tool-results/"
CONVERSATION_BYTES_MAX = 1 << 30
"""Bytes of all files of a conversation; a larger one is not moved."""
FILES_MAX = 4_000
"""Files of a conversation, those of sub-agents and long tool results included; one with more is not moved."""
LINE_BYTES_MAX = 32 << 20
"""Bytes of one row; a conversation with a longer one is not moved."""
FORKS_MAX = 32
"""Forks of forks whose history is read from their parents' files (Codex); a deeper one is not moved."""
_SIDECAR_BYTES_MAX = 64 << 10
_SETTINGS_BYTES_MAX = 4 << 20
_SLUG_CHARS_MAX = 200
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_PART = r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}"
_CLAUDE_NAME = re.compile(
    rf"subagents(/{_PART}){{0,2}}/agent-[A-Za-z0-9_-]{{1,100}}\.(jsonl|meta\.json)|tool-results(/{_PART}){{1,2}}"
    rf"|{session_files.NAME.pattern}"
)

Stamp = list[tuple[str, int, int]]
"""Name, size and time of each file."""


def is_uuid(text: str) -> bool:
    """Return whether a text has the form in which both agents name sessions."""
    return _UUID.fullmatch(text) is not None


def check_name_untrusted(agent: str, name: str) -> None:
    """Check the name under which a file is sent.

    Raises:
        PeerFault: It is none that the agent's conversations have.
    """
    if name != MAIN and not (_CLAUDE_NAME if agent == CLAUDE else _UUID).fullmatch(name):
        raise PeerFault(f"{name[:80]!r} is not a file of a conversation")


def fork_id(move: bytes, old: str) -> str:
    """Derive the id that a session or sub-agent has in a fork."""
    return str(uuid.UUID(bytes=content_id(move + old.encode(), size=16), version=4))


def _too_large(what: str) -> Refused:
    return Refused(f"the conversation cannot be moved: {what}", reason="limit")


def check_size(files: int, size_bytes: int) -> None:
    """Refuse a conversation beyond the limits."""
    if files > FILES_MAX:
        raise _too_large(f"it has more than {FILES_MAX} files")
    if size_bytes > CONVERSATION_BYTES_MAX:
        raise _too_large(f"it is larger than {CONVERSATION_BYTES_MAX >> 20} MiB")


def stamp(files: Mapping[str, Path]) -> Stamp:
    """Describe files so that any change shows."""
    return [(name, (found := path.lstat()).st_size, found.st_mtime_ns) for name, path in files.items()]


def _open(path: Path) -> BinaryIO:
    if (handle := open_plain(path)) is None:
        raise Refused(f"{path} is not a readable file", reason="transcript")
    return os.fdopen(handle, "rb")


def _lines(path: Path, bytes_max: int = CONVERSATION_BYTES_MAX) -> Iterator[bytes]:
    with _open(path) as file:
        while file.tell() < bytes_max and (line := file.readline(LINE_BYTES_MAX + 1)):
            if len(line) > LINE_BYTES_MAX:
                raise _too_large(f"one of its rows is larger than {LINE_BYTES_MAX >> 20} MiB")
            yield line


@dataclass(frozen=True, slots=True)
class AgentFolders:
    """The folders of one agent on this machine; a conversation that is new here goes into the first."""

    agent: str
    folders: Sequence[Path]

    def find(self, session: str) -> Path | None:
        """Return the newest transcript with an id, which the caller has checked."""
        places = (
            [f"projects/*/{session}.jsonl"]
            if self.agent == CLAUDE
            else [f"{place}/rollout-*{session}.jsonl*" for place in ("sessions/*/*/*", "archived_sessions")]
        )
        found = [
            path
            for folder in self.folders
            for place in places
            for path in folder.glob(place)
            if path.suffix in (".jsonl", ".zst")
        ]
        return max(found, key=lambda path: path.lstat().st_mtime_ns, default=None)

    def _plain(self, session: str) -> Path:
        path = self.find(session)
        if path is None:
            raise Refused(
                "the session has no transcript yet, or it was deleted",
                reason="transcript",
                hint="a session can move after its first prompt",
            )
        if path.suffix == ".zst":
            raise Refused(
                f"Codex has compressed {path}", reason="transcript", hint=f"to unpack it: zstd -d --rm {path}"
            )
        return path

    def files(self, session: str, helpers: Iterable[str]) -> dict[str, Path]:
        """List the files of a conversation by the names under which they travel.

        Args:
            session: Id of the session.
            helpers: Paths of its sub-agents' transcripts, as far as the node has read them.

        Raises:
            Refused: It has no transcript, or is too large.
        """
        main = self._plain(session)
        if self.agent == CLAUDE:
            below = main.with_suffix("")
            paths = (
                path
                for kind in ("subagents", "tool-results")
                for path in (below / kind).rglob("*")
                if path.is_file() and not path.is_symlink()
            )
            others = {
                name: path
                for path in islice(paths, FILES_MAX)
                if _CLAUDE_NAME.fullmatch(name := path.relative_to(below).as_posix())
            }
        else:
            others = {
                name: path
                for path in map(Path, helpers)
                if is_uuid(name := path.stem[-36:]) and name != session and path.is_file()
            }
        files = {MAIN: main, **dict(sorted(others.items()))}
        check_size(len(files), sum(size for _, size, _ in stamp(files)))
        return files

    def read(self, path: Path, bytes_max: int = CONVERSATION_BYTES_MAX, depth: int = 0) -> Iterator[bytes]:
        """Read the lines of a file. Codex leaves the history of a fork in the parent's file; it follows the first line
        here.
        """
        lines = _lines(path, bytes_max)
        first = next(lines, b"")
        if not depth:
            yield first
        base = (
            mapping(mapping((parse_row_untrusted(first) or {}).get("payload")).get("history_base"))
            if self.agent != CLAUDE
            else {}
        )
        if (
            isinstance(parent := base.get("thread_id"), str)
            and is_uuid(parent)
            and isinstance(end := base.get("end_byte_offset"), int)
        ):
            if depth >= FORKS_MAX:
                raise _too_large(f"it is a fork of more than {FORKS_MAX} forks")
            yield from self.read(self._plain(parent), end, depth + 1)
        yield from lines

    def written(self, files: Iterable[Path]) -> set[str]:
        """List the paths that editing tools wrote, according to the transcripts among some files."""
        return session_files.read_written(line for path in files if path.suffix == ".jsonl" for line in _lines(path))

    def staying(self, session: str, sent: Mapping[str, Path]) -> list[tuple[str, Path]]:
        """List the places of the agent that have files of a session which are not sent."""
        slug = self._slug(session, sent[MAIN])
        return list(session_files.list_staying(self.agent, self.folders, session, slug, set(sent.values())))

    def plan_and_todos(self, session: str) -> dict[str, Path]:
        """List these files of a session by the names under which they travel."""
        if self.agent != CLAUDE or (main := self.find(session)) is None:
            return {}
        return session_files.list_present(main.parents[2], session, self._slug(session, main))

    def _slug(self, session: str, main: Path) -> str:
        return session_files.read_slug(_lines(main) if main.exists() else ()) or f"moved-{session}"

    def is_loaded(self, session: str) -> bool:
        """Tell whether Codex has a session in memory, where it would miss added rows; its server does for a minute
        after the terminal.
        """
        for folder in self.folders if self.agent != CLAUDE else ():
            if (handle := open_plain(folder / "thread-writer-locks" / f"{session}.lock")) is not None:
                try:
                    fcntl.flock(handle, fcntl.LOCK_SH | fcntl.LOCK_NB)
                except BlockingIOError:
                    return True
                finally:
                    os.close(handle)
        return False

    def check_free(self, session: str, names: Iterable[str]) -> None:
        """Refuse sub-agents of Codex whose ids belong to another session here."""
        for name in names if self.agent != CLAUDE else ():
            path = None if name == MAIN else self.find(name)
            first = next(_lines(path), b"") if path else b""
            meta = mapping((parse_row_untrusted(first) or {}).get("payload"))
            if name == session or (first and session not in (meta.get("session_id"), meta.get("parent_thread_id"))):
                raise Refused(f"the id {name} of a sub-agent is in use here, and is not replaced", reason="in_use")

    def install(self, session: str, folder: Path, received: Mapping[str, Path], new_ids: Mapping[str, str]) -> None:
        """Add the rows that this machine lacks, durably; only the plan and the to-do list are replaced. After a crash
        it can be done again.

        Args:
            session: Id of the session here.
            folder: Its working folder.
            received: The files by their checked names.
            new_ids: The ids that a fork replaces.
        """
        main, provider = self._place(session, folder), self._codex_setting("model_provider", "openai")
        slug = self._slug(session, main)
        if self.agent == CLAUDE:
            session_files.install(received, main.parents[2], session, slug)
        for name, source in received.items():
            if session_files.NAME.fullmatch(name):
                continue
            thread = session if name == MAIN else new_ids.get(name, name)
            path = (
                main
                if name == MAIN
                else main.with_suffix("") / name
                if self.agent == CLAUDE
                else self._place(thread, folder)
            )
            make_folders(path.parent)
            if name.startswith(TOOL_RESULTS) or name.endswith(SIDECAR_SUFFIX):
                _create(path, source)
            else:
                self._append(path, source, RowFilter(self.agent, session, str(folder), thread, provider, slug), new_ids)
            sync_path(path.parent)

    def _codex_setting(self, name: str, default: str) -> str:
        with suppress(ValueError, RecursionError):
            settings = tomllib.loads(
                (read_plain(self.folders[0] / "config.toml", _SETTINGS_BYTES_MAX, follow=True) or b"").decode()
            )
            if isinstance(value := settings.get(name), str):
                return value
        return default

    def default_mode(self) -> tuple[str, ...]:
        """Return the options that resume a session in the agent's default mode; stricter settings of Codex stay."""
        if self.agent == CLAUDE:
            return "--permission-mode", "default"
        approval = (
            () if self._codex_setting("approval_policy", "") == "untrusted" else ("--ask-for-approval", "on-request")
        )
        return (
            *approval,
            "--sandbox",
            "read-only" if self._codex_setting("sandbox_mode", "") == "read-only" else "workspace-write",
        )

    def _place(self, session: str, folder: Path) -> Path:
        if self.find(session) is not None:
            return self._plain(session)
        if self.agent == CLAUDE:
            return (
                self.folders[0]
                / "projects"
                / re.sub(r"[^A-Za-z0-9]", "-", str(folder))[:_SLUG_CHARS_MAX]
                / f"{session}.jsonl"
            )
        return self.folders[0] / time.strftime(f"sessions/%Y/%m/%d/rollout-%Y-%m-%dT%H-%M-%S-{session}.jsonl")

    def _append(self, path: Path, source: Path, rows: RowFilter, new_ids: Mapping[str, str]) -> None:
        ids = re.compile(_UUID.pattern.encode())
        with os.fdopen(
            os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600), "ab"
        ) as file:
            last = b""
            for last in self.read(path):
                rows.have(last)
            if last and not last.endswith(b"\n"):
                file.write(b"\n")
            for line in _lines(source):
                renamed = (
                    ids.sub(lambda found: new_ids.get(old := found[0].decode(), old).encode(), line)
                    if new_ids
                    else line
                )
                file.write(rows.take_untrusted(renamed))
            file.flush()
            sync_to_disk(file.fileno())


def _create(path: Path, source: Path) -> None:
    """Write a file that has no rows, unless it exists."""
    if os.path.lexists(path):
        return
    partial = path.with_name(f".{path.name}.partial")
    with (
        os.fdopen(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600), "wb") as file,
        _open(source) as content,
    ):
        if path.name.endswith(SIDECAR_SUFFIX):
            file.write(clean_sidecar_untrusted(read_plain(source, _SIDECAR_BYTES_MAX) or b""))
        else:
            shutil.copyfileobj(content, file)
        file.flush()
        sync_to_disk(file.fileno())
    partial.rename(path)
