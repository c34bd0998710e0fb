"""Composition of the claims."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING

from node.api.coordination.claims import ClaimHandlers
from node.api.coordination.parts import CoordinationParts
from node.claims.elsewhere import Elsewhere
from node.claims.repositories import Repositories
from node.claims.service import Around, Claims

if TYPE_CHECKING:
    from node.claims.exclusive.service import Exclusive


async def assemble(parts: CoordinationParts) -> ClaimHandlers:
    """Start the claims of this machine."""
    node, roles = parts.operate.node, await parts.roles.load()
    if parts.operate.is_restored():
        with suppress(OSError):
            os.unlink(node.home.claims_file)

    async def load_exclusive() -> Exclusive:
        return (await parts.exclusive.load()).service

    around = Around(
        node.watcher, node.journal, Repositories(node.runs.context.own_git, parts.nursery), Elsewhere(node.replica, node.sealer, node.channels, parts.nursery),
        node.replica.now_ms, roles.party, lambda: parts.exclusive.loaded.service if parts.exclusive.loaded else None, load_exclusive,
    )  # fmt: skip
    handlers = ClaimHandlers(Claims(node.home.claims_file, around), roles, parts.party_of, lambda: parts.mail.load(), parts.nursery)  # The field is set later.
    node.hooks.observe(handlers.guard.observe)
    parts.nursery.keep_running("claims", handlers.claims.run)
    return handlers
