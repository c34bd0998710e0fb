"""The running feature: watches the folders, answers hooks and commands, and asks about the changes that wait."""

from __future__ import annotations

import math
import secrets
from functools import partial
from pkgutil import resolve_name
from typing import Any

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import Refused, Usage
from mesh.base.printable import truncate
from node.base import replies
from node.base.agents.extras import NOTES_AGENT
from node.base.features import Node
from node.base.messages.memory import NotedRepository
from node.base.operations.call import Call
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.storage.databases import open_database
from node.base.supervisor import Supervisor
from node.base.wakeup import Wakeup
from node.hooks.event import HookEvent, HookReply
from node.hooks.feature import HOOKS
from node.hooks.protocol import SESSION_START, STOP
from node.hooks.server import ReplyRank
from node.inbox.feature import INBOX
from node.inbox.sources.questions import Question, QuestionGroup
from node.learning.memory import folders, store, view
from node.learning.memory.feature import MEMORY_SWITCH
from node.learning.memory.merge import Author, layout_of
from node.learning.memory.notebooks import Notebooks, Waiting
from node.learning.memory.remote import Exchange
from node.learning.memory.task_notes import TaskNotes
from node.sessions.feature import WATCHER
from node.tasks.feature import TASKS

LOOK_S = 5.0
"""Seconds between two looks at the folders; the end of an agent's turn causes one at once."""
LIST_S = 3.0
"""Seconds that the list waits for other machines."""
QUESTIONS_MAX = 4
"""Waiting changes that stand in the inbox at a time; the others follow as these are answered."""


async def open_memory(node: Node, nursery: Supervisor) -> Memory:
    """Open ``memory.db`` until the node stops, and start the feature."""

    def author() -> Author:
        return Author(truncate(node.live.name(), 64), read_clock().wall_ms, secrets.token_bytes(8))

    database = await trio.to_thread.run_sync(open_database, node.home, "memory.db")
    node.get(MEMORY_SWITCH).resources.callback(database.close)
    # Found by its name, because the code for earlier formats stands above this room.
    await database.write(resolve_name("node.migrations.memory_db:add_names_to_keys"))
    books = await trio.to_thread.run_sync(Notebooks, database, node.live.current.agent_folders[NOTES_AGENT], author)
    node.get(MEMORY_SWITCH).resources.push_async_callback(books.stop)
    return Memory(node, books, nursery)


class Memory:
    """The agents' memory on this machine. It rests while the setting is off."""

    def __init__(self, node: Node, books: Notebooks, nursery: Supervisor) -> None:
        self._node, self._books = node, books
        self._questions = node.get(INBOX).questions
        self._asked = QuestionGroup(self._questions)
        self._asking = trio.Lock()
        self._warnings: list[str] = []
        self._look = Wakeup()
        self.exchange = Exchange(node, node.get(MEMORY_SWITCH), books, self._look.set)

        hooks, tasks = node.get(HOOKS), node.get(TASKS).context
        tasks.notes.source = TaskNotes(tasks, self._books, self.exchange)
        hooks.add_responder(SESSION_START, self._start_session, ReplyRank.MEMORY)
        hooks.observe(lambda event: self._look.set() if event.name == STOP else None)
        node.warnings.append(lambda: self._warnings if self.exchange.is_on else ())
        node.live.on_reload(self._look.set)
        node.live.on_reload(self.exchange.due.set)
        for loop in (self._watch_folders, self._watch_members, self.exchange.run):
            nursery.keep_running("memory", loop)

    async def _watch_members(self) -> None:
        with self._node.replica.changes({MEMBER_CHANGED}) as changes:
            async for _ in changes:
                self.exchange.due.set()

    async def _watch_folders(self) -> None:
        books, told, asked = self._books, self._books.digests, None
        visited: set[str] = set()
        for agent_dir in books.agent_dirs:
            for cwd in await trio.to_thread.run_sync(set, folders.folders_with_notes(agent_dir)):
                await books.run(books.visit, cwd)
        while True:
            if self.exchange.is_on:
                # Sessions without hooks, and those that began while the node was down.
                listed = set(self._node.get(WATCHER).repositories())
                for cwd in listed - visited:
                    await books.run(books.visit, cwd)
                visited = listed
                self._warnings = await books.run(self._refresh)
            if told != books.digests:
                told = books.digests
                self.exchange.due.set()
            if asked != (books.revision, self.exchange.is_on):
                asked = books.revision, self.exchange.is_on
                await self._ask()
            await self._look.wait(LOOK_S if self.exchange.is_on else math.inf)

    def _refresh(self) -> list[str]:
        """Look at all folders, and return the warnings for ``status``."""
        self._books.refresh()
        troubled = (one for one in self._books.folders.values() if one.held or one.problem or one.has_conflict)
        names = ", ".join(sorted({one.repository.project for one in troubled if one.repository}))
        return [f"memory files of {names} are held back or in conflict; see hivemesh lesson memory"] if names else []

    async def _start_session(self, event: HookEvent) -> HookReply:
        return HookReply(text=await self._books.run(self._prepare, event) if self.exchange.is_on else "")

    def _prepare(self, event: HookEvent) -> str:
        """Fill the folder of a session that starts, and return the index if its agent would not read that itself."""
        books = self._books
        if (visited := books.visit(event.cwd)) is None:
            return ""
        path, folder = visited
        if folder.repository is None or folder.problem:
            return ""
        is_new, folder.is_new = folder.is_new, False
        if event.reason in ("resume", "fork"):
            lacks_index = is_new  # A moved conversation knows only the folder of another machine.
        else:  # Claude Code reads its folder after this hook.
            lacks_index = event.agent != NOTES_AGENT or folders.is_redirected(books.agent_dirs, folder.tops[0])
        if not lacks_index:
            return ""
        return view.index_prompt(layout_of(books.read(store.notes, folder.repository.key)), path)

    async def _ask(self) -> list[tuple[Waiting, list[str], Question]]:
        """Bring the inbox up to date; returns all waiting changes, with the names of their notes."""
        async with self._asking:
            waiting = await self._books.run(self._list_waiting) if self.exchange.is_on else []
            await self._asked.show([question for _, _, question in waiting[:QUESTIONS_MAX]])
            return waiting

    def _list_waiting(self) -> list[tuple[Waiting, list[str], Question]]:
        found = {}
        for one in self._books.waiting():
            project, text = one.repository.project, view.question_text(one)
            # Several machines may pass on the same change.
            if (one.repository.key, text) not in found:
                question = Question(
                    f"memory {one.repository.key} {one.source}",
                    "proposal",
                    f"memory of {project} from {one.label}",
                    text,
                    partial(self._settle, one),
                    ("accept", "reject"),
                    project,
                    passes_words=True,
                )
                found[one.repository.key, text] = one, list(one.texts), question
        return list(found.values())

    async def _settle(self, waiting: Waiting, option: str, _words: str) -> str:
        if option not in ("accept", "reject"):
            raise Refused("answer with accept or reject", reason="answers")
        await self._books.run(self._books.settle, waiting, option == "accept")
        self._look.set()
        return f"the memory files are {option}ed"

    async def list_notes(self, call: Call) -> object:
        """Describe the notes of all projects or one, after an exchange with the other machines."""
        books, exchange, project = self._books, self.exchange, call.optional_text("project")
        await self._visit(call)
        await exchange.fetch_all(LIST_S)
        waiting = await self._ask()
        known = {one.repository.key: one.repository for one, _, _ in waiting} | await books.run(books.repositories)
        projects: list[dict[str, Any]] = []
        for repository in sorted(known.values(), key=lambda one: (one.project, one.key)):
            if project is None or _is_named(repository, project):
                projects.append(await books.run(view.describe, books, repository))
                projects[-1]["waiting"] = [
                    {"from": one.label, "names": names, "item": self._questions.id_of(question.key)}
                    for one, names, question in waiting
                    if one.repository.key == repository.key
                ]
        return {
            "memory": "mine",
            "projects": [
                one for one in projects if any(one[part] for part in ("notes", "held", "waiting", "problems"))
            ],
            "machines": [
                {"name": one.name, "state": exchange.states.get(one.node), "speak": exchange.may_speak(one)}
                for one in exchange.machines()
            ],
        }

    async def restore(self, call: Call) -> replies.RestoredNote:
        """Undo the last deletion or change of a note, in a named project or that of the caller's folder."""
        books, repository = self._books, await self._visit(call)
        if project := call.optional_text("project"):
            named = [one for one in (await books.run(books.repositories)).values() if _is_named(one, project)]
            if len(named) > 1:
                keys = " or ".join(one.key for one in named)
                raise Usage(f"several projects are called {project}", hint=f"use --project {keys}")
            repository = next(iter(named), None)
        if repository is None:
            cause = (
                f"no project {project} has a memory" if project else "this folder is in no project; add --project NAME"
            )
            raise Usage(cause, hint="hivemesh lesson memory")
        name = await books.run(books.restore, repository, call.text("name"))
        self._look.set()
        return {"project": repository.project, "restored": name}

    async def _visit(self, call: Call) -> NotedRepository | None:
        cwd = call.optional_text("cwd", bytes_max=4096)
        visited = await self._books.run(self._books.visit, cwd) if cwd else None
        self._warnings = await self._books.run(self._refresh)
        return visited[1].repository if visited else None


def _is_named(repository: NotedRepository, name: str) -> bool:
    return name.casefold() in (repository.project.casefold(), repository.key)
