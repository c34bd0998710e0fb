"""Declaration of the access of phones and of links to one session, whose listener is open while one of them exists."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any

from mesh.base.errors import OurFault, Usage
from mesh.records.kinds import SESSION
from node.base import replies
from node.base.config.gate_rules import format_rule, masked, parse_rule_untrusted
from node.base.config.live import LiveSettings
from node.base.config.settings import add_to_setting, remove_from_setting
from node.base.features import Feature, Node
from node.base.home.paths import Home
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.operations.server import OperationHandler
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.peers.purposes import PURPOSE_PHONE_PIPE, PURPOSE_PHONE_PORT
from node.base.supervisor import Supervisor
from node.inbox.feature import INBOX
from node.inbox.notices.feature import NOTICES
from node.inbox.notices.notices import Notices
from node.sessions.feature import FLEET
from node.web.feature import WEB
from node.web.phone_access.handlers import LinkHandlers, PhoneHandlers, Remote
from node.web.phone_access.shared_session import WatchRoute
from node.web.route import Route

URL_BYTES_MAX = 2_048
"""Bytes of the URL of a topic or webhook; a longer one is a usage error."""


def push_lines(lines: Iterable[str]) -> list[str]:
    """Select the lines of the form that ``dashboard phone --push`` writes; one with further conditions is the user's
    own.
    """
    return [
        line
        for line in lines
        if (pairs := parse_rule_untrusted(line).pairs).get("inbox") == "any"
        and pairs.keys() <= {"inbox", "content", "then"}
        and pairs["then"] != "notify"
    ]


async def set_push(home: Home, live: LiveSettings, notices: Notices, remote: Remote, call: Call) -> object:
    """Replace the one rule ``when inbox=any``, after its target has taken a test notice; without ``url``, remove it."""
    url, line = call.optional_text("url", bytes_max=URL_BYTES_MAX), None
    if url is not None:
        remote.refuse_on_relay("dashboard phone --push -")
        if not url.lower().startswith(("https://", "http://")) or not url.isprintable() or " " in url:
            raise Usage(
                "--push needs a whole URL, - or off",
                hint="for example: hivemesh dashboard phone --push https://ntfy.sh/SECRET_TOPIC",
            )
        content = {"content": "yes"} if call.flag("content") else {}
        line = format_rule(
            "when", {"inbox": "any", **content, "then": f"{'webhook' if call.flag('webhook') else 'ntfy'}:{url}"}
        )
        if error := await notices.try_line(line, live.name()):
            raise OurFault(
                f"the test notification failed, and nothing was changed: {error}",
                hint="check the URL; for one that takes JSON, add --webhook",
            )

    def replace_lines() -> None:
        before = push_lines(live.current.rules)
        if line is not None and line not in before:
            add_to_setting(home, "rules", line)
        for old in before:
            if old != line:
                remove_from_setting(home, "rules", old)

    await live.reload()
    await live.edit(replace_lines)
    return {"rule": line and masked(line), "opens": remote.page_url() or None}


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
    node.wrap(replies.SHARE_REMOVE, links.remove)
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
        Operation("dashboard.phone", "phones.pair", agents="refused"),
        Operation("dashboard.phone.push", "push", agents="refused", command="dashboard phone --push"),
        Operation("share.add.watch", "links.share", agents="refused", command="share add --watch"),
    ),
    wraps=(replies.SHARE_LIST, replies.SHARE_REMOVE),
)
FLEET_PHONES: Feature[Any] = Feature(
    "access for phones",
    "node.web.phone_access.other_machines:FleetPhones",
    operations=(
        Operation(replies.DASHBOARD_PHONE_REMOTE, "forward", agents="refused", command="dashboard phone"),
        Operation("dashboard.phone.list", "list_devices", agents="refused"),
        Operation("dashboard.phone.set", "set_rights", agents="refused"),
        Operation("dashboard.phone.revoke", "revoke", agents="refused"),
    ),
)
PHONE_SETUP: Feature[Any] = Feature(
    "access for phones",
    "node.web.phone_access.setup:open_setup",
    operations=(Operation("dashboard.phone.way", "offer", agents="refused", command="dashboard phone"),),
    serves={PURPOSE_PHONE_PIPE: "ports.serve"},
)
PHONE_FORWARDER: Feature[Any] = Feature(
    "forwarding for phones", "node.web.phone_access.via_relay.forwarder:Forwarder", serves={PURPOSE_PHONE_PORT: "serve"}
)
