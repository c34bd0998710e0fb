"""Cache of passed checks, by tree, command, platform and profile."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import msgspec

from mesh.base.crypto import digest
from mesh.base.db import Database
from mesh.base.errors import Refused
from mesh.base.recent import put_newest
from node.base.git.command import Git, GitFailed
from node.jobs.history import store
from node.jobs.history.store import Origin
from node.jobs.plan.profile import Profile
from node.jobs.state.actions import RunCommand
from node.jobs.state.events import Ended

TREES_MAX = 256
"""Commits whose trees are remembered; the oldest is forgotten."""
TAIL_CHARS_MAX = 4096
"""Characters of a passed check's output that are kept, the last ones."""


class Passes:
    """Spares a check that has passed on the same files."""

    def __init__(self, database: Database, git: Git, now_ms: Callable[[], int]) -> None:
        self._database, self._git, self._now_ms = database, git, now_ms
        self._trees: dict[str, bytes] = {}

    async def find(self, origin: Origin, action: RunCommand, profile: Profile | None) -> Ended | None:
        """Return the result of an earlier pass, on a platform that the action allows."""
        if (key := await self._key(origin, action, profile)) is None:
            return None
        found = self._database.read(
            store.find_pass, key=key, platforms=action.placement.platforms, now_ms=self._now_ms()
        )
        return (
            Ended(id=action.id, outcome="ok", task=found[0], commit=action.commit, tail=found[1], is_cached=True)
            if found
            else None
        )

    async def keep(
        self, origin: Origin, action: RunCommand, profile: Profile | None, platform: str, ended: Ended
    ) -> None:
        """Remember a pass, unless it may rest on carried files: no hash of those may leave their machine."""
        if not ended.has_carry and (key := await self._key(origin, action, profile)) is not None:
            tail = ended.tail[-TAIL_CHARS_MAX:].encode(errors="replace").decode()
            await self._database.write(
                store.put_pass, key=key, platform=platform, task=ended.task, tail=tail, now_ms=self._now_ms()
            )

    async def _key(self, origin: Origin, action: RunCommand, profile: Profile | None) -> bytes | None:
        """Hash all that decides the result; None for a command that is always run."""
        if (
            not action.is_check
            or action.must_run
            or action.is_unproved
            or action.quotes
            or (tree := await self._tree(origin, action.commit)) is None
        ):
            return None
        commands = msgspec.structs.replace(profile or Profile(), models={})
        place = action.placement
        rest = (
            origin.repository,
            action.command,
            action.cwd,
            action.env,
            action.stdin,
            action.timeout_s,
            place.on,
            place.where,
            commands,
        )
        return digest(tree, msgspec.json.encode(rest, order="deterministic"), person=b"hivemesh-pass")

    async def _tree(self, origin: Origin, commit: str) -> bytes | None:
        if (tree := self._trees.get(commit)) is None:
            try:
                tree = await self._git.run(
                    ["rev-parse", "--verify", "--end-of-options", f"{commit}^{{tree}}"], cwd=Path(origin.folder)
                )
            except (GitFailed, Refused, OSError):
                return None
            put_newest(self._trees, commit, tree, TREES_MAX)
        return tree
