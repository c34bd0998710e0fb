"""Opens the soft claims of this machine."""

from __future__ import annotations

import os
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from node.base.features import Node
from node.base.supervisor import Supervisor
from node.coordination.claims.feature import EXCLUSIVE
from node.coordination.claims.handlers import ClaimHandlers
from node.coordination.claims.remote import Elsewhere
from node.coordination.claims.repositories import Repositories
from node.coordination.claims.service import Around, Claims
from node.coordination.mail.feature import MAIL
from node.coordination.roles.feature import ROLES, party_of
from node.hooks.feature import HOOKS
from node.sessions.feature import WATCHER
from node.tasks.feature import TASKS

if TYPE_CHECKING:
    from node.coordination.claims.exclusive.service import Exclusive


def open_claims(node: Node, nursery: Supervisor) -> ClaimHandlers:
    """Start the claims of this machine."""
    roles = node.get(ROLES)
    if node.is_restored():
        with suppress(OSError):
            os.unlink(node.home.claims_file)

    async def load_exclusive() -> Exclusive:
        return (await node.load(EXCLUSIVE)).service

    around = Around(
        node.get(WATCHER),
        node.journal,
        Repositories(node.get(TASKS).context.own_git, nursery),
        Elsewhere(node.replica, node.sealer, node.channels, nursery),
        node.replica.now_ms,
        roles.party,
        lambda: found.service if (found := node.find(EXCLUSIVE)) else None,
        load_exclusive,
        lambda: node.live.current.sessions_auto_claims,
    )
    handlers = ClaimHandlers(
        Claims(node.home.claims_file, around), roles, partial(party_of, node), partial(node.load, MAIL), nursery
    )
    node.get(HOOKS).observe(handlers.guard.observe)
    nursery.keep_running("claims", handlers.claims.run)
    return handlers
