"""Connects the hive to the node's sessions, hooks, inbox and tasks."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial

from hive.knowledge.curator import Curator
from mesh.base.clock import read_clock
from mesh.base.ports import Channels, Sealer
from mesh.replica.group_keys import GroupKeys
from mesh.replica.replica import Replica
from node.api.callers import Callers
from node.api.gate.learned import start_gate
from node.api.gate.model import ModelHandlers
from node.api.gate.review import start_review
from node.api.hive.claude import ClaudeHandlers
from node.api.hive.curriculum import show_curriculum
from node.api.hive.files import LessonFileHandlers
from node.api.hive.lessons import HiveHandlers
from node.api.hive.share import LessonShareHandlers
from node.api.hive.view import ViewHandlers
from node.api.inbox import InboxHandlers
from node.api.share import ShareHandlers
from node.config.live import LiveSettings
from node.control.server import VerbHandler
from node.daemon.replaced_files import erase_in_replaced
from node.home.paths import Home
from node.hooks.server import Hooks
from node.journal.journal import Journal
from node.learning.observe.observer import Observer
from node.learning.observe.task_ends import TaskEnds
from node.learning.prompts.session_lessons import SessionLessons
from node.learning.prompts.task_lessons import TaskLessons
from node.learning.prompts.teacher import Teacher
from node.notices.notices import Notices
from node.sessions.watcher import Watcher
from node.supervisor import open_supervisor
from node.tasks.api import Tasks


@dataclass(frozen=True, slots=True)
class NodeParts:
    """The parts of the node that the hive and terminals are connected to; only the modules that compose them get it."""

    home: Home
    live: LiveSettings
    replica: Replica
    channels: Channels
    sealer: Sealer
    shares: ShareHandlers
    journal: Journal
    watcher: Watcher
    hooks: Hooks
    inbox: InboxHandlers
    runs: Tasks
    callers: Callers
    notices: Notices
    curator: Curator
    keyring: GroupKeys


@dataclass(frozen=True, slots=True)
class Learning:
    """The handlers of ``hive``, ``gate`` and ``stats``, and the sources of their warnings in ``status``."""

    verbs: dict[str, VerbHandler] = field(default_factory=dict)
    warnings: list[Callable[[], tuple[str, ...]]] = field(default_factory=list)


def make_teacher(node: NodeParts) -> Teacher:
    """Make a source of lessons for prompts that obeys the settings."""
    live = node.live
    return Teacher(node.curator, node.replica, lambda: live.current.hive_max_prompt_units if live.current.hive_lessons else 0, live.session_answerers)


def _connect_prompts(curator: Curator, node: NodeParts, learning: Learning) -> TaskLessons:
    teacher = make_teacher(node)
    SessionLessons(teacher).connect(node.hooks)
    tasks = TaskLessons(teacher, curator, node.runs, node.journal)
    node.runs.add_lessons(tasks.text_for, tasks.text_to_send)
    learning.verbs["hive.curriculum"] = partial(show_curriculum, teacher)
    return tasks


def _connect_claude(curator: Curator, node: NodeParts, learning: Learning) -> ClaudeHandlers:
    box = node.inbox.sessions.proposals
    claude = ClaudeHandlers(node.home, lambda: node.live.current.sessions_claude_dir[0], curator, node.replica, node.channels, box)
    curator.on_forget.append(claude.remove_ended)
    learning.verbs.update(claude.by_name(learning.verbs["hive.forget"]))
    learning.warnings.append(claude.warnings)
    return claude


@asynccontextmanager
async def open_learning(curator: Curator, node: NodeParts) -> AsyncIterator[Learning]:
    """Learn from sessions and use the lessons during the block."""
    learning = Learning()
    async with open_supervisor("learning") as nursery:
        observer = Observer(curator, node.watcher, read_clock)
        nursery.keep_running("learning", observer.run)
        nursery.keep_running("learning", TaskEnds(observer, curator, node.runs, node.journal).run, read_clock().wall_ms)
        node.hooks.observe(observer.observe)
        node.inbox.sessions.on_answer(observer.answered)
        node.inbox.sessions.on_automatic(observer.answered_automatically)
        files = LessonFileHandlers(curator, node.replica.now_ms)
        nursery.keep_running("learning", files.load)
        curator.on_forget.append(files.remove)
        node.live.on_reload(curator.wake)
        learning.verbs.update(files.by_name() | LessonShareHandlers(curator, node.shares).by_name())
        lessons = HiveHandlers(curator, observer, node.replica)
        learning.verbs.update(lessons.by_name())
        learning.verbs.update(ViewHandlers(curator, node.replica).by_name())
        gate = start_gate(
            nursery, node.home, node.live, node.journal, curator,
            hooks=node.hooks, sessions=node.inbox.sessions, runs=node.runs, observer=observer,
        )  # fmt: skip
        learning.verbs.update(gate.by_name() | start_review(nursery, gate, node.watcher).by_name())
        model = ModelHandlers(gate.gate, node.home.gate_dir, node.live)
        learning.verbs["gate.drill"] = model.drill
        await gate.gate.start(is_restored=node.shares.table.is_restored)
        learning.warnings.extend((gate.gate.lines.warnings, model.warnings))
        nursery.keep_running("learning", _connect_prompts(curator, node, learning).run)
        nursery.keep_running("learning", _connect_claude(curator, node, learning).run)
        curator.on_forget.append(partial(erase_in_replaced, node.home))
        curator.start_erasing()
        yield learning
