"""Handler of ``hive curriculum``."""

from __future__ import annotations

import os
from dataclasses import dataclass, replace

import trio

from mesh.base.errors import Usage
from mesh.base.names import project_from
from node.base.operations.call import Call
from node.learning.prompts.teacher import Teacher
from node.learning.prompts.work import WORK_FILES_MAX, session_work


@dataclass(frozen=True, slots=True)
class CurriculumHandler:
    """Handler of ``hive curriculum``."""

    teacher: Teacher

    async def show(self, call: Call) -> object:
        """Return the text that a session would get; an agent may ask only about its own project."""
        cwd, project = call.text("cwd", bytes_max=4096), call.optional_text("project")
        files = call.texts("files", count_max=WORK_FILES_MAX, bytes_max=1 << 14)
        if not os.path.isabs(cwd) or any("\0" in path for path in (cwd, *files)):
            raise Usage("the folder or a file is no valid path")
        if project == "" or "" in files:
            raise Usage("--project is empty" if project == "" else "a path of --files is empty")
        work = await trio.to_thread.run_sync(
            session_work, cwd, project_from(project) if project else "", files, abandon_on_cancel=True
        )
        call.check_read(work.project, "this curriculum")
        if call.agent is not None:  # It chooses the folder, which may be that of a namesake.
            work = replace(work, repository=call.agent.repository)
        found = await self.teacher.curriculum(lambda: work)
        return {
            "project": work.project or None,
            "enabled": self.teacher.count_max() > 0,
            "lessons": found.lessons,
            "left_out": list(found.left_out),
            "text": found.text,
        }
