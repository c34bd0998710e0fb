"""Declaration of ``lesson skills``."""

from __future__ import annotations

from typing import TYPE_CHECKING

import trio

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.sessions.record.feature import RECORD

if TYPE_CHECKING:
    from node.learning.skills.handlers import SkillHandlers

FIRST_SUGGESTION_S = 15 * 60.0
SUGGESTION_PERIOD_S = 6 * 3600.0
"""Time from the node's start to its first look for new skills, and between further ones."""


def _prepare(node: Node, nursery: Supervisor) -> None:
    async def run_suggestions() -> None:
        await trio.sleep(FIRST_SUGGESTION_S)
        while True:
            await (await node.load(SKILLS)).suggest()
            await trio.sleep(SUGGESTION_PERIOD_S)

    nursery.keep_running("skills", run_suggestions)


SKILLS: Feature[SkillHandlers] = Feature(
    "skills",
    "node.learning.skills.handlers:SkillHandlers",
    operations=(
        Operation("lesson.skills.list", "listed", agents="refused"),
        Operation("lesson.skills.show", "show", agents="refused"),
        Operation("lesson.skills.install", "install", agents="refused"),
    ),
    prepare=_prepare,
    extends=RECORD,
)
