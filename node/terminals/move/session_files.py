"""A session's files beside its conversation and tree: its plan and to-do list go along, and the rest is named.

The target chooses the name of the plan, so that a sender can neither read nor replace another session's. All functions
block.
"""

from __future__ import annotations

import os
import re
import tempfile
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import islice
from pathlib import Path

from hive.redaction.redact import contains_secret
from node.base.agents.session_files import MEMORY, PLACES, SCRATCH, TODOS
from node.base.agents.transcript import mapping
from node.base.system.disk import make_folders, replace_file
from node.base.system.files import read_plain
from node.hooks.protocol import CLAUDE
from node.terminals.move.transcript_filter import parse_row_untrusted

PLAN = "plan"
NAME = re.compile(rf"{PLAN}|todos/(\d{{1,9}}\.json|\.highwatermark)")
"""The names under which these files travel."""
FILE_BYTES_MAX = 1 << 20
"""Bytes of a plan or a to-do; a larger one stays, and is named."""
_LOOKED_AT = 10_000
_SLUG = re.compile(r"\w[\w-]{0,199}")
_EDITORS = ("Write", "Edit", "MultiEdit", "NotebookEdit")
_PATCHED = re.compile(rb'\*\*\* (?:Add File|Update File|Move to): ([^"\\]+)')


def read_slug(lines: Iterable[bytes]) -> str:
    """Return the name of the plan from the rows of a transcript; empty if they have none."""
    for line in lines:
        if b'"slug"' in line:
            slug = (parse_row_untrusted(line) or {}).get("slug")
            if isinstance(slug, str) and _SLUG.fullmatch(slug):
                return slug
    return ""


def read_written(lines: Iterable[bytes]) -> set[str]:
    """Return the paths that the editing tools of either agent name in the rows of a transcript."""
    found: set[str] = set()
    for line in lines:
        found.update(map(os.fsdecode, _PATCHED.findall(line)))
        if b'"tool_use"' in line:
            content = mapping((parse_row_untrusted(line) or {}).get("message")).get("content")
            for call in map(mapping, content if isinstance(content, list) else ()):
                given = mapping(call.get("input"))
                if call.get("name") in _EDITORS and (path := given.get("file_path") or given.get("notebook_path")):
                    found.add(str(path))
    return found


def path_of(name: str, folder: Path, session: str, slug: str) -> Path:
    """Return the place in Claude Code's folder of a file that travels."""
    if name == PLAN:
        return folder / "plans" / f"{slug}.md"
    return folder / TODOS.pattern.format(session=session) / name.partition("/")[2]


def list_present(folder: Path, session: str, slug: str) -> dict[str, Path]:
    """List a session's plan and to-dos by the names under which they travel."""
    names = [f"todos/{one.name}" for one in sorted((folder / TODOS.pattern.format(session=session)).glob("*"))]
    paths = {name: path_of(name, folder, session, slug) for name in (PLAN, *names) if NAME.fullmatch(name)}
    return {name: path for name, path in paths.items() if os.path.lexists(path)}


def may_travel(path: Path) -> bool:
    """Tell whether a plan or to-do is a small regular file without a secret."""
    data = read_plain(path, FILE_BYTES_MAX + 1)
    return data is not None and len(data) <= FILE_BYTES_MAX and not contains_secret(data.decode(errors="replace"))


def list_outdated(present: Mapping[str, Path], received: Mapping[str, Path]) -> list[Path]:
    """List the files of an earlier stay that received ones replace; a to-do list is replaced as a whole."""
    kinds = {name == PLAN for name in received if NAME.fullmatch(name)}
    return [
        path
        for name, path in present.items()
        if (name == PLAN) in kinds
        and (name not in received or read_plain(path, FILE_BYTES_MAX) != read_plain(received[name], FILE_BYTES_MAX))
    ]


def install(received: Mapping[str, Path], folder: Path, session: str, slug: str) -> None:
    """Write the received plan and to-dos; the caller has set :func:`list_outdated` aside."""
    for path in list_outdated(list_present(folder, session, slug), received):
        path.unlink()
    for name in filter(NAME.fullmatch, received):
        make_folders((path := path_of(name, folder, session, slug)).parent)
        with received[name].open("rb") as content:
            replace_file(path, content, durable=True)


def list_staying(
    agent: str, folders: Iterable[Path], session: str, slug: str, sent: Collection[Path]
) -> Iterator[tuple[str, Path]]:
    """Yield description and path of each place that has files of a session which are not sent."""
    places = [
        (place.about, path)
        for folder in folders
        for place in PLACES
        if place.agent == agent and place != MEMORY
        for path in sorted(folder.glob(place.pattern.format(session=session, slug=slug)))
    ]
    if agent == CLAUDE:
        roots = {os.environ.get("CLAUDE_CODE_TMPDIR") or "/tmp", tempfile.gettempdir(), "/tmp"}
        pattern = SCRATCH.format(uid=os.getuid(), session=session)
        for root in sorted({Path(one).resolve() for one in roots}):
            places += [("scratch files", path) for path in root.glob(f"{pattern}/*") if path.is_dir()]
    for about, path in places:
        inner = islice(path.rglob("[!.]*"), _LOOKED_AT) if path.is_dir() else [path]
        if any(one not in sent and not one.is_dir() for one in inner):
            yield about, path


def written_and_unsent(
    written: Iterable[str], folder: Path, top: Path | None, ignored: Collection[str], own: Iterable[Path]
) -> list[str]:
    """List the existing files that a session wrote outside its tree or in an ignored place, but not in ``own``."""
    found, skipped = set(), [one.resolve() for one in own]
    unsent = {Path(name) for name in ignored}
    for path in ((folder / name).resolve() for name in written if os.path.isfile(folder / name)):
        if top is not None and path.is_relative_to(top):
            inner = path.relative_to(top)
            if not unsent.isdisjoint([inner, *inner.parents]):
                found.add(str(inner))
        elif not any(map(path.is_relative_to, skipped)):
            found.add(str(path))
    return sorted(found)
