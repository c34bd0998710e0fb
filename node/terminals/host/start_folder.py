"""Finds the folder in which a terminal starts."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from glob import escape
from pathlib import Path

import trio

from mesh.base.errors import NOT_FOUND, MeshError, Refused, Usage
from node.base.agents.catalog import terminal_part
from node.base.git.repository import find_repository
from node.base.messages.tasks import TaskSpec
from node.base.projects.identity import differs, quick_identity
from node.base.projects.of_task import identity_of_task
from node.base.projects.work_tree import WorkTree
from node.tasks.state.context import TaskContext
from node.tasks.worker.job import start_folder
from node.terminals.host.transcripts import find_transcript, folder_of_transcript, user_folder

CHECKOUTS_MAX = 16
"""Folders that are tried as this machine's checkout of a repository."""


@dataclass(frozen=True, slots=True)
class Places:
    """The folders of this machine in which terminals without a tree of their own start.

    Attributes:
        used_for: Lists the folders in which sessions of a project worked, the latest first; they may begin with ``~``.
    """

    context: TaskContext
    used_for: Callable[[str], Iterable[str]]

    async def find(self, spec: TaskSpec) -> Path:
        """Return the named folder, else that of the resumed session, else this machine's checkout of the repository,
        else the home.

        Raises:
            Usage: The folder or the session does not exist.
            Refused: No checkout of the repository was found.
        """
        terminal, here = spec.terminal, self.context.directory.me.name
        assert terminal is not None
        transcript = None
        if terminal.resume:
            transcript = await trio.to_thread.run_sync(
                lambda: find_transcript(terminal.agent, user_folder(self.context, terminal), terminal.resume)
            )
        if terminal.resume and transcript is None and terminal_part(terminal.agent).transcript:
            hint = "a session stays with its login; leave out --login" if terminal.login else "see hivemesh fleet --all"
            where = f" in the login {terminal.login}" * bool(terminal.login)
            raise Usage(
                f"{here} has no session {terminal.resume} of {terminal.agent}{where}", reason=NOT_FOUND, hint=hint
            )
        if terminal.path:
            folder = self._expanded(os.fsdecode(terminal.path))
            if not os.path.isdir(folder):  # noqa: ASYNC240 - one look
                raise Usage(f"{here} has no folder {folder}")
            return folder
        if transcript and (worked_in := folder_of_transcript(transcript)):
            return worked_in
        return (
            start_folder(await self._checkout(spec), spec.folder)
            if spec.project and not transcript
            else self._expanded("~")
        )

    def _expanded(self, path: str) -> Path:
        home = self.context.environment.get("HOME") or os.path.expanduser("~")
        return Path(
            os.path.normpath(home + path[1:] if path == "~" or path.startswith("~/") else os.path.expanduser(path))
        )

    async def _checkout(self, spec: TaskSpec) -> Path:
        name, home = escape(spec.project.replace("/", "-").lstrip(".") or "-"), self._expanded("~")
        named = await trio.to_thread.run_sync(lambda: [*home.glob(name), *sorted(home.glob(f"[!.]*/{name}"))])
        for folder in list(dict.fromkeys([*named, *map(self._expanded, self.used_for(spec.project))]))[:CHECKOUTS_MAX]:
            with suppress(MeshError):
                found = await find_repository(self.context.own_git, folder)
                if found is not None and (
                    found.repository_id == spec.repository
                    if spec.repository and found.repository_id
                    else found.project == spec.project
                    and not differs(identity_of_task(spec), quick_identity(WorkTree(str(found.top))))
                ):
                    return found.top
        raise Refused(
            f"no checkout of {spec.project} was found on {self.context.directory.me.name}; "
            "name its folder there with --dir",
            reason="no_checkout",
        )
