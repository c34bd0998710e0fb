"""Notes for agents with a home of their own: those of delegated tasks and jobs, and of terminals in a sandbox.

They get a copy. What they change in it waits for a yes, since nobody watched what they read. What
cannot wait is saved for ``undo``.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from hive.redaction.redact import redact
from mesh.base.errors import MeshError, Refused
from node.base.agents.extras import NOTES, NOTES_AGENT
from node.base.agents.registry import get_agent
from node.base.messages.memory import ENCODED_BYTES_MAX, NotedRepository
from node.base.projects.identity import identity_of_roots
from node.base.supervisor import contained
from node.learning.memory import folders, merge, store
from node.learning.memory.notebooks import OF_TASK, Notebooks
from node.learning.memory.remote import Exchange
from node.learning.memory.view import index_prompt
from node.learning.sync import files
from node.tasks.state.agent_notes import GIVEN_NOTES
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.state.terminal_spec import agent_of
from node.tasks.worker.project_environment import project_folder
from node.tasks.worker.setup_script import INSIDE_HOME, INSIDE_TREE
from node.terminals.checkouts.copied_from import record_source
from node.undo.loss import Loss
from node.undo.save import set_aside

ASK_S = 5.0
"""Seconds that a task waits for its requester's newest notes; then it starts with those that are here."""
_PROJECTS = f"{get_agent(NOTES_AGENT).folder}/{NOTES.projects}"


@dataclass(frozen=True, slots=True)
class TaskNotes:
    """Gives notes to the agents of tasks and collects their changes. An error here never fails a task."""

    context: TaskContext
    books: Notebooks
    exchange: Exchange

    async def give(self, task: Task) -> str:
        """Copy the notes into the home of a task that is about to start; returns the text for its prompt."""
        spec = task.spec
        if self.exchange.is_on and agent_of(spec) and spec.tree and not spec.cluster:
            with contained("the notes of a task"):
                if repository := await self._repository_of(task):
                    return await self.books.run(self._copy, task, repository)
        return ""

    async def _repository_of(self, task: Task) -> NotedRepository | None:
        """Ask the requester, since a task names only root commits, which a stranger's fork has too."""
        if task.key.requester == self.context.me:
            return await self.exchange.repository_of(task.key.task)
        requester = next((one for one in self.exchange.machines() if one.node == task.key.requester), None)
        if requester is None:
            return None
        with trio.move_on_after(ASK_S), suppress(MeshError):
            found = (await self.exchange.fetch(requester, task.key.task)).of_task
            return found if found and merge.MARK.fullmatch(found.key) else None
        if self.exchange.states.get(requester.node) == "off":
            return None
        roots, known = identity_of_roots(task.spec.repository), await self.books.run(self.books.repositories)
        related = [one for one in known.values() if roots and (one.roots, one.project) == (roots, task.spec.project)]
        return related[0] if len(related) == 1 else None

    def _copy(self, task: Task, repository: NotedRepository) -> str:
        folder = self.context.folder_of(task.key).resolve()
        tree = f"{INSIDE_TREE}/{project_folder(task)}" if self.context.has_mounts else str(folder / "tree")
        inner = Path(_PROJECTS, folders.folder_name(tree), "memory")
        if task.terminal is not None and not task.terminal.sandboxed:
            # Its agent has the user's home, so its tree is a clone like any other.
            record_source(folder / "repo", f"{repository.key} {repository.roots}")
            return ""
        given = files.read(folder / GIVEN_NOTES, ENCODED_BYTES_MAX)
        if given is not None:  # A terminal that starts again keeps its copy.
            _, notes = merge.unpack_untrusted(given)
            layout = merge.layout_of(notes)
        else:
            notes = merge.Notes(self.books.read(store.notes, repository.key).entries)
            layout = merge.layout_of(notes)
            for name in (folders.MARKER, *layout):
                files.write(folder / "home" / inner / name, (merge.text_of(layout, name) or "").encode())
            files.write(folder / GIVEN_NOTES, merge.pack(repository, notes))
        if agent_of(task.spec) == NOTES_AGENT or (task.spec.agent and task.spec.agent.continues):
            return ""
        return index_prompt(layout, (Path(INSIDE_HOME) if self.context.has_mounts else folder / "home") / inner)

    async def collect(self, task: Task) -> None:
        """Store what an agent has changed in its copy, before its home is deleted. It may be called again."""
        if self.exchange.is_on and agent_of(task.spec):
            with contained("the notes of a task"):
                await self.books.run(self._collect, task)
                self.exchange.on_fetched()

    def _collect(self, task: Task) -> None:
        folder = self.context.folder_of(task.key).resolve()
        # Searched, since the path of a workspace's tree may have changed since the start.
        marker = next(folder.glob(f"home/{_PROJECTS}/*/memory/{folders.MARKER}"), None)
        if marker is None or (data := files.read(folder / GIVEN_NOTES, ENCODED_BYTES_MAX)) is None:
            return
        repository, given = merge.unpack_untrusted(data)
        shown = merge.layout_of(given)
        reading = folders.read_folder(marker.parent, shown)
        # With this salt a second call makes the same entries, so that nobody is asked twice.
        author = replace(self.books.author(), salt=task.key.task)
        notes, _, left_out = merge.record_edits(given, shown, reading.texts, author)
        held = reading.held | dict.fromkeys(left_out, folders.NO_ROOM)
        causes = [f"its note {redact(name)!r} {reason}" for name, reason in held.items()]
        label = f"{'terminal' if task.terminal else 'task'} {task.text_id[:8]}"
        if notes != given:
            try:
                self.books.offer(repository, notes, f"{OF_TASK}{task.text_id} {task.key.attempt}", label)
            except Refused as refused:
                causes.insert(0, refused.message)
        if causes:
            loss = Loss([str(marker.parent)], ignored=())
            copy = set_aside(str(self.context.undo_dir), loss, what=f"the end of {label}", by="hivemesh")
            saved = f"; its memory is saved: hivemesh undo {copy.id}" if copy else ""
            self.context.tell_set_aside(f"{label}: not shared, because {'; '.join(causes[:3])}{saved}")
        if task.terminal is None:
            files.write(folder / GIVEN_NOTES, None)
