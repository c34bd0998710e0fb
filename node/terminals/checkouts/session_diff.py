"""Reads the changes in the work tree of a session of this machine, for a page here or on another machine of
the owner.
"""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

import trio

from hive.redaction.redact import TEXT_CHARS_MAX, redact
from mesh.base.errors import MeshError
from mesh.base.printable import first_few, one_line
from node.base.home.paths import Home
from node.base.messages.sessions import DIFF_PART_CHARS, DiffPart
from node.base.projects.work_tree import WorkTree
from node.sessions.watcher import Watcher
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED
from node.terminals.checkouts.commits import commits_after, commits_since, read_patch
from node.terminals.checkouts.diff import DIFF_S, cut_diff, read_diff
from node.terminals.checkouts.ignored import without_ignored
from node.terminals.checkouts.private_repository import CheckoutGit
from node.terminals.checkouts.status import READ_BYTES_MAX
from node.terminals.checkouts.task_tree import find_checkout

SHOWN_BYTES_MAX = 100 << 10
"""Bytes of the diff of a session's work tree, and of all its commits; the rest is cut at the end of a line."""
COMMITS_MAX = 20
"""Commits of a session that are shown, the newest; a note counts the others."""
COMMIT_BYTES_MIN = 2 << 10
"""Bytes that a large commit leaves for each of the others."""
_WITHHELD_NAMED = 10


def _without_secrets(diff: bytes, bytes_max: int = SHOWN_BYTES_MAX) -> tuple[str, bool]:
    # More is searched than is shown, so that no secret is cut before it was recognised.
    longer, is_longer = cut_diff(diff, TEXT_CHARS_MAX)
    text, is_cut = cut_diff(redact(longer).encode(), bytes_max)
    return text, is_cut or is_longer


def _line(text: str) -> str:
    return one_line(redact(text[:TEXT_CHARS_MAX]), 200).encode(errors="replace").decode()


def _pieces(kind: str, text: str) -> list[DiffPart]:
    return [DiffPart(kind, text[at : at + DIFF_PART_CHARS]) for at in range(0, len(text), DIFF_PART_CHARS)]


async def _commit_parts(
    git: CheckoutGit, tree: WorkTree, base: str, since_ms: int, withheld: set[bytes]
) -> list[DiffPart]:
    """Describe a session's commits, oldest first. Those of a copy have no patch, since its diff includes them."""
    if not base and not since_ms:
        return []
    parts: list[DiffPart] = []
    try:
        async with git.open_private(tree) as private:
            commits = await (commits_after(private, f"^{base}") if base else commits_since(git, private, since_ms))
            if earlier := commits[COMMITS_MAX:]:
                parts.append(DiffPart("note", f"earlier commits that are not listed: {len(earlier)}"))
            shown = commits[:COMMITS_MAX]
            room_bytes = SHOWN_BYTES_MAX - len(shown) * COMMIT_BYTES_MIN
            for commit in shown:
                room_bytes += COMMIT_BYTES_MIN
                patch = b"" if base else await without_ignored(private, partial(read_patch, private, commit), withheld)
                text, is_cut = await trio.to_thread.run_sync(_without_secrets, patch, room_bytes)
                room_bytes -= len(text.encode())
                head = DiffPart("commit", f"{commit.id} {_line(commit.subject)}")
                parts = [head, *_pieces("patch", text), *[DiffPart("patch_cut", "")] * is_cut, *parts]
    except MeshError as error:
        parts.append(DiffPart("note", _line(f"some commits may be missing: {error.message}")))
    return parts


def _withheld_notes(withheld: set[bytes]) -> list[DiffPart]:
    if not withheld:
        return []
    # A folder of packages must not crowd out a file at the top.
    paths = sorted(withheld, key=lambda path: (path.count(b"/"), path))
    names = first_few([path.decode(errors="replace") for path in paths], _WITHHELD_NAMED, _line)
    return [DiffPart("note", f"now ignored, so not shown: {names}. Still in git's history, which a push publishes.")]


def _folder_and_start(tasks: TaskContext, watcher: Watcher, agent: str, session: str) -> tuple[str, str, int]:
    """Return a session's folder on this disk, and its start: a commit in the copy of a terminal, else a time."""
    for task in tasks.store.terminals(WORKED):
        if task.spec.tree and task.terminal and task.terminal.session == session:
            return str(tasks.folder_of(task.key) / "tree"), task.spec.tree, 0
    state = watcher.state_of((agent, session))
    return (state.cwd, "", state.started_ms) if state else ("", "", 0)


async def session_diff(home: Home, tasks: TaskContext, watcher: Watcher, agent: str, session: str) -> list[DiffPart]:
    """Return the diff without secrets, or the reason why there is none."""
    folder, base, since_ms = _folder_and_start(tasks, watcher, agent, session)
    tree = await trio.to_thread.run_sync(find_checkout, str(home.tasks_dir), folder) if folder else None
    if tree is None:
        return [DiffPart("error", "this session works in no git repository")]
    git = CheckoutGit(Path(home.data_dir, "checkouts"), os.environ, DIFF_S, allocation_bytes_max=READ_BYTES_MAX)
    withheld: set[bytes] = set()
    try:
        diff, left_out = await read_diff(git, tree, base, withheld)
        committed = await _commit_parts(git, tree, base, since_ms, withheld)
    except MeshError as error:
        return [DiffPart("error", _line(error.message))]
    except OSError as error:
        return [DiffPart("error", f"git cannot be run: {error.strerror}")]
    finally:
        git.remove_spare()
    text, is_cut = await trio.to_thread.run_sync(_without_secrets, diff)
    return [
        *committed,
        *_withheld_notes(withheld),
        *_pieces("text", text),
        *[DiffPart("cut", "")] * is_cut,
        *[
            DiffPart(
                "note",
                f"untracked files that are not shown, being named like secrets, repositories or too many: {left_out}",
            )
        ]
        * bool(left_out),
    ]
