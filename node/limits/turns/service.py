"""Interrupts the sessions that are paused or over a limit, and lets their goals go on afterwards."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import MeshError
from node.base.agents.formats import AgentFolders, folder_of, sessions_of
from node.base.agents.registry import find_agent
from node.base.storage.state_file import StateFile
from node.base.wakeup import Wakeup
from node.hooks.event import HookEvent
from node.limits.pauses import Pauses
from node.sessions.status.summary import SessionState
from node.sessions.watcher import Watcher

GOALS = "goals.json"
SERVER_S = 10.0
"""Seconds that an agent's server has for one order; then the session's next call tries again."""

Key = tuple[str, str]
_log = logging.getLogger(__name__)


class Turns:
    """Ends turns through the agents' servers. A session is *halted* while it is paused or over a limit.

    A session is interrupted when it becomes halted, and again at each denied call. In between, a person can still talk
    to it.

    Attributes:
        waits_for_yes: Tells that a limit has cut a session's last turn short; its goal then rests until the next turn.
    """

    def __init__(self, gate_dir: str, folders: AgentFolders, watcher: Watcher, pauses: Pauses) -> None:
        self._folders = folders
        self._watcher = watcher
        self._pauses = pauses
        self._paused_goals: StateFile[frozenset[Key]] = StateFile(
            f"{gate_dir}/{GOALS}",
            frozenset(),
            lambda fields: frozenset((agent, session) for agent, session in fields["paused"]),
            lambda keys: {"paused": sorted(map(list, keys))} if keys else None,
        )
        self._limited: frozenset[Key] | None = None
        self._interrupted: set[Key] = set()
        self._changed = Wakeup()
        self.waits_for_yes: Callable[[Key], bool] = lambda key: False

    def wake(self) -> None:
        """Have the sessions looked at."""
        self._changed.set()

    def take_limited(self, keys: Collection[Key]) -> None:
        """Take the sessions that are over a limit now."""
        if frozenset(keys) != self._limited:
            self._limited = frozenset(keys)
            self.wake()

    def observe(self, event: HookEvent) -> None:
        """Take a hook's event; after a call that a pause or limit has denied, the session is interrupted again."""
        if event.decision is not None and event.decision.get("ends_turn") is True:
            self._interrupted.discard((event.agent, event.session))
            self.wake()
        elif (event.agent, event.session) in self._paused_goals.state:
            self.wake()

    def halted(self) -> set[Key]:
        """List the sessions that are paused or over a limit."""
        paused = {(agent, session) for agent, session, _, _ in self._pauses.listed()}
        return paused.union(self._limited or ())

    def has_paused_goal(self, key: Key) -> bool:
        """Tell whether a pause or limit has paused a session's goal."""
        return key in self._paused_goals.state

    def can_interrupt(self, agent: str, session: str) -> bool:
        """Tell whether a session runs in a server that ends its turn on request."""
        return self._server_folder((agent, session)) is not None

    def with_way(self, state: SessionState) -> SessionState:
        """Mark a running session whose turn neither its hook nor a server can end."""
        body = state.body
        agent = find_agent(body.agent)
        if not state.alive or agent is None or agent.pause_ends_turn == "hook":
            return state
        if self.can_interrupt(body.agent, body.session):
            return state
        return replace(state, body=replace(body, turn_goes_on=True))

    async def interrupt(self, agent: str, session: str, *, ends_commands: bool = False) -> bool:
        """Pause a session's goal and end its turn; returns False if it has no server, or that has refused."""
        key = agent, session
        folder = self._server_folder(key)
        if folder is None:
            return False
        part = sessions_of(agent)

        async def pause_goal() -> None:
            if await part.pause_goal(folder, session):
                await self._paused_goals.change(lambda keys: keys | {key})

        # The goal first, or it would start a new turn as soon as this one has ended.
        await _order(key, "pause the goal", pause_goal)
        return await _order(key, "end the turn", lambda: part.interrupt(folder, session, ends_commands=ends_commands))

    async def run(self) -> None:
        """Follow the pauses and limits, until cancelled."""
        # Before that, no session seems to have a server, and its order would be dropped.
        await self._watcher.has_looked.wait()
        while True:
            self._changed.clear()
            halted = self.halted()
            due = halted - self._interrupted
            self._interrupted = halted
            async with trio.open_nursery() as nursery:
                for agent, session in due:
                    nursery.start_soon(self.interrupt, agent, session)
            # After a start of the node, a session only seems free until the limits are counted.
            if self._limited is not None:
                for key in self._paused_goals.state - self.halted():
                    if not self.waits_for_yes(key):
                        await _order(key, "resume the goal", partial(self._resume_goal, key))
            await self._changed.wait()

    async def _resume_goal(self, key: Key) -> None:
        # Forgotten first, so that no later try undoes a pause that the person has set since.
        await self._paused_goals.change(lambda keys: keys - {key})
        folder = self._server_folder(key)
        if folder is not None:
            await sessions_of(key[0]).resume_goal(folder, key[1])

    def _server_folder(self, key: Key) -> Path | None:
        """Return the agent's folder whose server has a session; None if no server can interrupt it."""
        agent, session = key
        if not sessions_of(agent).interrupts:
            return None
        process = self._watcher.process_of(agent, session)
        if process is None or not process.served:
            return None
        return folder_of(agent, process.path or "", self._folders)


async def _order(key: Key, what: str, send: Callable[[], Awaitable[object]]) -> bool:
    """Give a server an order, and log its failure; returns whether it was carried out."""
    why = "its server does not answer"
    with trio.move_on_after(SERVER_S):
        try:
            await send()
        except MeshError as error:
            why = error.message
        else:
            return True
    _log.warning("could not %s of session %s of %s: %s", what, key[1], key[0], why)
    return False
