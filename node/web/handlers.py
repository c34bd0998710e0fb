"""Handlers of ``dashboard`` and its tokens."""

from __future__ import annotations

from dataclasses import dataclass

from mesh.base.errors import Refused, Usage
from mesh.base.quantities import parse_duration_s
from node.base.config.addresses import Endpoint
from node.base.operations.call import Call
from node.web.tokens import Ticket, TokenStore

CODE_S = 30.0
"""Seconds for which the code of a page that ``dashboard`` opens is valid."""
PRINTED_CODE_S = 120.0
"""Seconds for which a code is valid that a person has to copy."""
PAGE_LIFE_S = 30 * 86_400.0
"""Seconds for which a page's token is valid, if the node runs that long."""


@dataclass(frozen=True, slots=True)
class TokenHandlers:
    """Handlers of ``dashboard`` and its subcommands.

    Attributes:
        bound: Address of the listener; None if there is none.
        trouble: The reason why there is none, unless it is turned off.
    """

    tokens: TokenStore
    bound: Endpoint | None
    trouble: str

    async def dashboard(self, call: Call) -> object:
        """Return the page's address with a new code, and the address on which the node listens."""
        if self.bound is None:
            raise Refused(
                self.trouble or "the HTTP interface is off",
                reason="api_off",
                hint="restart the node with: hivemesh up -d --api 127.0.0.1:0",
            )
        valid_s = CODE_S if call.flag("opens") else PRINTED_CODE_S
        code = self.tokens.new_code(Ticket("page", "dashboard", PAGE_LIFE_S), valid_s)
        host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(self.bound.host, self.bound.host)
        return {
            "url": f"http://{Endpoint(host, self.bound.port)}/#code={code}",
            "host": self.bound.host,
            "port": self.bound.port,
            "valid_s": valid_s,
        }

    async def token(self, call: Call) -> object:
        """Make a token for a script; its secret is shown only now."""
        life = call.optional_text("expires", bytes_max=16)
        ticket = Ticket(
            "script" if call.flag("work") else "read",
            call.text("name"),
            None if life is None else parse_duration_s(life),
        )
        if any(ticket.name in (one.name, one.id) for one in self.tokens.listed()):
            raise Usage(
                f"there is a token named {ticket.name!r} already",
                hint="choose another name, or end that one: hivemesh dashboard revoke NAME",
            )
        secret, token = await self.tokens.mint(ticket)
        return {"token": secret, **token.json()}

    async def listed(self, call: Call) -> object:
        """List the tokens, without their secrets."""
        return [token.json() for token in self.tokens.listed()]

    async def revoke(self, call: Call) -> object:
        """Revoke the tokens with an id or name."""
        return [token.json() for token in await self.tokens.revoke(call.text("token"))]
