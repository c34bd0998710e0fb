"""Declaration of the lessons in the prompts of sessions and tasks."""

from __future__ import annotations

from hive.unit import scope_of
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.learning.feature import HIVE
from node.learning.prompts.call_lessons import CallLessons
from node.learning.prompts.curriculum import CurriculumHandler
from node.learning.prompts.hook_files import HookFiles
from node.learning.prompts.lesson_use import LessonUse
from node.learning.prompts.task_lessons import TaskLessons
from node.learning.prompts.teacher import Teacher
from node.sessions.feature import SHARES
from node.tasks.feature import TASKS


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
    node.wrap(replies.HIVE_CONTENTS, use.add_to)
    node.wrap(replies.HIVE_SHOW, use.add_to)
    nursery.keep_running("learning", use.run)
    files = HookFiles(teacher, curator, node.home.gate_dir)
    CallLessons(teacher, use, files).connect(node.get(HOOKS))
    live.write_on_reload(files.write)
    curator.on_decided.append(files.write)
    nursery.keep_running("learning", files.run)
    return teacher


TEACHER: Feature[Teacher] = Feature(
    "learning", _open, wraps=(replies.HIVE_LESSONS, replies.HIVE_CONTENTS, replies.HIVE_SHOW)
)
CURRICULUM: Feature[CurriculumHandler] = Feature(
    "learning",
    lambda node, _: CurriculumHandler(node.get(TEACHER)),
    operations=(Operation("hive.curriculum", "show", agents="allowed"),),
)
