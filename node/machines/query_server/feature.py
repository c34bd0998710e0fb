"""Declaration of the outsiders' server that the node runs, and of the warning about grants that nothing serves."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

from mesh.base.clock import read_clock
from mesh.base.names import base32
from mesh.base.printable import first_few
from mesh.discovery.interfaces import read_addresses
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.operations.server import HandlerOf
from node.base.supervisor import Supervisor
from node.base.system.build import IS_TRIAL
from node.machines.mesh import MESH
from node.machines.query_server.dead_links import known_url, lost_address, may_answer
from node.machines.query_server.leftovers import read_leftovers
from node.machines.query_server.places import ordered_file, ordered_host
from node.machines.query_server.process import NAME, ServerProcess
from query.access.grants import GrantRow
from query.server.address import is_served, read_address, read_former
from query.server.client_commands import URL_DEFAULT

NAMED_MAX = 3
"""Projects or links that a warning names."""


def grants_to_serve(node: Node) -> list[GrantRow]:
    """Return the grants for which outsiders need a server on this machine."""
    register = node.get(MESH).grants
    published = {name for name, one in register.publications().items() if one.state == "published"}
    return [row for row in register.active(read_clock()) if row.project not in published]


def _dead_links(node: Node) -> list[str]:
    settings = node.live.current
    recorded = read_address(node.home.grants_db.parent)
    rows = [row for row in grants_to_serve(node) if row.serve_at in (None, URL_DEFAULT)]
    if not rows or recorded is None:
        return []
    own = read_addresses()
    in_links = lost_address(settings, recorded, own)
    if lost := in_links or lost_address(replace(settings, query_host=""), None, own):
        will_ask = in_links and not rows[0].source
        fix = f"share add --outsider {rows[0].project}" if will_ask else "config set query.serve HOST:PORT"
        return [
            f"outsiders' earlier links are dead, because this machine no longer has the address {lost}; "
            f"to move the server: hivemesh {fix}"
        ]
    former = read_former(node.home.grants_db.parent)
    dead = [
        row.label or base32(row.grant)
        for row in rows
        if not row.source and not may_answer(known_url(row, former, recorded.url), recorded.url, settings, own)
    ]
    if not dead:
        return []
    return [
        f"outsiders' earlier links are dead ({first_few(dead, NAMED_MAX)}), because the server has moved to "
        f"{recorded.url}; their tokens still work there; for a new link: hivemesh share rotate GRANT"
    ]


def _warnings(node: Node, server: ServerProcess) -> list[str]:
    if node.live.current.query_serve is not None:
        warnings = [server.failure] if server.failure else []
        with suppress(OSError, ValueError):  # The interfaces cannot be listed, or a recorded address is damaged.
            warnings += _dead_links(node)
        return warnings
    projects = sorted({row.project for row in grants_to_serve(node)})
    if not projects or is_served(node.home.grants_db.parent):
        return []
    return [
        f"{NAME} is not running, but grants for {first_few(projects, NAMED_MAX)} are active; "
        "to fix it: hivemesh config set query.serve 0.0.0.0:8787"
    ]


async def _set_and_wait(
    node: Node, server: ServerProcess, change: HandlerOf[replies.Changes], call: Call
) -> replies.Changes:
    """Return from ``config set`` once the server has started, since ``share add`` prints its address."""
    before = server.options()
    old = node.live.current
    found = await change(call)
    # Version 0.5.0 copied the machine's own address to query.host.
    is_copy = old.query_serve is not None and old.query_serve.host == old.query_host.strip("[]")
    if is_copy and call.args.get("key") == "query.serve" and lost_address(old, None, read_addresses()):
        await change(Call("config.set", {"key": "query.host", "value": "", "how": "set"}, agent=call.agent))
        await call.note(f"emptied query.host: {old.query_host} is no longer this machine")
    if server.options() not in (before, []) and (failure := await server.wait_started()):
        await call.warn(failure)
    return found


def _open(node: Node, nursery: Supervisor) -> ServerProcess:
    server = ServerProcess(node.home, node.live)
    node.warnings.append(partial(_warnings, node, server))
    node.warnings.append(lambda: [left.warning for left in read_leftovers(node.get(MESH).grants, node.live.current)])
    node.wrap(replies.CONFIG_SET, partial(_set_and_wait, node, server))
    if not IS_TRIAL:  # What it writes to grants.db would be lost if the update is taken back.
        nursery.keep_running(NAME, server.run)
    return server


def _resume_renewal(node: Node, nursery: Supervisor) -> None:
    if not IS_TRIAL and (ordered_file(node.home).exists() or ordered_host(node.home, node.live.current)):
        node.load_soon(SERVER_SETUP)


QUERY_SERVER: Feature[ServerProcess] = Feature(NAME, _open, wraps=(replies.CONFIG_SET,))
SERVER_SETUP: Feature[Any] = Feature(
    "the certificate for outsiders",
    "node.machines.query_server.setup:ServerSetup",
    operations=(Operation(replies.SHARE_ADD_SERVER, "prepare_here", agents="refused", command="share add --outsider"),),
    prepare=_resume_renewal,
)
