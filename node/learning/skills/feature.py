"""Declaration of ``skills``."""

from __future__ import annotations

from node.base.features import Feature
from node.base.operations.operation import Operation
from node.sessions.record.feature import RECORD

SKILLS: Feature[object] = Feature(
    "skills",
    "node.learning.skills.handlers:SkillHandlers",
    operations=(
        Operation("skills.list", "listed", agents="refused"),
        Operation("skills.show", "show", agents="refused"),
        Operation("skills.install", "install", agents="refused"),
    ),
    extends=RECORD,
)
