"""Declaration of the operation behind ``session record`` and ``session export``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from node.base.features import Feature
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_RECORD

if TYPE_CHECKING:
    from node.sessions.record.handlers import ConversationHandlers

RECORD: Feature[ConversationHandlers] = Feature(
    "conversations",
    "node.sessions.record.handlers:open_record",
    operations=(Operation("session.conversation", "read", agents="allowed"),),
    serves={PURPOSE_RECORD: "serve"},
)
