"""Puts the mail together, with the parts that deliver it and give its kinds their effect."""

from __future__ import annotations

from functools import partial
from importlib import import_module

import trio

from mesh.base.db import Database
from mesh.base.errors import Refused, Usage
from node.api.coordination.mail.handlers import MailHandlers
from node.api.coordination.parts import CoordinationParts
from node.daemon.databases import open_renewable
from node.mail import store
from node.mail.database import MailDatabase
from node.mail.directory import MailDirectory
from node.mail.person import PersonMail
from node.mail.service import Mail
from node.peers.news import MEMBER_CHANGED
from node.system.build import IS_TRIAL

ADDONS: tuple[str, ...] = (
    "node.api.coordination.work.door",
    "node.api.coordination.interrupts.assembly",
    "node.api.coordination.delivery",
)
"""Modules whose ``async def connect(parts, mail)`` runs before any message moves."""


async def assemble(parts: CoordinationParts) -> Mail:
    """Open ``mail.db`` and start the mail.

    Raises:
        Damaged, OurFault, Refused: It cannot be opened now.
    """
    if IS_TRIAL:
        raise Refused("mail waits while this machine tries a new version", reason="busy", hint="try again in a minute")
    node, roles = parts.operate.node, await parts.roles.load()
    addons = [await trio.to_thread.run_sync(import_module, name) for name in ADDONS]
    path, directory = node.home.mail_db, MailDirectory(node.replica, roles, node.live.rights)
    opened = await trio.to_thread.run_sync(open_renewable, path, partial(Database, path, store.SCHEMA, check_later=True))
    database = MailDatabase(opened, node.home.mail_dir, directory.machine_of(node.replica.me.node), roles.node_party, node.replica.now_ms, node.journal)
    mail = Mail(database, directory, node.channels)
    for addon in addons:
        await addon.connect(parts, mail)
    parts.operate.verbs.update(MailHandlers(mail, parts.party_of, partial(_is_own_task, parts)).by_name())
    parts.nursery.keep_running("mail", _run, parts, mail)
    return mail


def _is_own_task(parts: CoordinationParts, task: str) -> bool:
    node = parts.operate.node
    try:
        requester = node.replica.member(node.callers.find_task(task).key.requester)
    except Usage:
        return False
    return requester is not None and requester.mine


async def _run(parts: CoordinationParts, mail: Mail) -> None:
    node = parts.operate.node
    async with trio.open_nursery() as nursery:
        nursery.start_soon(mail.run)
        nursery.start_soon(PersonMail(mail, node.inbox.sessions.decisions).run)
        with node.replica.changes({MEMBER_CHANGED}) as changes:
            async for _ in changes:
                mail.wake()
