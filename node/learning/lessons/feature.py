"""Declarations of the ``lesson`` commands."""

from __future__ import annotations

from hive.unit import Unit
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.learning.feature import HIVE
from node.learning.gate.feature import GATE
from node.learning.lessons.departed import DepartedLessons
from node.learning.lessons.handlers import HiveHandlers
from node.learning.lessons.import_export import LessonFileHandlers
from node.learning.lessons.share import LessonShareHandlers
from node.learning.observe.feature import OBSERVER
from node.sessions.feature import SHARES


def _open_files(node: Node, nursery: Supervisor) -> LessonFileHandlers:
    files = LessonFileHandlers(node.get(HIVE), node.replica.now_ms)
    node.get(HIVE).on_forget.append(files.remove)
    nursery.keep_running("learning", files.load)
    return files


def _open_lessons(node: Node, nursery: Supervisor) -> HiveHandlers:
    def saved(prefix: str) -> list[Unit]:
        return node.get(DEPARTED_LESSONS).starting_with(prefix)

    return HiveHandlers(
        node.get(HIVE), node.get(OBSERVER), node.replica, node.home.gate_dir, saved, node.get(GATE).rules
    )


DEPARTED_LESSONS: Feature[DepartedLessons] = Feature(
    "lessons",
    DepartedLessons,
    operations=(
        Operation(replies.LESSON_IMPORT_DEPARTED, "listed", agents="refused", command="lesson import"),
        Operation(replies.LESSON_IMPORT_KEEP, "keep", agents="refused", command="lesson import"),
    ),
)
LESSONS: Feature[HiveHandlers] = Feature(
    "lessons",
    _open_lessons,
    operations=(
        Operation(replies.LESSON_STATUS, "status", agents="allowed"),
        Operation("lesson.status.counts", "stats", agents="allowed"),
        Operation(replies.HIVE_LESSONS, "lessons", agents="allowed"),
        Operation(replies.HIVE_LEARN, "learn", agents="refused", command="lesson add"),
        Operation("lesson.add", "teach", agents="refused"),
        Operation("lesson.distill", "distill", agents="refused"),
        Operation(replies.LESSON_CONTENTS, "contents", agents="refused"),
        Operation("lesson.accept", "accept", agents="refused"),
        Operation("lesson.reject", "withdraw", agents="refused"),
        Operation(replies.LESSON_REMOVE, "forget", agents="refused"),
        Operation(replies.LESSON_SHOW, "show", agents="allowed"),
        Operation("rule.test.lessons", "advise", agents="allowed"),
        Operation("lesson.share.people", "people", agents="allowed"),
        Operation("lesson.share.trust", "trust", agents="refused"),
        Operation("lesson.mute", "mute", agents="refused"),
    ),
)
LESSON_FILES: Feature[LessonFileHandlers] = Feature(
    "lessons",
    _open_files,
    operations=(
        Operation("lesson.export", "export", agents="refused"),
        Operation("lesson.import", "import_file", agents="refused"),
        Operation("lesson.import.clear", "clear", agents="refused"),
    ),
)
LESSON_SHARES: Feature[LessonShareHandlers] = Feature(
    "lessons",
    lambda node, _: LessonShareHandlers(node.get(HIVE), node.get(SHARES)),
    operations=(
        Operation("lesson.share.add", "share", agents="refused"),
        Operation("lesson.share.remove", "hide", agents="refused"),
        Operation("lesson.share.list", "preview", agents="refused"),
    ),
)
