"""The git state of checkouts in ``fleet``, kept current by hooks and shared with the owner's other machines;
``terminal worktrees``.
"""

from __future__ import annotations

import logging
import os
from functools import partial
from pathlib import Path

import trio

from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import MeshError
from mesh.base.names import base32
from mesh.base.throttle import throttle
from mesh.records.kinds import CHECKOUT, Role
from node.base import replies
from node.base.agents.calls import edited_paths
from node.base.features import Node
from node.base.messages.git import git_json
from node.base.operations.call import Call
from node.base.peers.on_demand import is_reachable, whom_to_ask
from node.base.projects.work_tree import WorkTree, is_within
from node.base.supervisor import Supervisor
from node.base.wakeup import Wakeup
from node.hooks.event import HookEvent
from node.sessions.feature import WATCHER
from node.terminals.checkouts.feature import WORKTREES, checkouts_folder
from node.terminals.checkouts.monitor import GitMonitor
from node.terminals.checkouts.private_repository import CheckoutGit
from node.terminals.checkouts.remote import WATCH_RENEW_S, GitRecords, RemoteLooks, pack, row_tag
from node.terminals.checkouts.status import READ_BYTES_MAX, READ_S, read_state
from node.terminals.checkouts.task_tree import find_checkout
from node.terminals.service import Terminals

LOOK_S = 0.25
"""Longest wait of ``fleet`` for new readings; after that it shows the last ones."""
ANSWER_LOOK_S = 2.0
"""Longest wait for new readings before another machine's look is answered."""
WATCH_S = 1.5 * WATCH_RENEW_S
"""Seconds for which checkouts are read at intervals after the last sign of a watch."""
PUBLISH_GAP_S = 0.2
"""Shortest pause between two rounds of publishing that no look asked for."""
RETRY_S = 30.0
"""Seconds until states that could not be published are published again."""
_WRITING_EVENTS = frozenset({"PostToolUse", "PostToolUseFailure", "Stop", "Interrupt", "SessionEnd"})
_READING_TOOLS = frozenset({"Read", "Grep", "Glob", "WebFetch", "WebSearch", "TodoWrite", "update_plan", "view_image"})

_log = logging.getLogger(__name__)


class FleetGit:
    """The field ``git`` of the rows of ``fleet``."""

    def __init__(self, node: Node, terminals: Terminals, nursery: Supervisor) -> None:
        self._node = node
        self._terminals = terminals
        git = CheckoutGit(checkouts_folder(node), os.environ, READ_S, allocation_bytes_max=READ_BYTES_MAX)
        git.remove_leftovers()
        self.monitor = GitMonitor(
            partial(find_checkout, str(node.home.tasks_dir)),
            lambda tree: read_state(git, tree, read_clock().wall_ms),
            lambda: node.live.current.git_poll_s,
            self._changed,
        )
        self._records = GitRecords(node.replica, node.sealer)
        self._looks = RemoteLooks(node.channels, self._records, nursery)
        self._folders: dict[str, str] = {}
        self._running: set[str] = set()
        self._listed_nodes: set[str] = set()
        self._unpublished = Wakeup()
        self._unpublished.set()

    @property
    def _is_on(self) -> bool:
        return self._node.live.current.git_enabled and os.environ.get("HIVEMESH_GIT") != "off"

    def _changed(self) -> None:
        self._unpublished.set()
        self._node.replica.wake({CHECKOUT})

    def _follow(self) -> None:
        """Give the monitor the folders of the sessions and terminals here, of those that run first."""
        terminals = self._terminals.local()
        confined = {one.session for one in terminals if one.sandboxed}
        found = [
            (not one.alive, one.id, str(self._terminals.folder(one.id) / "tree") if one.sandboxed else one.cwd)
            for one in terminals
        ]
        found += [
            (state.body.status == "ended", state.body.session, state.cwd)
            for state in self._node.get(WATCHER).listed()
            if state.body.session not in confined
        ]
        folders = {row_id: folder for _, row_id, folder in sorted(found) if folder and self._is_on}
        self._running = {folder for has_ended, _, folder in found if not has_ended}
        if list(folders.items()) != list(self._folders.items()):
            self._folders = folders
            self.monitor.follow(folders.values())
            self._changed()

    def observe(self, event: HookEvent) -> None:
        """Read a checkout after a tool that may have written in it, and at the end of a turn."""
        if event.name in _WRITING_EVENTS and event.tool not in _READING_TOOLS:
            edited = edited_paths(event.tool, dict(event.tool_input)) if event.tool else ()
            for path in filter(
                None, (self._folders.get(event.session), event.cwd, *(str(Path(event.cwd, one)) for one in edited))
            ):
                self.monitor.written(path)

    def extend(self, rows: list[replies.Session]) -> list[replies.Session]:
        """Add the field to each row; that of another person's session is null."""
        me = base32(self._node.replica.me.node)
        self._listed_nodes = {row["node"] for row in rows if "shared_by" not in row}
        remote = (
            {base32(node): states for node, states in self._records.remote().items()}
            if self._is_on and self._listed_nodes - {me}
            else {}
        )

        def state_of(row: replies.Session) -> replies.GitState | None:
            ids = [] if "shared_by" in row else [str(row[key]) for key in ("session", "terminal") if row.get(key)]
            if row["node"] == me:
                states = (self.monitor.state_of(self._folders.get(one, "")) for one in ids)
            else:
                states = (remote.get(row["node"], {}).get(row_tag(one)) for one in ids)
            return git_json(next(filter(None, states), None))

        return [row | {"git": state_of(row)} for row in rows]

    async def look(self, watch: bool) -> None:
        """Have all machines with rows read their checkouts; a single look waits a moment for those in use."""
        if not self._is_on:
            return
        replica = self._node.replica
        known = self._records.remote()
        machines, _ = whom_to_ask(
            one
            for one in replica.members()
            if one.mine and is_reachable(one) and (one.node in known or base32(one.node) in self._listed_nodes)
        )
        answers = self._looks.ask([one.node for one in machines], watch=watch)
        with trio.move_on_after(LOOK_S):
            await self._look_here(watch)
            for answered in () if watch else answers:
                await answered.wait()

    async def _look_here(self, watch: bool) -> None:
        self._follow()
        if watch:
            self.monitor.watch(WATCH_S)
        elif self._folders:
            await self.monitor.look(self._running)

    async def answer(self, watch: bool) -> bytes:
        """Act on the look of another machine, and return the id of the newest record here."""
        with trio.move_on_after(ANSWER_LOOK_S):
            await self._look_here(watch)
        return await self._publish()

    async def _publish(self) -> bytes:
        def bodies() -> list[bytes]:
            states = {row_id: self.monitor.state_of(folder) for row_id, folder in self._folders.items()}
            # As with sessions, a viewer publishes nothing.
            return (
                pack({row_id: state for row_id, state in states.items() if state})
                if self._node.replica.may(Role.MEMBER)
                else []
            )

        return await self._records.publish(bodies)

    async def run_publisher(self) -> None:
        """Publish after each change, until cancelled."""
        while True:
            await self._unpublished.wait()
            try:
                await self._publish()
            except MeshError as fault:
                _log.error("the state of checkouts was not published: %s", fault.message)
                self._unpublished.set()
                await trio.sleep(RETRY_S)
            await throttle(PUBLISH_GAP_S)

    async def run_sessions(self) -> None:
        """Follow the folders of sessions, until cancelled."""
        with self._node.get(WATCHER).changes() as changes:
            async for _ in changes:
                self._follow()
                await throttle(PUBLISH_GAP_S)

    async def run_terminals(self) -> None:
        """Follow the folders of terminals, and the settings, until cancelled."""
        while True:
            changed = self._terminals.changed()
            self._follow()
            await changed.wait()

    async def list_worktrees(self, call: Call) -> object:
        """List this machine's work trees; an agent gets those of its own project."""
        trees, only_merged, rows = self._node.get(WORKTREES), call.flag("merged"), []
        for path in trees.paths():
            if not call.may_read(WorkTree(str(path)).project()):
                continue
            found = await trees.summary(path)
            inside = [one for one in self._terminals.local() if is_within(one.worktree or one.cwd, str(path))]
            terminal = max(inside, key=lambda one: (bool(one.worktree), one.alive), default=None)
            used_ms = max([found.used_ms or 0, *(one.since_ms for one in inside)])
            if found.merged or not only_merged:
                rows.append(
                    {
                        "path": str(path),
                        "branch": found.branch,
                        "project": found.project,
                        "terminal": terminal.id if terminal else None,
                        "terminal_name": terminal.name if terminal else None,
                        "in_use": any(one.alive for one in inside) or bool(trees.session_in(path)),
                        "changed": found.changed,
                        "merged": found.merged,
                        "last_used": rfc3339(used_ms or None),
                    }
                )
        return rows
