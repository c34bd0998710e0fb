"""Stores the one answer that a person gives for a clone and its work trees.

The answer is kept for the clone and not for the repository, because a fork has the same root commits and another
author. :mod:`node.tasks.requester.files.file_rule` says what it means for a path.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager, suppress
from copy import deepcopy
from dataclasses import asdict, dataclass, field

from mesh.base.crypto import digest
from mesh.base.errors import MeshError
from mesh.base.names import TaskId, base32
from node.base.config.sandbox_paths import is_below
from node.base.git.repository import Repository
from node.tasks.requester.files.private_files import is_log
from node.tasks.state import clone_tables
from node.tasks.state.context import TaskContext
from node.tasks.state.store import TaskStore
from node.tasks.state.task import REQUESTED, Key

NAMED_MAX = 50_000
"""Paths of a clone of which it is stored that a note has named them."""
BUILD_NO, BUILD_YES, BUILD_DESPITE_DENIAL = "n", "y", "d"


@dataclass(slots=True)
class Machines:
    """The ids of the approved machines. All others are declined if ``is_closed``, and else undecided."""

    agreed: list[str] = field(default_factory=list)
    is_closed: bool = False

    def answer_for(self, node: bytes) -> bool | None:
        """Return the answer for one machine."""
        if base32(node) in self.agreed:
            return True
        return False if self.is_closed else None


@dataclass(slots=True)
class CloneAnswer:
    """All that a person has decided for a clone. None stands for an open question; paths begin at the top.

    Attributes:
        install: Tasks get automatic setup and a kept workspace.
        keep_dirty, as_me, auto: They get the option of that name.
        ports: For ``--reach``.
        folder: The machines on which the person's commands get the ignored files.
        agents_folder: Those of them on which the commands of the person's agents get them too.
        paths: The secrets and local packages that are sent.
        agents_paths: The commands of the person's agents get those too, also later ones.
        asked: The :func:`asked_id` of those that a question was about.
        private: The private files that go wherever the tree or ``--with`` has them; True if to workers too.
        declined: Files that stay here; of a tracked one, the committed version goes.
        kept: Files and folders that stay here even after ``--ask-setup``.
        builds: The answer about each build for delegated agents, by its folder or a pattern.
        builds_with_values: Whether commands get a build with withheld content, by the fingerprint of that content.
        despite_denial: The answer about each file that an agent's plain ``Read`` denial covers, by its path.
    """

    install: bool | None = None
    keep_dirty: bool = False
    as_me: bool | None = None
    auto: bool | None = None
    ports: list[int] | None = None
    folder: Machines = field(default_factory=Machines)
    agents_folder: Machines = field(default_factory=Machines)
    paths: list[str] = field(default_factory=list)
    agents_paths: bool | None = None
    asked: list[str] = field(default_factory=list)
    private: dict[str, bool] = field(default_factory=dict)
    declined: list[str] = field(default_factory=list)
    kept: list[str] = field(default_factory=list)
    builds: dict[str, str] = field(default_factory=dict)
    builds_with_values: dict[str, bool] = field(default_factory=dict)
    despite_denial: dict[str, bool] = field(default_factory=dict)

    @property
    def withheld(self) -> list[str]:
        """The paths that were declined by name."""
        return [*self.declined, *self.kept]

    @property
    def allowed_marks(self) -> set[bytes]:
        """The fingerprints of withheld content that a build may contain and still be sent."""
        return {bytes.fromhex(mark) for mark, is_allowed in self.builds_with_values.items() if is_allowed}

    def withholds(self, path: str) -> bool:
        """Check whether a path, or a folder above it, was declined by name."""
        return any(is_below(path, withheld) for withheld in self.withheld)


def asked_id(path: str) -> str:
    """Hash a path for ``asked``. Rotated logs share one hash, or each day would bring a question."""
    if is_log(path):
        path = re.sub(r"[-.]?\d+", "", path)
    return digest(os.fsencode(path), size=8).hex()


def decode_answer(text: str | bytes) -> CloneAnswer:
    """Convert an answer from its stored JSON."""
    fields = json.loads(text)
    return CloneAnswer(**fields | {name: Machines(**fields[name]) for name in ("folder", "agents_folder")})


def encode_answer(answer: CloneAnswer) -> str:
    """Convert an answer to its stored JSON."""
    return json.dumps(asdict(answer))


def load_answer(store: TaskStore, repository: Repository) -> CloneAnswer:
    """Read a clone's answer."""
    text = store.database.read(clone_tables.get_answer, _clone_id(repository))
    return decode_answer(text) if text else CloneAnswer()


@asynccontextmanager
async def edit_answer(
    context: TaskContext, repository: Repository, *, reset: bool = False
) -> AsyncIterator[CloneAnswer]:
    """Yield a clone's answer for editing, and commit it. With ``reset``, only its kept paths remain."""
    store, clone = context.store, _clone_id(repository)
    async with context.locks.hold(Key(REQUESTED, context.me, TaskId(clone[:16]), 1)):
        answer = load_answer(store, repository)
        before = deepcopy((answer.folder, answer.agents_folder, answer.agents_paths))
        if reset:
            answer = CloneAnswer(kept=answer.kept)
        yield answer
        await store.database.write(clone_tables.put_answer, clone, encode_answer(answer))
    if context.questions is not None and (answer.folder, answer.agents_folder, answer.agents_paths) != before:
        context.questions.withdraw(inbox_key(repository))


def inbox_key(repository: Repository) -> str:
    """Return the key of the inbox's question about the files of a clone's agents."""
    return f"files {_clone_id(repository).hex()}"


async def on_declined(context: TaskContext, repository: Repository, paths: Collection[str] = ()) -> list[str]:
    """Refuse waiting tasks and delete sent copies after the user declined files; returns notes for the user."""
    drop = context.space.drop_declined
    return await drop(repository, paths) if drop else []


async def record_reported_paths(store: TaskStore, repository: Repository, names: Collection[str]) -> list[str]:
    """Record some sent paths as reported to the user, and return those that were not reported before."""
    clone = _clone_id(repository)
    named = store.database.read(clone_tables.named_paths, clone) if names else set()
    digests = {name: digest(os.fsencode(f"sent {name}"), size=8) for name in names}
    new = [name for name in digests if digests[name] not in named]
    if new and len(named) < NAMED_MAX:
        with suppress(MeshError):  # On a full disk they are named again.
            await store.database.write(clone_tables.add_named_paths, clone, [digests[name] for name in new])
    return new


async def is_first_note(store: TaskStore, top: bytes, note: str) -> bool:
    """Return True once for each work tree, for a note that must not follow every run."""
    id_ = digest(top + b"\0" + note.encode(), size=16)
    if store.database.read(clone_tables.has_shown_note, id_):
        return False
    await store.database.write(clone_tables.add_shown_note, id_)
    return True


def _clone_id(repository: Repository) -> bytes:
    """Identify a clone with all its work trees; another repository at the same path has another id."""
    place = os.fsencode(os.path.realpath(repository.objects))
    return digest(place + b"\0" + (repository.repository_id or b""), person=b"hivemesh-clone")
