"""Withdraws what a phone or a script's token has left waiting, once that is revoked, expires or loses the right.

Only this machine knows its tokens, but an order may wait on any. So the list outlasts a restart, and a withdrawal is
repeated until the order's machine has it.
"""

from __future__ import annotations

import math
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError, Refused, Usage
from node.base import replies
from node.base.storage.state_file import StateFile
from node.inbox.sources.session_answers import PASS_MS
from node.web.operations import Operations
from node.web.repeats import Work
from node.web.route import Handler, Request
from node.web.tokens import ALLOW_ASKED, FULL, START, Token, TokenStore

MESSAGE, TASK, YES = "message", "task", "id"
"""The kinds of orders, each by the field of a reply that names one."""
_RIGHTS = {MESSAGE: {"say", START, FULL}, TASK: {"work"}, YES: {"answer", ALLOW_ASKED}}
_WITHDRAWALS: dict[str, tuple[str, dict[str, Any]]] = {
    MESSAGE: ("say.drop", {}),
    TASK: ("cancel", {}),
    YES: ("inbox.answer", {"answer": "deny", "limited": True}),
}
_WAITING = ("queued", "offered", "asking", "accepted")
KEPT_MS = 30 * 86_400_000
"""Age at which an order is forgotten whose machine does not answer."""
LOOK_S = 30.0
"""Pause between two looks at the orders; those that have taken effect leave the list."""
RETRY_S = 1.0
"""The same while a withdrawal has not arrived."""
SWEEP_S = 10.0
"""Longest wait for the machines in one look."""


@dataclass(frozen=True, slots=True)
class LeftOrder:
    """An order that waits, with the token that gave it and the rights that it used."""

    kind: str
    id: str
    node: str
    token: str
    rights: list[str]
    at_ms: int


class LeftOrders:
    """The list, which is a file in the tokens' folder."""

    def __init__(self, folder: Path, tokens: TokenStore, operations: Operations) -> None:
        self._tokens = tokens
        self._operations = operations
        self._running: dict[trio.CancelScope, tuple[Token, trio.Event]] = {}
        self._file = StateFile[list[LeftOrder]](
            f"{folder}/orders.json",
            [],
            lambda fields: [LeftOrder(**order) for order in fields["orders"]],
            lambda orders: {"orders": list(map(asdict, orders))} if orders else None,
        )

    def noting(self, kind: str, handler: Handler) -> Handler:
        """Make a handler note the order that it leaves. A page's orders are the person's own, and outlast its login."""

        async def note(request: Request) -> object:
            # A caller that hangs up must not leave an order that is not on the list.
            with trio.move_on_at(trio.current_effective_deadline(), shield=request.token.stored):
                reply: Any = await handler(request)
                waits = reply.pop("passes_once", False) or reply.get("state") in _WAITING
                if waits and request.token.stored:
                    rights = sorted(request.rights & _RIGHTS[kind])
                    now_ms = read_clock().wall_ms
                    order = LeftOrder(kind, reply[kind], reply.get("node", ""), request.token.id, rights, now_ms)
                    await self._file.change(lambda orders: [*orders, order])
                    self._tokens.changed.set()
                return reply
            raise Refused("this was not done in time", reason="limit")

        return note

    async def while_allowed(self, token: Token, work: Work) -> object:
        """Do the work of a request, but end it when its token is revoked or loses a right."""
        scope, ended = trio.CancelScope(), trio.Event()
        self._running[scope] = token, ended
        try:
            with scope:
                if not self._has_lost(token):
                    return await work()
        finally:
            del self._running[scope]
            ended.set()
        raise Refused("this phone or token has just lost a right", reason="rights")

    def _has_lost(self, token: Token) -> bool:
        return not any(one.id == token.id and one.rights >= token.rights for one in self._tokens.listed())

    async def after_loss(self) -> None:
        """End the requests and the orders whose right is gone, so that none starts anything afterwards."""
        lost = {scope: ended for scope, (token, ended) in self._running.items() if self._has_lost(token)}
        for scope in lost:
            scope.cancel()
        # A request that leaves an order is not interrupted. Meanwhile, ``run`` withdraws the earlier ones.
        for ended in lost.values():
            await ended.wait()
        await self.withdraw_void()

    def _void(self) -> list[LeftOrder]:
        rights_of = {token.id: token.rights for token in self._tokens.listed()}
        return [one for one in self._file.state if not rights_of.get(one.token, frozenset()).issuperset(one.rights)]

    def warnings(self) -> list[str]:
        """Warn while a withdrawal has not arrived."""
        if not self._void():
            return []
        return [
            "a request from a revoked phone or token may be queued on an offline machine; it is cancelled on reconnect"
        ]

    async def withdraw_void(self) -> None:
        """Withdraw the orders whose right is gone, as far as their machines answer."""
        await self._sweep(self._void())

    async def run(self) -> None:
        """Keep the list current, until cancelled."""
        looked_s = -math.inf
        while True:
            changed = self._tokens.changed.next()
            if trio.current_time() >= looked_s + LOOK_S:
                looked_s = trio.current_time()
                await self._sweep(self._file.state)
            else:
                await self.withdraw_void()
            pause_s = LOOK_S if self._file.state else math.inf
            with trio.move_on_after(RETRY_S if self._void() else pause_s):
                await changed.wait()

    async def _sweep(self, orders: list[LeftOrder]) -> None:
        void, now_ms = self._void(), read_clock().wall_ms
        done = [one for one in orders if now_ms - one.at_ms > (PASS_MS if one.kind == YES else KEPT_MS)]

        async def look(order: LeftOrder) -> None:
            try:
                if await self._still_waits(order, is_void=order in void):
                    return
            except MeshError as error:
                # Otherwise its machine may be away, or a message is just being handed over.
                if not isinstance(error, Usage) and error.reason != "answered":
                    return
            done.append(order)

        with trio.move_on_after(SWEEP_S):
            async with trio.open_nursery() as nursery:
                for order in orders:
                    nursery.start_soon(look, order)
        with suppress(MeshError):  # On a full disk they are looked at again.
            await self._file.change(lambda kept: [one for one in kept if one not in done], if_changed=True)

    async def _still_waits(self, order: LeftOrder, *, is_void: bool) -> bool:
        """Withdraw an order if it is void; returns whether it must stay on the list."""
        run, names = self._operations.run, {order.kind: order.id, "node": order.node}
        if order.kind == TASK:
            waits = (await run(replies.TASK, names, ()))["state"] in _WAITING
        elif order.kind == MESSAGE:
            waits = any(row["state"] in _WAITING for row in (await run("say.list", names, ()))["messages"])
        else:
            waits = True
        if waits and is_void:
            operation, more = _WITHDRAWALS[order.kind]
            await run(operation, names | more, ())
        return waits and not is_void
