"""Keeps watch over the protections of a running node: mends its hooks, and has the warnings for ``up``, ``status`` and
``fleet``.
"""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import MeshError
from mesh.link.ticks import next_tick
from node.base.agents.formats import sessions_of
from node.base.agents.parts.plugin import Problem
from node.base.agents.registry import get_agent, names_with, title_of
from node.base.config.lost_settings import lost_warnings, remember_settings
from node.base.config.settings import Settings
from node.base.home.paths import Home
from node.base.messages.everywhere import Gap
from node.base.projects.work_tree import TreeFinder
from node.base.system.process_table import process_table
from node.base.system.processes import start_time
from node.base.wakeup import Wakeup
from node.hooks.plugins.broken_hooks import ask_trust, check_reach, mend, trust_version, unless_heard
from node.hooks.plugins.install import Plugin
from node.hooks.plugins.logins import logins_without_hooks
from node.hooks.plugins.receipts import installed_since_ms, read_receipts
from node.limits.everywhere.gaps import BROKEN_HOOKS, NO_HOOKS, OTHER_AGENT, SWITCHED_OFF, UNCHECKED, UNGUARDED, gaps_of
from node.machines.doctor.protections import (
    plugins_here,
    repository_warnings,
    rule_warnings,
    sentence,
    unhooked_warnings,
)
from node.sessions.status.summary import SessionState
from node.tasks.agent.setup import find_executable
from query.indexing.ignore_warnings import stored_warnings

POLL_S = 10.0
"""Seconds between two looks; a command has the node look at once."""
WAIT_S = 3.0
"""Seconds that the start or a command waits for a look, on a disk that hangs; then it has the warnings of the look
before.
"""

log = logging.getLogger(__name__)


class ProtectionWatch:
    """Looks at hooks, rules, settings and ignore files, in a thread.

    Args:
        settings: Returns the settings in force.
        sessions: Lists the sessions of this machine.
        is_overridden: The rules were given for this run, so those of the file are not meant to hold.

    Attributes:
        gaps: The logins and sessions that no hook reached at the last look.
        is_heard: Tells whether a hook of a session has reported.
        typed_in: Returns the folders in which rules were typed lately.
        on_look: Called after each look.
    """

    def __init__(
        self,
        home: Home,
        settings: Callable[[], Settings],
        sessions: Callable[[], Sequence[SessionState]],
        is_overridden: bool = False,
    ) -> None:
        self._home, self._settings, self._sessions, self._is_overridden = home, settings, sessions, is_overridden
        self.gaps = [Gap(UNCHECKED, "", 1)]
        self.is_heard: Callable[[SessionState], bool] = lambda state: False
        self.on_look: Callable[[], None] = lambda: None
        self.typed_in: Callable[[], Sequence[str]] = tuple
        self._folders: list[tuple[str, str]] = []
        self._heard: set[str] = set()
        self._found: list[str] = []
        self._wanted, self._done = Wakeup(), trio.Event()
        self._running_at_mend: dict[str, set[int | None]] = {}
        self._trust: dict[str, tuple[object, Problem | None]] = {}

    def warnings(self) -> list[str]:
        """Return the warnings of the last look."""
        return self._found

    async def refresh(self) -> list[str]:
        """Wait for a look that begins after this call, and return its warnings."""
        self._wanted.set()
        with trio.move_on_after(WAIT_S):
            await self._done.wait()
        return self._found

    async def run(self) -> None:
        """Look until cancelled."""
        while True:
            with trio.move_on_at(next_tick(POLL_S)):
                await self._wanted.wait()
            done, self._done = self._done, trio.Event()
            running = [state for state in self._sessions() if state.alive]
            self._folders = [(state.body.agent, state.cwd) for state in self._sessions() if state.cwd]
            self._folders += [(agent, folder) for folder in self.typed_in() for agent in names_with("plugin")]
            self._heard = {state.body.session for state in running if self.is_heard(state)}
            is_checked = False
            try:
                self._found = await trio.to_thread.run_sync(
                    self.look, self._settings(), running, abandon_on_cancel=True
                )
                is_checked = True
            finally:
                if not is_checked:
                    self.gaps = [Gap(UNCHECKED, "", 1)]  # The earlier report may no longer be true.
                done.set()
                self.on_look()

    def look(self, settings: Settings, running: Sequence[SessionState]) -> list[str]:
        """Mend what can be mended, and return the warnings about the rest; blocks."""
        home, plugins = self._home, plugins_here(self._home, settings)
        remember_settings(home, hook_is_older=False)
        problems = [(plugin, problem) for plugin in plugins if (problem := self._check(plugin, settings, running))]
        outdated = list(filter(self._is_outdated, running))
        gaps = hook_gaps(home, settings, [plugin for plugin, _ in problems], running, self._heard, outdated)
        switches = project_switches([plugin for plugin in plugins if plugin.is_installed()], self._folders)
        self.gaps = [*gaps, *gaps_of(SWITCHED_OFF, [project.name for project, _, _ in switches])]
        return [
            *(sentence(problem) for _, problem in problems),
            *(f"{path} switches off all rules there; to fix: remove its {key}" for _, path, key in switches),
            *self._outdated_sessions(running),
            *unhooked_warnings(home, settings.rules_in_force, plugins),
            *lost_warnings(home),
            *rule_warnings(home, settings.rules, is_overridden=self._is_overridden),
            *repository_warnings(state.cwd for state in running if state.cwd),
            *stored_warnings(home.index_dir),
        ]

    def _check(self, plugin: Plugin, settings: Settings, running: Sequence[SessionState]) -> Problem | None:
        with suppress(MeshError):  # The hooks stay as they are, and the check below says how that is.
            if mend(plugin, time.time_ns() // 1_000_000):
                log.warning("the hooks in %s reached nothing, and were written again", plugin.folder)
                self._running_at_mend[plugin.agent] = {state.pid for state in running}
            if plugin.part.trust and not plugin.was_used() and plugin.part.why_off(plugin.folder):
                self._trust.pop(plugin.receipt.folder, None)
                return None  # The agent has never run here, and asks for that trust at its first start.
        problem = check_reach(plugin)
        if problem or not plugin.part.trust or not plugin.is_installed():
            self._trust.pop(plugin.receipt.folder, None)  # Codex may have answered while the plugin was being removed.
            return problem
        with suppress(MeshError):
            named = settings.programs[plugin.agent]
            program = find_executable(named, os.environ) or named
            version = trust_version(plugin, program)
            asked, problem = self._trust.get(plugin.receipt.folder, (None, None))
            if version != asked:
                # The answer may take longer than a command waits, and the last report must not pass for current.
                self.gaps = [*(gap for gap in self.gaps if gap.kind != UNCHECKED), Gap(UNCHECKED, "", 1)]
                problem = ask_trust(plugin, os.environ, program)
                self._trust[plugin.receipt.folder] = version, problem
        return problem and unless_heard(plugin, problem)

    def _is_outdated(self, state: SessionState) -> bool:
        pids = self._running_at_mend.get(state.body.agent)
        if pids is None or not state.pid:
            return False
        return state.pid in pids or 0 < start_time(state.pid) < start_time(os.getpid())

    def _outdated_sessions(self, running: Sequence[SessionState]) -> list[str]:
        """Warn of sessions that began before their hooks were mended; an agent reads hooks only at its start."""
        found = []
        for agent in self._running_at_mend:
            if count := sum(state.body.agent == agent and self._is_outdated(state) for state in running):
                found.append(
                    f"the hooks of {title_of(agent)} were fixed, but no rule applies to sessions that ran before "
                    f"({count}); to fix: restart them"
                )
        return found


def _title(plugin: Plugin) -> str:
    title, folder = plugin.title, plugin.folder.name
    return title if folder == os.path.basename(get_agent(plugin.agent).folder) else folder


def _unhooked(home: Home, settings: Settings) -> list[Plugin]:
    """List the logins without hooks; beside one with hooks, only those that were ever used."""
    without = logins_without_hooks(home, settings, os.environ)
    if not read_receipts(home):
        return without
    return [one for one in without if one.was_used()]


def _began_before(pid: int, at_ms: int) -> bool:
    facts = process_table().facts(pid)
    return facts is not None and 0 < facts.started_ms < at_ms


def project_switches(plugins: Sequence[Plugin], folders: Iterable[tuple[str, str]]) -> list[tuple[Path, Path, str]]:
    """List project, file and key of the settings that switch hooks off in some folders or their work trees; blocks.

    Args:
        plugins: The installed plugins.
        folders: Pairs of an agent and a folder in which it works.
    """
    finder, found = TreeFinder(), []
    parts, logins = {one.agent: one.part for one in plugins}, {one.folder for one in plugins}
    used = {(agent, folder) for agent, folder in folders if agent in parts}
    for agent, project in sorted(
        {(agent, one) for agent, cwd in used for one in (cwd, finder.nearest(cwd).top) if one}
    ):
        switch = parts[agent].project_switch(Path(project))
        if switch and switch[0].parent not in logins:
            found.append((Path(project), *switch))
    return list(dict.fromkeys(found))


def hook_gaps(
    home: Home,
    settings: Settings,
    broken: Sequence[Plugin],
    running: Sequence[SessionState],
    heard: Collection[str],
    outdated: Collection[SessionState],
) -> list[Gap]:
    """List the gaps among the agents that use the home's gate; blocks.

    Args:
        home: The node's folders.
        settings: The settings in force.
        broken: The plugins whose hooks may not run.
        running: The live sessions.
        heard: Ids of those of which a hook has reported since the node's start.
        outdated: Those that began before their hooks were fixed.
    """
    installed_ms = installed_since_ms(home)

    def is_unguarded(state: SessionState) -> bool:
        if state.body.guarded_again:
            return False
        if "unguarded" in state.body.health or state in outdated:
            return True
        # An agent reads hooks only at its start, and is marked only after a call has escaped.
        since_ms = installed_ms.get(state.body.agent)
        return bool(since_ms and state.pid and state.body.session not in heard and _began_before(state.pid, since_ms))

    unguarded = [one.body.session[: sessions_of(one.body.agent).id_chars] for one in running if is_unguarded(one)]
    return [
        *gaps_of(NO_HOOKS, [_title(one) for one in _unhooked(home, settings)]),
        *gaps_of(BROKEN_HOOKS, [_title(one) for one in broken]),
        *gaps_of(UNGUARDED, sorted(unguarded)),
        *gaps_of(OTHER_AGENT, sorted({one.body.agent for one in running} - installed_ms.keys())),
    ]
