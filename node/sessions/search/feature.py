"""Declaration of the operation behind ``session search``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from node.base.features import Feature
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_SEARCH

if TYPE_CHECKING:
    from node.sessions.search.handlers import SearchHandlers

SEARCH: Feature[SearchHandlers] = Feature(
    "search in conversations",
    "node.sessions.search.handlers:open_search",
    operations=(Operation("session.search", "search", agents="allowed"),),
    serves={PURPOSE_SEARCH: "serve"},
)
