"""Starts the roles, tells a session that it has lost its role, and sends a role after a session that runs elsewhere now."""

from __future__ import annotations

import logging
from contextlib import suppress
from functools import partial

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError, OurFault, Refused
from mesh.base.names import base32
from node.api.coordination.parts import CoordinationParts
from node.api.coordination.roles.orders import roles_in_rules
from node.api.learning import NodeParts
from node.messages.roles import BindOrder
from node.roles.address import Address
from node.roles.bindings import Key
from node.roles.exchange import ask_machine
from node.roles.service import Roles, Sources
from node.terminals.service import Terminals

RETRY_S = 2.0
"""Pause after a role could not be sent after its session."""
TOLD_MS = 86_400_000
"""Time for which the news of a lost role waits for its session."""

_log = logging.getLogger(__name__)


async def assemble(parts: CoordinationParts) -> Roles:
    """Start the service."""
    node, terminals = parts.operate.node, parts.operate.limits.terminals.terminals

    def terminal_ids() -> dict[str, str]:
        return {one.session: one.id for one in terminals.local() if one.alive and one.session}

    ruled = partial(roles_in_rules, node.home.gate_dir)
    sources = Sources(node.watcher, node.replica, node.sealer, read_clock, node.runs.agent_sessions, node.callers.first_project, terminal_ids, ruled)
    roles = Roles(node.home.roles_file, sources, node.journal)
    roles.on_lost.append(lambda key, lost, machine: parts.nursery.start_soon(_tell, parts, roles, key, lost, machine))
    parts.nursery.keep_running("roles", roles.run)
    parts.nursery.keep_running("roles", _run_terminals, terminals, roles)
    parts.nursery.keep_running("roles", _run_moves, node, roles)
    return roles


async def _tell(parts: CoordinationParts, roles: Roles, key: Key, lost: Address, machine: str) -> None:
    text = f"This session is no longer {lost}: the role was bound again on {machine}. Mail to it goes to the new holder."
    try:
        mail = await parts.mail.load()
        from node.mail import message

        await mail.send(roles.node_party(), message.Draft(message.Address(session=key[1], node=roles.node), text, message.NOTICE, ttl_ms=TOLD_MS))
    except MeshError as fault:
        _log.warning("a session was not told that it has lost the role %s: %s", lost, fault.message)


async def _run_terminals(terminals: Terminals, roles: Roles) -> None:
    while True:
        changed = terminals.changed()
        roles.wake()
        known = {one.id for one in terminals.local()}
        if unused := [one for one in roles.bindings() if one.terminal and not one.session and one.terminal not in known]:
            with suppress(OurFault):
                await roles.free(unused, "terminal")
        await changed.wait()


async def _run_moves(node: NodeParts, roles: Roles) -> None:
    refused: set[tuple[str, str]] = set()
    with roles.changes() as changes:
        while True:
            moved = roles.moved()
            refused &= {(holder.node, holder.session) for _, holder in moved}
            for binding, holder in (pair for pair in moved if (pair[1].node, pair[1].session) not in refused):
                try:
                    member = next(one for one in node.replica.members() if base32(one.node) == holder.node)
                    if not holder.role or holder.by == "cwd":
                        await ask_machine(node.channels, member, BindOrder(binding.role, "", binding.session, since_ms=binding.since_ms))
                    await roles.free([binding], "move")
                except Refused as refusal:
                    refused.add((holder.node, holder.session))
                    _log.warning("the role %s does not follow its session: %s", binding.address, refusal.message)
                except (MeshError, StopIteration):
                    await trio.sleep(RETRY_S)
                    break
            else:
                await changes.receive()
