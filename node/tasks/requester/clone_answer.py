"""Stores the answer that a person gives once for a clone, and works out which parts of it apply to a task.

The answer is kept for the clone and not for the repository, because a fork has the same root commits and another
author.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated, Literal

from mesh.base.codec import Count, Size, added_later, decode_untrusted, encode
from mesh.base.crypto import digest
from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.base.ports import Member
from node.base.git.repository import Repository
from node.base.messages.access import Ports
from node.base.messages.extra_files import some_paths
from node.tasks.requester.ignored_secrets import is_log
from node.tasks.state.store import TaskStore

ANSWER_PATHS_MAX = 32
"""Paths in an answer, which is more than the question offers."""
ANSWER_PATHS_BYTES_MAX = 16 << 10
"""Bytes of these paths together; more are a usage error."""
ASKED_MAX = 2_000
"""Ignored paths of a clone whose question is remembered; beyond that, new ones are only named."""
NAMED_MAX = 50_000
"""Paths of a clone of which it is stored that a note has named them."""

LaterOption = Literal["auto", "as_me"]
"""Options with a question of their own, which comes when they are first of use."""


@dataclass(frozen=True, slots=True)
class CloneOptions:
    """Options that a yes gives to a clone's tasks beside automatic setup and workspaces; a yes of 0.3.0 has none.

    Attributes:
        paths: For ``--with``, from the top of the work tree.
        ports: For ``--reach``.
    """

    keep_dirty: bool = False
    as_me: bool = False
    paths: Annotated[tuple[Annotated[bytes, Size(0, ANSWER_PATHS_BYTES_MAX)], ...], Count(ANSWER_PATHS_MAX)] = ()
    ports: Ports = ()
    auto: bool = added_later(False)

    def flags(self) -> list[str]:
        """Name the options as they would be typed."""
        given = {"--as-me": self.as_me, "--keep-dirty": self.keep_dirty, "--with": self.paths, "--reach": self.ports}
        given["--auto"] = self.auto
        return [flag for flag, value in given.items() if value]


def usable_paths(top: Path, names: Iterable[str]) -> tuple[list[str], tuple[str, ...]]:
    """List the agreed paths that a work tree has now, as absolute ones, with a note about those that became links.

    An agent or a branch can put a link to any file in the place of one that the person agreed to.
    """
    usable, linked = [], []
    for name in names:
        if not os.path.exists(path := os.path.normpath(top / name)):
            continue
        real = Path(os.path.realpath(path))
        if real == Path(path) or (real.is_relative_to(top) and real.name.startswith(".env")):
            usable.append(path)
        else:
            linked.append(name)
    return usable, (f"links are sent only if --with names them: {some_paths(linked)}",) if linked else ()


def stored_answer(store: TaskStore, repository: Repository) -> bool | None:
    """Return a person's yes or no for a clone; None without an answer."""
    if store.has_agreed_setup(_id(b"yes", repository)):
        return True
    return False if store.has_agreed_setup(_id(b"no", repository)) else None


def stored_options(store: TaskStore, repository: Repository) -> CloneOptions:
    """Return the options of a clone's answers."""
    start = _id(b"options", repository)
    found = store.agreed_setups(start)
    options = CloneOptions()
    if found and stored_answer(store, repository):
        options = decode_untrusted(CloneOptions, found[0].removeprefix(start), bytes_max=2 * ANSWER_PATHS_BYTES_MAX)
    start = _id(b"later", repository)
    later = {row.removeprefix(start) for row in store.agreed_setups(start)}
    return replace(options, auto=options.auto or b":auto=1" in later, as_me=options.as_me or b":as_me=1" in later)


def is_unanswered(store: TaskStore, repository: Repository, option: LaterOption) -> bool:
    """Check that a person has not decided on an option yet. An answer of 0.4.0 or earlier has decided on all."""
    start = _id(b"later", repository)
    rows = store.agreed_setups(start)
    if any(row.startswith(start + b":%s=" % option.encode()) for row in rows):
        return False
    return stored_answer(store, repository) is None or start in rows


async def store_later_answer(store: TaskStore, repository: Repository, option: LaterOption, *, yes: bool) -> None:
    """Replace the answer about one option. It has a row of its own, which 0.4.0 ignores."""
    start = _id(b"later", repository) + b":%s=" % option.encode()
    await store.replace_agreed_setups([start + b"0", start + b"1"], [start + b"%d" % yes])


async def store_answer(store: TaskStore, repository: Repository, answer: bool | None, options: CloneOptions) -> None:
    """Replace a clone's answer, or with None forget it and the later ones.

    The options have a row of their own, which 0.3.0 ignores. The bare row ``later`` says that the later questions are
    still open.
    """
    yes, no, start, later = (_id(word, repository) for word in (b"yes", b"no", b"options", b"later"))
    new = {True: [yes, start + encode(options), later], False: [no, later], None: []}[answer]
    old = [yes, no, *store.agreed_setups(start)]
    if answer is None:
        old += store.agreed_setups(later)
    await store.replace_agreed_setups(old, new)


def agreed_paths(store: TaskStore, repository: Repository) -> list[str]:
    """List the paths that a person has agreed to send, in the clone's question or in a later one."""
    start = _id(b"send", repository)
    later = [row.removeprefix(start + b":") for row in store.agreed_setups(start)]
    return [os.fsdecode(path) for path in dict.fromkeys((*stored_options(store, repository).paths, *later))]


def unasked(store: TaskStore, repository: Repository, paths: Collection[str]) -> list[str]:
    """Return those of some ignored paths that no question was about."""
    if not paths:
        return []
    start = _id(b"asked", repository)
    asked = set(store.agreed_setups(start))
    return [path for path in paths if _asked_row(start, _undated(path)) not in asked] if len(asked) < ASKED_MAX else []


async def store_file_answer(
    store: TaskStore, repository: Repository, agreed: Iterable[str], asked: Collection[str]
) -> None:
    """Add the answer about some ignored paths. Each has a row of its own, which 0.4.0 ignores."""
    asked_start, send_start = _id(b"asked", repository), _id(b"send", repository)
    rows = [_asked_row(asked_start, _undated(path)) for path in unasked(store, repository, asked)[:ASKED_MAX]]
    if not awaits_failure(store, repository):
        rows.append(_id(b"folder", repository))
    await store.replace_agreed_setups([], [*rows, *(send_start + b":" + os.fsencode(path) for path in agreed)])


def folder_answer(store: TaskStore, repository: Repository, worker: NodeId) -> bool | None:
    """Return whether typed runs on a machine get a clone's folder as it is; None if no question named that machine."""
    start = _id(b"folder", repository)
    rows = store.agreed_setups(start)
    if start + b":" + worker in rows:
        return True
    return False if start + b":no" in rows else None


async def store_folder_answer(store: TaskStore, repository: Repository, workers: Collection[NodeId]) -> None:
    """Add a yes for some machines, or without any a no for all others."""
    start = _id(b"folder", repository)
    rows = [start + b":" + worker for worker in workers] or [start + b":no"]
    await store.replace_agreed_setups([], [start, *rows])


def awaits_failure(store: TaskStore, repository: Repository) -> bool:
    """Check for a clone that has answered the list of ignored files of an earlier version, and nothing since."""
    if store.agreed_setups(_id(b"folder", repository)):
        return False
    of_list = store.agreed_setups(_id(b"asked", repository)) or agreed_paths(store, repository)
    return bool(of_list) or stored_answer(store, repository) is False


def declined_paths(store: TaskStore, repository: Repository) -> list[str]:
    """List the untracked files that a person does not want to send."""
    start = _id(b"declined", repository)
    return [os.fsdecode(row.removeprefix(start + b":")) for row in store.agreed_setups(start)]


async def store_declined(store: TaskStore, repository: Repository, paths: Iterable[str]) -> None:
    """Add a no to some untracked files."""
    start = _id(b"declined", repository)
    await store.replace_agreed_setups([], [start + b":" + os.fsencode(path) for path in paths])


def kept_paths(store: TaskStore, repository: Repository) -> list[str]:
    """List the ignored paths that a person keeps out of the folder as it is. Only another choice changes them."""
    start = _id(b"kept", repository)
    return [os.fsdecode(row.removeprefix(start + b":")) for row in store.agreed_setups(start)]


async def store_kept(store: TaskStore, repository: Repository, paths: Iterable[str]) -> None:
    """Replace these paths."""
    start = _id(b"kept", repository)
    await store.replace_agreed_setups(store.agreed_setups(start), [start + b":" + os.fsencode(path) for path in paths])


def build_answers(store: TaskStore, repository: Repository) -> dict[str, str]:
    """Return the letter of each answer about builds for agents, by the folder or pattern that its question named."""
    start = _id(b"builds", repository)
    rows = (os.fsdecode(row.removeprefix(start + b":")) for row in store.agreed_setups(start))
    return {row[1:]: row[0] for row in rows}


async def store_build_answer(store: TaskStore, repository: Repository, patterns: Collection[str], answer: str) -> None:
    """Replace the answer about some of them."""
    start = _id(b"builds", repository)
    answers = build_answers(store, repository) | dict.fromkeys(patterns, answer)
    rows = [start + os.fsencode(f":{letter}{pattern}") for pattern, letter in answers.items()]
    await store.replace_agreed_setups(store.agreed_setups(start), rows)


def all_declined(store: TaskStore, repository: Repository) -> list[str]:
    """List the untracked and the ignored paths that a person has declined."""
    return [*declined_paths(store, repository), *kept_paths(store, repository)]


async def first_named(store: TaskStore, repository: Repository, topic: str, names: Collection[str]) -> list[str]:
    """Return those of some names that no note of a clone has had on a topic; from now on they count as named."""
    start = _id(b"named", repository)
    named = set(store.agreed_setups(start)) if names else set()
    rows = {name: _asked_row(start, f"{topic} {name}") for name in names}
    new = [name for name, row in rows.items() if row not in named]
    if new and len(named) < NAMED_MAX:
        with suppress(MeshError):  # On a full disk they are named again.
            await store.replace_agreed_setups([], [rows[name] for name in new])
    return new


async def forget_file_answers(store: TaskStore, repository: Repository) -> None:
    """Forget all answers about a clone's files, but for the paths that a person has chosen to keep here."""
    words = (b"asked", b"send", b"folder", b"declined", b"named", b"builds")
    rows = [row for word in words for row in store.agreed_setups(_id(word, repository))]
    await store.replace_agreed_setups(rows, [])


def _undated(path: str) -> str:
    """Give the logs of a series one name, or each day would bring a question."""
    if is_log(path):
        return re.sub(r"[-.]?\d+", "", path)
    return path


def _asked_row(start: bytes, path: str) -> bytes:
    return start + b":" + digest(os.fsencode(path), size=8)


async def is_first_note(store: TaskStore, top: bytes, note: str) -> bool:
    """Return True once for each work tree, for a note that must not follow every run."""
    id_ = b"clone note " + digest(top + b"\0" + note.encode(), size=16)
    if store.has_agreed_setup(id_):
        return False
    await store.agree_setup(id_)
    return True


def _id(word: bytes, repository: Repository) -> bytes:
    """Name a row of a clone and all its work trees; another repository at the same path has another name."""
    place = os.fsencode(os.path.realpath(repository.objects))
    return b"clone %s " % word + digest(place + b"\0" + (repository.repository_id or b""), person=b"hivemesh-clone")


def applicable_options(
    stored: CloneOptions, worker: Member, *, by_agent: bool, is_command: bool, ref: str, cluster: str, isolated: bool
) -> tuple[CloneOptions, tuple[str, ...]]:
    """Choose the stored options that a task gets, and return them with a note about the others."""
    wanted = replace(stored, as_me=stored.as_me and is_command and not isolated)
    if wanted.as_me:
        wanted = replace(wanted, ports=())
    if ref:
        wanted = replace(wanted, keep_dirty=False)
    given = CloneOptions(keep_dirty=wanted.keep_dirty)
    if by_agent:
        why = "an agent started it"
    elif not worker.mine:
        why = f"{worker.label} is another person's"
    elif cluster:
        why = f"{cluster} is a cluster"
    elif ref:
        why = "it gets a commit and not the work tree"
    elif isolated:
        why = "--isolated is given"
    else:
        return wanted, ()
    if left_out := [flag for flag in wanted.flags() if flag not in given.flags()]:
        return given, (f"the task runs without this clone's usual {', '.join(left_out)}, because {why}",)
    return given, ()
