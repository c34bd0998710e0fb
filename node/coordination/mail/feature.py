"""Declarations of the mail, which is loaded with the first message, or beside the start if there was one before."""

from __future__ import annotations

import logging
import os
from typing import TYPE_CHECKING

from mesh.base.errors import MeshError
from mesh.base.ports import Incoming
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_MAIL
from node.base.supervisor import Supervisor
from node.base.system.build import IS_TRIAL
from node.coordination.roles.feature import ROLES

if TYPE_CHECKING:
    from node.coordination.mail.service import Mail
    from node.coordination.roles.address import Address
    from node.coordination.roles.bindings import Key

TOLD_MS = 86_400_000
"""Time for which the news of a lost role waits for its session."""

_log = logging.getLogger(__name__)


def _prepare(node: Node, nursery: Supervisor) -> None:
    if os.access(node.home.mail_db, os.F_OK) and not IS_TRIAL:
        node.load_soon(MAIL)


async def _serve(node: Node, incoming: Incoming) -> None:
    from node.base.messages.mail import NO_MAIL, is_post_untrusted

    if not os.access(node.home.mail_db, os.F_OK) and not is_post_untrusted(incoming.request):
        return incoming.channel.close_nowait(NO_MAIL)
    return await (await node.load(MAIL)).transport.serve(incoming)


MAIL: Feature[Mail] = Feature(
    "mail", "node.coordination.mail.open:open_mail", serves={PURPOSE_MAIL: _serve}, needs=(ROLES,), prepare=_prepare
)
MAIL_COMMANDS: Feature[object] = Feature(
    "mail",
    "node.coordination.mail.handlers:open_handlers",
    operations=(
        Operation("mail.send", "_send", agents="allowed"),
        Operation("mail.read", "_read", agents="allowed"),
        Operation("mail.list.sent", "_sent", agents="allowed"),
        Operation("mail.show", "_show", agents="allowed"),
        Operation("mail.take", "_take", agents="allowed"),
        Operation("mail.ack", "_ack", agents="allowed"),
        Operation("mail.subscribe", "_subscribe", agents="allowed"),
    ),
    extends=MAIL,
)
MAIL_DELIVERY: Feature[None] = Feature("mail", "node.coordination.mail.delivery.connect:connect", extends=MAIL)


async def _tell_lost_role(node: Node, key: Key, lost: Address, machine: str) -> None:
    text = (
        f"This session is no longer {lost}: the role was bound again on {machine}. Mail to it goes to the new holder."
    )
    roles = node.get(ROLES)
    try:
        mail = await node.load(MAIL)
        from node.coordination.mail import message

        await mail.send(
            roles.node_party(),
            message.Draft(message.Address(session=key[1], node=roles.node), text, message.NOTICE, ttl_ms=TOLD_MS),
        )
    except MeshError as fault:
        _log.warning("a session was not told that it has lost the role %s: %s", lost, fault.message)


def _follow_roles(node: Node, nursery: Supervisor) -> None:
    node.get(ROLES).on_lost.append(lambda *lost: nursery.start_soon(_tell_lost_role, node, *lost))


LOST_ROLES: Feature[None] = Feature("roles", _follow_roles, extends=ROLES)
