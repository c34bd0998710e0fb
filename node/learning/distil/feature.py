"""Declaration of the distillers of sessions and of their proposals."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

import trio

from hive.advice.curriculum import Work
from mesh.base.clock import rfc3339
from mesh.base.errors import Refused
from mesh.base.readonly_db import read_once
from mesh.base.throttle import throttle
from node.base import replies
from node.base.agents.catalog import JOB_AGENTS
from node.base.config.settings import add_to_setting, remove_from_setting, set_setting
from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.operations.server import HandlerOf
from node.base.supervisor import Supervisor, require_own_files
from node.inbox.feature import INBOX
from node.learning.distil.consent import MessageConsent, Readable
from node.learning.distil.distiller import RUNS_MAX, SessionDistiller
from node.learning.distil.effects import LessonEffects
from node.learning.distil.history import History, PastSessions, project_at
from node.learning.distil.logins import ReadingLogin
from node.learning.distil.proposals import WEEK_MS, LessonProposals
from node.learning.distil.recurring import RecurringLessons
from node.learning.distil.still_repeated import StillRepeated
from node.learning.distil.typed_words import InboxAnswers, inbox_answers
from node.learning.feature import HIVE
from node.learning.lessons.wording import left_out_note
from node.learning.observe.feature import OBSERVER
from node.learning.prompts.feature import TEACHER
from node.sessions.feature import WATCHER
from node.tasks.feature import TASKS

SETTLE_S = 60
"""Time that an agent has to find the cure for a failure, before that is distilled."""
LOOK_S = 3600
"""Time between two looks without a change, for what waits for the next day or week."""


@dataclass(frozen=True, slots=True)
class _Switches:
    """The settings of the consent."""

    node: Node

    def projects(self) -> Sequence[str]:
        return self.node.live.current.hive_read_messages if self.node.live.current.hive_lessons else ()

    def reads_excerpts(self) -> bool:
        return self.node.live.current.hive_read_sessions

    async def agree(self, project: str, *, to_excerpts: bool) -> None:
        live, home = self.node.live, self.node.home
        if project not in live.current.hive_read_messages:
            await live.edit(partial(add_to_setting, home, "hive.read_messages", project))
        if to_excerpts:
            await live.edit(partial(set_setting, home, "hive.read_sessions", "on"))
            await live.edit(partial(set_setting, home, "hive.distil", "on"))

    async def end(self, project: str) -> None:
        if project in self.node.live.current.hive_read_messages:
            await self.node.live.edit(partial(remove_from_setting, self.node.home, "hive.read_messages", project))


class _Distilling:
    """Runs distillers and proposals as observations, lessons and settings change.

    Attributes:
        consent: The ledger tells it about the sessions of other machines.
    """

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._node, self._curator, self._observed = node, node.get(HIVE), node.get(OBSERVER).observed
        folder, sessions_db = node.home.gate_dir, node.get(WATCHER).database.path
        self._questions = node.get(INBOX).questions
        self._proposals = LessonProposals(self._curator, self._questions, f"{folder}/proposed.json", self._left_out)
        self._distiller = SessionDistiller(
            self._curator, sessions_db, folder, self._ask, self._may_ask, self._providers, self._proposals.retire
        )
        past = PastSessions(sessions_db, folder, self._inbox_answers)
        self.consent = MessageConsent(
            past, folder, self._questions, _Switches(node), self._logins, node.replica.now_ms, self._look_now
        )
        effects = LessonEffects(self._curator, f"{folder}/repeats.json")
        self._proposals.on_reworded = effects.pass_on
        self._proposals.read_projects = _Switches(node).projects
        node.get(TEACHER).repeats_of, node.get(TEACHER).works = effects.repeats_of, effects.works
        self._repeated = StillRepeated(self._curator, self._questions, effects, self._proposals)
        git = node.get(TASKS).context.own_git
        self._recurring = RecurringLessons(self._curator, past, folder, self._distiller, self._proposals, effects, git)
        self._history = History({}, [])
        self._readable: list[Readable] = []
        self._reading = trio.Lock()
        self._settling, self._is_wanted = trio.CancelScope(), False
        node.live.on_reload(self._observed.set)
        node.warnings.append(self._warnings)
        node.wrap(replies.HIVE_LEARN, self._learn)
        node.wrap(replies.LESSON_STATUS, self._status)
        nursery.keep_running("learning", self._run_distilling)
        nursery.keep_running("learning", self._run_proposing)

    def _inbox_answers(self) -> InboxAnswers:
        return read_once(self._node.home.journal_db, partial(inbox_answers, self._node.replica.now_ms()))

    async def _show_items(self) -> None:
        await self._proposals.show(is_on=self._node.live.current.hive_lessons)
        await self._repeated.show(is_on=self._node.live.current.hive_lessons)

    def _may_ask(self) -> bool:
        return self._node.live.current.hive_lessons and self._node.live.current.hive_read_sessions

    async def _providers(self) -> set[str]:
        require_own_files()
        from node.learning.distil.agent import providers_here

        context = self._node.get(TASKS).context
        return await trio.to_thread.run_sync(
            lambda: {one for agent in JOB_AGENTS for one in providers_here(context, agent)}
        )

    async def _logins(self) -> list[ReadingLogin]:
        require_own_files()
        from node.learning.distil.agent import logins_here

        return await trio.to_thread.run_sync(logins_here, self._node.get(TASKS).context)

    async def _ask(self, agent: str, project: str, prompt: str, provider: str) -> str:
        require_own_files()
        from node.learning.distil.agent import ask_agent  # Most nodes never need it.

        return await ask_agent(self._node, agent, project, prompt, provider)

    async def _left_out(self, project: str, repository: str) -> str:
        found = await self._node.get(TEACHER).curriculum(lambda: Work(project, repository=repository))
        return left_out_note(found.left_out)

    def _warnings(self) -> list[str]:
        troubles = self._distiller.troubles.values() if self._may_ask() else ()
        warnings = [f"hive.read_sessions gives no lessons now: {why}" for _, why in troubles]
        for row in self._message_rows():
            if row["trouble"]:
                warnings.append(f"your messages to {row['agent']} in {row['project']} were not read: {row['trouble']}")
        return warnings

    def _message_rows(self) -> list[replies.MessagesRead]:
        rows: list[replies.MessagesRead] = []
        for readable in self._readable:
            progress = self._recurring.progress(readable)
            if self.consent.is_given(readable.project):
                rows.append(
                    {
                        "project": readable.project.name,
                        "agent": readable.login.agent,
                        "last_run": rfc3339(progress.run_ms or None),
                        "next_run": rfc3339(progress.run_ms + WEEK_MS if progress.run_ms else None),
                        "messages": progress.messages,
                        "sessions_left_out": progress.left_out,
                        "trouble": progress.trouble or None,
                    }
                )
        return rows

    def _not_read(self) -> tuple[dict[str, int], dict[str, int]]:
        """Count the sessions, and the messages of the other sessions, that no model has read, by reason."""
        sessions, messages = Counter(project_unknown=len(self._history.homeless)), Counter[str]()
        for project in self._history.projects.values():
            if not self.consent.is_given(project):
                sessions["no_consent"] += len(project.sessions)
                continue
            readables = [readable for readable in self._readable if readable.project.key == project.key]
            sessions["provider_unknown"] += len(project.sessions) - sum(len(one.sessions) for one in readables)
            for readable in readables:
                progress = self._recurring.progress(readable)
                sessions["no_room"] += progress.left_out
                sessions["wait_for_next_run"] += sum(one.mark not in progress.read for one in readable.sessions)
                messages.update(progress.unread)
        return dict(+sessions), dict(messages)

    async def _distil(self, age_s_min: int) -> None:
        if self._node.live.current.hive_lessons:
            await self._distiller.distil(age_s_min * 1000)
        await self._show_items()

    async def _offer(self) -> None:
        """Ask for the consents that would pay now."""
        history = await self.consent.history()
        await self.consent.show(history, is_on=self._node.live.current.hive_lessons)
        await self._take(history)

    async def _take(self, history: History) -> None:
        readable = [one for project in history.projects.values() for one in await self.consent.readable(project)]
        self._history, self._readable = history, readable

    async def _read_messages(self) -> None:
        await self._offer()
        for readable in self._readable:
            await self._read(readable, is_asked_for=False)

    async def _read(self, readable: Readable, *, is_asked_for: bool) -> None:
        async with self._reading:
            if self.consent.is_given(readable.project):  # It may have ended during the run before.
                await self._recurring.distil(readable, is_asked_for=is_asked_for)
            await self._show_items()

    def _look_now(self) -> None:
        self._is_wanted = True
        self._settling.cancel()
        self._observed.set()

    async def _run_distilling(self) -> None:
        while True:
            with trio.CancelScope() as self._settling:
                await trio.sleep(0 if self._is_wanted else SETTLE_S)
            is_wanted, self._is_wanted = self._is_wanted, False
            # An offer in the middle of the first scan would cover only a part of the history.
            is_scanning = self._node.get(WATCHER).progress is not None
            if not is_scanning:
                await self._read_messages()
            await self._distil(0 if is_wanted else SETTLE_S)
            await self._observed.wait(0 if is_scanning else LOOK_S)

    async def _run_proposing(self) -> None:
        with self._curator.changes() as changes:
            while True:
                if not self._reading.locked():  # Else an item would appear with a part of a model's proposals.
                    await self._show_items()
                await throttle(1)
                await changes.receive()

    async def _learn(self, learn: HandlerOf[replies.Fields], call: Call) -> replies.Fields:
        """Distil at once what ``lesson add`` has read; a model takes too long to wait for."""
        found = await learn(call)
        await self._offer()
        if self._may_ask():
            self._distiller.troubles.clear()
        else:
            await self._distil(0)
        if self._may_ask() or _Switches(self._node).projects():
            self._look_now()
        return found

    async def _status(self, status: HandlerOf[replies.Fields], call: Call) -> replies.Fields:
        found = await status(call)
        rows = [] if call.agent is not None else self._message_rows()
        found["sessions_without_model"] = self._distiller.without_model if self._may_ask() else None
        if call.agent is None:
            found["sessions_not_read"], found["messages_not_read"] = self._not_read()
        runs_left = max(0, RUNS_MAX - len(self._distiller.runs()))
        return found | {"model_runs_left": runs_left if self._may_ask() or rows else None, "messages_read": rows}

    async def messages(self, call: Call) -> replies.ProjectMessages:
        """Open the offer for the project of ``cwd``, or else of the latest session. With ``read``, let the model read
        what the consent covers instead, if that is due.
        """
        if not self._node.live.current.hive_lessons:
            raise Refused("lessons are off here", reason="lessons_off", hint="hivemesh config set hive.lessons on")
        await self._node.get(OBSERVER).learn()
        history = await self.consent.history()
        project = await trio.to_thread.run_sync(project_at, history, call.text("cwd", bytes_max=4096))
        if project is None:
            return {"project": None, "offer": None, "proposals": None, "read": []}
        offer = None
        if call.flag("read"):
            await self._take(history)
            for readable in self._readable:
                if readable.project.key == project.key:
                    await self._read(readable, is_asked_for=True)
        else:
            offer = await self.consent.offer_now(project)
        key = self._proposals.key_of_item(project.name)
        return {
            "project": project.name,
            "offer": offer,
            "proposals": None if key is None else self._questions.id_of(key),
            "read": [row for row in self._message_rows() if row["project"] == project.name],
        }


DISTILLER: Feature[_Distilling] = Feature(
    "learning",
    _Distilling,
    operations=(Operation(replies.LESSON_DISTILL_MESSAGES, "messages", agents="refused", command="lesson distill"),),
    wraps=(replies.HIVE_LEARN, replies.LESSON_STATUS),
)
