"""Ssh routes: the logins by which this machine reaches others when it has no direct link to them.

A route starts a program, so only the user adds one, and it is in no record and among no machine's addresses.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from functools import partial

import trio

from mesh.base.errors import MeshError, Refused, Unreachable, Usage
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from mesh.link.dial import run_dial_over
from mesh.link.handshake import HandshakeRefused
from mesh.link.link import Link
from node.base.features import Node
from node.base.operations.call import Call
from node.base.peers.machine_names import named_other, title
from node.base.peers.member_changes import PRESENCES_CAME
from node.base.storage.state_file import Json, StateFile
from node.base.supervisor import Supervisor, contained, run_supervised
from node.base.system.ssh import SshTarget, parse_target
from node.base.wakeup import Wakeup
from node.machines.mesh import MESH
from node.machines.ssh.failures import LoginRefused
from node.machines.ssh.login import run_login
from node.machines.ssh.retry import LOGINS_BURST, LoginSchedule

_SUBJECT = "links through ssh"
HEAD_START_S = 0.5
"""Time that a machine's addresses get before a login begins."""


@dataclass(slots=True, eq=False)
class _Route:
    """A route, of which the first three attributes are stored.

    Attributes:
        node: The machine's key when the route was added.
        agent: ``SSH_AUTH_SOCK`` of the command that added it.
        older: The network key to try next, 0 for the newest; a machine that was off knows only older ones.
        scope: Cancelled when the route is removed.
    """

    node: NodeId
    target: SshTarget
    agent: str
    schedule: LoginSchedule = field(default_factory=lambda: LoginSchedule(trio.current_time()))
    link: Link | None = None
    failure: MeshError | None = None
    older: int = 0
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)


def _decode(fields: Json) -> list[_Route]:
    return [
        _Route(NodeId(bytes.fromhex(one["node"])), SshTarget(*one["target"]), one["agent"]) for one in fields["routes"]
    ]


def _encode(routes: list[_Route]) -> Json | None:
    rows = [{"node": one.node.hex(), "target": list(one.target), "agent": one.agent} for one in routes]
    return {"routes": rows} if rows else None


class SshRoutes:
    """Keeps at most one route for each machine, and dials it."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._node, self._replica, self._nursery = node, node.replica, nursery
        self._file = StateFile[list[_Route]](node.home.ssh_routes_file, [], _decode, _encode)
        self._changed = Wakeup()
        node.overlay.other_dialler = self
        nursery.keep_running(_SUBJECT, self._changed.follow, node.replica.changes({PRESENCES_CAME}))
        for route in self._file.state:
            nursery.start_soon(self._keep, route)

    async def add(self, call: Call) -> object:
        """Connect to a member through ssh, and keep that route if it works."""
        member = named_other(call, self._replica)
        route = _Route(member.node, parse_target(call.text("address")), call.optional_text("agent") or "")
        for _ in range(LOGINS_BURST):
            await self._dial(route, member.node)
            if not route.older or not isinstance(route.failure, Refused):
                break
        if route.failure is not None:
            raise route.failure
        await self._replace(member, route)
        self._nursery.start_soon(self._keep, route)
        return {"node": base32(member.node), "name": member.name, "address": str(route.target), "rtt_ms": None}

    async def remove(self, call: Call) -> object:
        """Forget the route to a member, and end its login."""
        member = named_other(call, self._replica)
        route = self._route_to(member.node)
        if route is None:
            raise Usage(f"there is no ssh route to {title(member)}", hint="list them: hivemesh machine connect")
        await self._replace(member)
        return {"node": base32(member.node), "name": member.name, "address": str(route.target)}

    async def list_all(self, call: Call) -> object:
        """List the routes, each with its last failure."""
        rows = []
        for route in self._file.state:
            if member := self._member(route):
                held, failure = self._node.overlay.links.get(member.node), self.failure(member.node)
                is_used = held is not None and held.link is route.link
                rows.append(
                    {
                        "node": base32(member.node),
                        "name": member.name,
                        "address": str(route.target),
                        "state": "linked" if is_used else "failed" if failure else "unused",
                        "error": failure and {"message": failure.message, "hint": failure.hint},
                    }
                )
        return rows

    def hurry(self, node: NodeId | None) -> None:
        """Shorten the pause of the route to a machine, or of all routes."""
        for route in self._file.state if node is None else filter(None, [self._route_to(node)]):
            route.schedule.hurry()
            self._changed.set()

    def failure(self, node: NodeId) -> MeshError | None:
        """Return why the last login to a machine has failed."""
        route, member = self._route_to(node), self._replica.member(node)
        if route is None or member is None or route.failure is None:
            return None
        again = f"hivemesh machine connect {title(member)} {route.target}"
        return Unreachable(route.failure.message, hint="; then: ".join(filter(None, (route.failure.hint, again))))

    def _route_to(self, node: NodeId) -> _Route | None:
        keys = self._replica.members_now.lineage_of(node)
        return next((route for route in self._file.state if route.node in keys), None)

    def _member(self, route: _Route) -> Member | None:
        """Return a route's machine with its present key; None if there may be no link to it any more."""
        current = self._replica.member_ids()
        keys = [key for key in self._replica.members_now.lineage_of(route.node) if key in current]
        return self._replica.member(keys[0]) if keys and self._replica.me.state != "expelled" else None

    async def _replace(self, member: Member, *new: _Route) -> None:
        """Store the routes without those to this machine and to former members, and with a new one."""
        keys = self._replica.members_now.lineage_of(member.node)
        dropped: list[_Route] = []

        def change(routes: list[_Route]) -> list[_Route]:
            dropped.extend(one for one in routes if one.node in keys or not self._member(one))
            return [*(one for one in routes if one not in dropped), *new]

        await self._file.change(change)
        for route in dropped:
            route.scope.cancel()
            if route.link is not None:
                route.link.close_nowait("replaced" if new else "no longer wanted")

    async def _keep(self, route: _Route) -> None:
        with route.scope:
            await run_supervised(_SUBJECT, self._run_route, route)

    async def _run_route(self, route: _Route) -> None:
        while True:
            if route.link is not None:
                since_s = trio.current_time()
                await route.link.closed.wait()
                route.link = None
                route.schedule.ended(trio.current_time(), lived_s=trio.current_time() - since_s)
            wait_s = route.schedule.wait_s(trio.current_time()) if self._lacking(route) else math.inf
            if wait_s:
                with trio.move_on_after(wait_s):
                    await self._changed.next().wait()
                continue
            await trio.sleep(HEAD_START_S)
            if member := self._lacking(route):
                await self._dial(route, member.node)

    def _lacking(self, route: _Route) -> Member | None:
        """Return a route's machine if it needs the route: it has no direct link."""
        member = self._member(route)
        held = self._node.overlay.links.get(member.node) if member else None
        return member if held is None or not held.is_direct else None

    async def _dial(self, route: _Route, peer: NodeId) -> None:
        """Log in once, and note the link or the failure in the route."""
        route.schedule.begin(trio.current_time())
        outcome: Link | MeshError | None = await self._nursery.start(self._run_link, route, peer)
        if not isinstance(outcome, MeshError):
            route.link, route.failure, route.older = outcome, None, 0
            return
        route.failure = outcome.with_traceback(None)
        route.schedule.ended(trio.current_time(), is_refused=isinstance(outcome, LoginRefused))
        if isinstance(outcome, HandshakeRefused) and outcome.proof:
            await self._replica.take_untrusted([outcome.proof], outcome.peer)
        elif isinstance(outcome, Refused) and outcome.reason == "not_let_in":
            route.older = (route.older + 1) % len(self._node.keyring.ring())
            route.failure = Refused(
                f"{route.target}: the hivemesh there does not accept this machine",
                reason=outcome.reason,
                hint="check that it is in this fleet and that its clock is right, there: hivemesh doctor",
            )

    async def _run_link(
        self, route: _Route, peer: NodeId, *, task_status: trio.TaskStatus[Link | MeshError | None]
    ) -> None:
        """Run a login and its link, which the overlay keeps like any other, until that ends."""
        mesh, name = self._node.get(MESH), str(route.target)
        initiator = partial(mesh.handshakes.initiator, peer, route.older)
        with contained(_SUBJECT):
            async with trio.open_nursery() as nursery:
                try:
                    stream = await nursery.start(run_login, route.target, route.agent, self._node.home.run_dir)
                    # If an address has answered during the login, a second link would cut the channels of that one.
                    is_late = route in self._file.state and not self._lacking(route)
                    link = None if is_late else await nursery.start(run_dial_over, stream, name, initiator)
                except MeshError as error:
                    task_status.started(error)
                else:
                    task_status.started(link)
                    if link is not None:
                        await mesh.arrivals[0].send(link)
                        await link.ended.wait()
                nursery.cancel_scope.cancel()
