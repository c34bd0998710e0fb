"""Reads the changes in the work tree of a session of this machine, for a page here or on another machine of
the owner.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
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
from node.terminals.checkouts.diff import DIFF_OPTIONS, DIFF_S, cut_diff, read_diff, without_ignored
from node.terminals.checkouts.private_repository import CheckoutGit, PrivateRepository
from node.terminals.checkouts.status import READ_BYTES_MAX
from node.terminals.checkouts.task_tree import find_checkout

SEARCHED_MAX = 1_000
"""Newest commits of a checkout among which those of a session are looked for."""

SHOWN_BYTES_MAX = 100 << 10
"""Bytes of the diff of a session's work tree, and of all its commits; the rest is cut at the end of a line."""
COMMITS_MAX = 20
"""Commits of a session that are shown, the newest; a note counts the others."""
COMMIT_BYTES_MIN = 2 << 10
"""Bytes that a large commit leaves for each of the others."""
_WITHHELD_NAMED = 10


@dataclass(frozen=True, slots=True)
class Commit:
    """One commit; ``committer`` is an e-mail address."""

    id: str
    committer: str
    subject: str


async def commits_after(private: PrivateRepository, *limits: str, feed: bytes = b"") -> list[Commit]:
    """List the commits of HEAD within limits of ``git log``, newest first."""
    if not private.head:
        return []
    options = ("-z", "--topo-order", f"--max-count={SEARCHED_MAX}", "--format=%H%n%ce%n%s")
    listed = await private.run("log", *options, *limits, private.head, "--", feed=feed)
    entries = (entry.split("\n", 2) for entry in listed.decode(errors="replace").split("\0"))
    return [Commit(*fields) for fields in entries if len(fields) == 3]


async def commits_since(git: CheckoutGit, private: PrivateRepository, since_ms: int) -> list[Commit]:
    """List the commits of HEAD since a time, newest first, without other people's that came from a remote."""
    since = f"--max-age={since_ms // 1000}"
    commits = await commits_after(private, since)
    own_address = await git.ask(private.tree.top, "config", "--get", "user.email")
    if not commits or not own_address:
        return commits
    remote_tips = await git.ask(private.tree.top, "rev-parse", "--not", "--remotes")
    unpushed = set(await commits_after(private, since, "--ignore-missing", "--stdin", feed=remote_tips.encode()))
    return [commit for commit in commits if commit in unpushed or commit.committer == own_address]


async def read_patch(private: PrivateRepository, commit: Commit, renames: str) -> bytes:
    """Return a commit's changes; for a merge, those against its first parent."""
    options = ("-1", "-p", renames, "-m", "--first-parent", "--format=", *DIFF_OPTIONS)
    return await private.run("-c", "core.quotePath=false", "log", *options, commit.id, "--")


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
        *[DiffPart("note", f"untracked files not shown (private, nested repositories, or too many): {left_out}")]
        * bool(left_out),
    ]
