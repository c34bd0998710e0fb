"""Declarations of the roles and of their commands."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_ROLES
from node.base.supervisor import Supervisor

if TYPE_CHECKING:
    from node.coordination.roles.proven_caller import Party
    from node.coordination.roles.service import Roles


async def _prepare(node: Node, nursery: Supervisor) -> None:
    if os.access(node.home.roles_file, os.F_OK):
        await node.load_or_retry(ROLES)


ROLES: Feature[Roles] = Feature("roles", "node.coordination.roles.follow_session:open_roles", prepare=_prepare)
ROLE_COMMANDS: Feature[object] = Feature(
    "roles",
    "node.coordination.roles.handlers:open_handlers",
    operations=(
        Operation("role.show", "show", agents="allowed"),
        Operation("role.agents", "agents", agents="allowed"),
        Operation("mail.role.list", "list", agents="allowed"),
        Operation("mail.role.bind", "bind", agents="allowed"),
        Operation("mail.role.free", "free", agents="allowed"),
        Operation("mail.role.suggest", "suggest", agents="allowed"),
    ),
    serves={PURPOSE_ROLES: "orders.serve"},
    needs=(ROLES,),
)


async def party_of(node: Node, call: Call) -> Party:
    """Return the person, session or task that a call comes from.

    Raises:
        Refused: An agent calls whose session is not known.
    """
    roles = await node.load(ROLES)
    from node.coordination.roles.caller import prove

    return await prove(call, node, roles)
