"""Declaration of the access of phones and of links to one session, whose listener is open while one of them exists."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import Any

from mesh.records.kinds import SESSION
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.operations.server import OperationHandler
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.peers.purposes import PURPOSE_PHONE_PIPE, PURPOSE_PHONE_PORT
from node.base.supervisor import Supervisor
from node.inbox.feature import INBOX
from node.inbox.notices.feature import NOTICES
from node.sessions.feature import FLEET
from node.web.feature import WEB
from node.web.phone_access.handlers import LinkHandlers, PhoneHandlers, Remote
from node.web.phone_access.push import push_lines, set_push
from node.web.phone_access.shared_session import WatchRoute
from node.web.route import Route


@dataclass(frozen=True, slots=True)
class _Handlers:
    phones: PhoneHandlers
    links: LinkHandlers
    push: OperationHandler


def _open(node: Node, nursery: Supervisor) -> _Handlers:
    web, notices = node.get(WEB).server, node.get(NOTICES)
    remote = Remote(node, web, nursery)
    route = WatchRoute(node.get(FLEET).rows, partial(node.replica.changes, {SESSION, MEMBER_CHANGED}))
    links = LinkHandlers(remote, route, node.handler(replies.SESSION_SHOW))
    node.wrap(replies.SHARE_LIST, links.list_shares)
    node.wrap(replies.UNSHARE, links.unshare)
    web.routes.append(
        Route("GET", "/api/watch", "watch", route.watch, "Server-sent events with the one session of a link, redacted.")
    )
    notices.follow_inbox(node.get(INBOX).handlers.listed, remote.page_url)
    node.live.on_reload(remote.listener.wake)
    node.warnings.append(remote.warnings)
    nursery.keep_running(PHONES.name, remote.run)
    nursery.keep_running(PHONES.name, remote.listener.run)
    phones = PhoneHandlers(remote, lambda: bool(push_lines(node.live.current.rules)), partial(node.load, PHONE_SETUP))
    if any(device.subject for device in web.tokens.listed("device")):
        node.load_soon(PHONE_SETUP)
    return _Handlers(phones, links, partial(set_push, node.home, node.live, notices, remote))


PHONES: Feature[_Handlers] = Feature(
    "access for phones",
    _open,
    operations=(
        Operation("phone", "phones.pair", agents="refused"),
        Operation("phone.push", "push", agents="refused", command="dashboard phone --push"),
        Operation("share.watch", "links.share", agents="refused", command="share add --watch"),
    ),
    wraps=(replies.SHARE_LIST, replies.UNSHARE),
)
FLEET_PHONES: Feature[Any] = Feature(
    "access for phones",
    "node.web.phone_access.other_machines:FleetPhones",
    operations=(
        Operation(replies.PHONE_REMOTE, "forward", agents="refused", command="dashboard phone"),
        Operation("phone.list", "list_devices", agents="refused"),
        Operation("phone.set", "set_rights", agents="refused"),
        Operation("phone.revoke", "revoke", agents="refused"),
    ),
)
PHONE_SETUP: Feature[Any] = Feature(
    "access for phones",
    "node.web.phone_access.setup:open_setup",
    operations=(Operation("phone.way", "offer", agents="refused", command="dashboard phone"),),
    serves={PURPOSE_PHONE_PIPE: "ports.serve"},
)
PHONE_FORWARDER: Feature[Any] = Feature(
    "forwarding for phones", "node.web.phone_access.via_relay.forwarder:Forwarder", serves={PURPOSE_PHONE_PORT: "serve"}
)
