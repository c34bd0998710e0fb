"""Opens ``mail.db``, and starts the mail."""

from __future__ import annotations

import trio

from mesh.base.errors import Refused
from node.base.features import Node
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.storage.databases import open_database
from node.base.supervisor import Supervisor
from node.base.system.build import IS_TRIAL
from node.coordination.mail.database import MailDatabase
from node.coordination.mail.directory import MailDirectory
from node.coordination.mail.inbox_items import PersonMail
from node.coordination.mail.service import Mail
from node.coordination.roles.feature import ROLES
from node.inbox.feature import INBOX


async def open_mail(node: Node, nursery: Supervisor) -> Mail:
    """Open ``mail.db`` and start the mail.

    Raises:
        Damaged, OurFault, Refused: It cannot be opened now.
    """
    if IS_TRIAL:
        raise Refused("mail waits while this machine tries a new version", reason="busy", hint="try again in a minute")
    roles = node.get(ROLES)
    directory = MailDirectory(node.replica, roles, node.live.rights)
    opened = await trio.to_thread.run_sync(open_database, node.home, "mail.db")
    database = MailDatabase(
        opened,
        node.home.mail_dir,
        directory.machine_of(node.replica.me.node),
        roles.node_party,
        node.replica.now_ms,
        node.journal,
    )
    mail = Mail(database, directory, node.channels)
    nursery.keep_running("mail", _run, node, mail)
    return mail


async def _run(node: Node, mail: Mail) -> None:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(mail.run)
        nursery.start_soon(PersonMail(mail, node.get(INBOX).questions).run)
        with node.replica.changes({MEMBER_CHANGED}) as changes:
            async for _ in changes:
                mail.wake()
