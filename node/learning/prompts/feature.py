"""Declaration of the lessons in the prompts of sessions and tasks."""

from __future__ import annotations

import os
from dataclasses import dataclass, replace

import trio

from hive.unit import scope_of
from mesh.base.errors import Usage
from mesh.base.names import project_from
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.learning.feature import HIVE
from node.learning.prompts.call_lessons import CallLessons
from node.learning.prompts.hook_files import HookFiles
from node.learning.prompts.lesson_use import LessonUse
from node.learning.prompts.task_lessons import TaskLessons
from node.learning.prompts.teacher import Teacher
from node.learning.prompts.work import WORK_FILES_MAX, session_work
from node.sessions.feature import SHARES
from node.tasks.feature import TASKS


@dataclass(frozen=True, slots=True)
class CurriculumHandler:
    """Handler of ``lesson list --prompt``."""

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


def _open(node: Node, nursery: Supervisor) -> Teacher:
    curator, tasks, live = node.get(HIVE), node.get(TASKS), node.live
    teacher = Teacher(
        curator,
        node.replica,
        lambda: live.current.hive_max_prompt_units if live.current.hive_lessons else 0,
        live.session_answerers,
    )
    projects = node.get(SHARES).projects
    teacher.gate_dir, teacher.on_unstated = node.home.gate_dir, projects.set_unstated_lessons
    projects.has_unstated_lessons = lambda name: any(
        not unit.repository and unit.scope == scope_of(name) for unit in curator.own_units()
    )
    of_tasks = TaskLessons(teacher, curator, tasks, node.journal)
    tasks.add_lessons(of_tasks.text_for, of_tasks.text_to_send)
    nursery.keep_running("learning", of_tasks.run)
    use = LessonUse(teacher, curator, f"{node.home.gate_dir}/told.json")
    teacher.on_told = use.told
    node.get(HOOKS).observe(use.observe)
    node.wrap(replies.HIVE_LESSONS, use.add_to)
    node.wrap(replies.LESSON_CONTENTS, use.add_to)
    node.wrap(replies.LESSON_SHOW, use.add_to)
    nursery.keep_running("learning", use.run)
    files = HookFiles(teacher, curator, node.home.gate_dir)
    CallLessons(teacher, use, files).connect(node.get(HOOKS))
    live.write_on_reload(files.write)
    curator.on_decided.append(files.write)
    nursery.keep_running("learning", files.run)
    return teacher


TEACHER: Feature[Teacher] = Feature(
    "learning", _open, wraps=(replies.HIVE_LESSONS, replies.LESSON_CONTENTS, replies.LESSON_SHOW)
)
CURRICULUM: Feature[CurriculumHandler] = Feature(
    "learning",
    lambda node, _: CurriculumHandler(node.get(TEACHER)),
    operations=(Operation("lesson.list.prompt", "show", agents="allowed"),),
)
