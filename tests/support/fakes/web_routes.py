"""The routes of the HTTP interface, in front of operations that only note their calls."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection
from pathlib import Path
from typing import Any

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import Refused
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.web.feed import Feed
from node.web.left_orders import LeftOrders
from node.web.operations import Operations
from node.web.ports import WebParts
from node.web.route import Request
from node.web.routes import make_routes
from node.web.tokens import Ticket, Token, TokenStore

PERSON, AGENT, OTHER_AGENT = 5, 6, 7
"""Ids of the processes that may hold a connection."""
_PROJECTS = {AGENT: "shop", OTHER_AGENT: "blog"}
_NOT_FOR_AGENTS = ("inbox.answer", "dashboard", "terminal.view", "terminal.kill")


def _admit(call: Call) -> CallingAgent | None:
    if call.caller.pid not in _PROJECTS:
        return None
    if call.operation in _NOT_FOR_AGENTS:
        raise Refused("not for agents", reason="agent_caller")
    return CallingAgent(ProcessKey(call.caller.pid, 1), project=_PROJECTS[call.caller.pid])


def token_of(kind: str, *consents: str, way: str = "", id_: str = "a") -> Token:
    return Token(id_, id_, kind, kind, way, 0, None, kind != "page", frozenset(consents))


class Web:
    """The parts of the interface.

    Attributes:
        replies: The reply of each operation, or the error that it raises; an empty object by default.
        calls: The calls of each operation so far.
    """

    def __init__(self, folder: Path) -> None:
        self.replies: dict[str, Any] = {}
        self.calls: defaultdict[str, list[Call]] = defaultdict(list)
        self.tokens = TokenStore(folder, read_clock, bool, lambda *_, **__: None)
        self.handlers: dict[str, Any] = defaultdict(lambda: self._run)
        self.operations = Operations(self.handlers, _admit)
        self.orders = LeftOrders(folder, self.tokens, self.operations)
        self.tokens.after_loss = self.orders.after_loss
        self.parts = WebParts(self.tokens, self.operations, {}, self._metrics, self.orders)
        routes = make_routes(self.parts, Feed(self.operations, {}))
        self.routes = {f"{route.method} {route.path}": route for route in routes}

    async def _metrics(self) -> bytes:
        return b""

    async def _run(self, call: Call) -> object:
        self.calls[call.operation].append(call)
        await trio.lowlevel.checkpoint()
        reply = self.replies.get(call.operation, {})
        if isinstance(reply, Exception):
            raise reply
        return reply

    def args_of(self, operation: str) -> list[Any]:
        return [call.args for call in self.calls[operation]]

    async def pair(self, *consents: str) -> Token:
        return (await self.tokens.mint(Ticket("device", "phone", consents=frozenset(consents))))[1]

    async def ask(self, route: str, token: Token, pids: Collection[int] = (PERSON,), /, **args: object) -> Any:
        """Run the handler of a route, such as ``POST /api/stop``."""
        handler = self.routes[route].handler
        assert handler is not None
        return await handler(Request(token, token.rights, args, tuple(pids), self.operations))
