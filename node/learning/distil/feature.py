"""Declaration of the distiller of sessions and of its proposals."""

from __future__ import annotations

from typing import Any

import trio

from node.base.agents.catalog import JOB_AGENTS
from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.server import OperationHandler
from node.base.supervisor import Supervisor, require_own_files
from node.inbox.feature import INBOX
from node.learning.distil.distiller import RUNS_MAX, SessionDistiller
from node.learning.distil.proposals import LessonProposals
from node.learning.feature import HIVE
from node.learning.observe.feature import OBSERVER
from node.sessions.feature import WATCHER
from node.tasks.feature import TASKS

SETTLE_S = 60
"""Time that an agent has to find the cure for a failure, before that is distilled."""
LOOK_S = 3600
"""Time between two looks without a change, for what waits for the next day or week."""


class _Distilling:
    """Runs distiller and proposals as observations, lessons and settings change."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._node, self._curator, self._observed = node, node.get(HIVE), node.get(OBSERVER).observed
        folder, sessions_db = node.home.gate_dir, node.get(WATCHER).database.path
        self._distiller = SessionDistiller(
            self._curator, sessions_db, folder, self._ask, self._may_ask, self._providers
        )
        self._proposals = LessonProposals(
            self._curator, node.get(INBOX).questions, f"{folder}/proposed.json", self._may_ask
        )
        self._settling, self._is_wanted = trio.CancelScope(), False
        node.live.on_reload(self._observed.set)
        node.warnings.append(self._warnings)
        node.wrap("hive.learn", self._learn)
        node.wrap("hive.status", self._status)
        nursery.keep_running("learning", self._run_distilling)
        nursery.keep_running("learning", self._run_proposing)

    def _may_ask(self) -> bool:
        return self._node.live.current.hive_lessons and self._node.live.current.hive_read_sessions

    async def _providers(self) -> set[str]:
        require_own_files()
        from node.learning.distil.agent import providers_here

        context = self._node.get(TASKS).context
        return await trio.to_thread.run_sync(
            lambda: {one for agent in JOB_AGENTS for one in providers_here(context, agent)}
        )

    async def _ask(self, agent: str, project: str, prompt: str, provider: str) -> str:
        require_own_files()
        from node.learning.distil.agent import ask_agent  # Most nodes never need it.

        return await ask_agent(self._node, agent, project, prompt, provider)

    def _warnings(self) -> list[str]:
        troubles = self._distiller.troubles.values() if self._may_ask() else ()
        return [f"hive.read_sessions gives no lessons now: {why}" for _, why in troubles]

    async def _distil(self, age_s_min: int) -> None:
        if self._node.live.current.hive_lessons:
            await self._distiller.distil(age_s_min * 1000)
        await self._proposals.show(is_on=self._node.live.current.hive_lessons)

    async def _run_distilling(self) -> None:
        while True:
            with trio.CancelScope() as self._settling:
                await trio.sleep(0 if self._is_wanted else SETTLE_S)
            is_wanted, self._is_wanted = self._is_wanted, False
            await self._distil(0 if is_wanted else SETTLE_S)
            await self._observed.wait(LOOK_S)

    async def _run_proposing(self) -> None:
        with self._curator.changes() as changes:
            while True:
                await self._proposals.show(is_on=self._node.live.current.hive_lessons)
                await trio.sleep(1)
                await changes.receive()

    async def _learn(self, learn: OperationHandler, call: Call) -> object:
        """Distil at once what ``hive learn`` has read; a model takes too long to wait for."""
        found = await learn(call)
        if self._may_ask():
            self._is_wanted = True
            self._distiller.troubles.clear()
            self._settling.cancel()
            self._observed.set()
        else:
            await self._distil(0)
        return found

    async def _status(self, status: OperationHandler, call: Call) -> object:
        found: Any = await status(call)
        found["sessions_without_model"] = self._distiller.without_model if self._may_ask() else None
        return found | {"model_runs_left": max(0, RUNS_MAX - len(self._distiller.runs())) if self._may_ask() else None}


DISTILLER: Feature[_Distilling] = Feature("learning", _Distilling)
