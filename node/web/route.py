"""Routes of the HTTP interface: a row of the table, the request that its handler gets, and the replies."""

from __future__ import annotations

import base64
import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from mesh.base.errors import Refused, Usage
from node.base.operations.call import OnEvent
from node.base.replies import Name, Reply
from node.web.operations import Operations
from node.web.tokens import Token

Send = Callable[[bytes], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class Raw:
    """A reply that is not JSON."""

    body: bytes
    content_type: str


@dataclass(frozen=True, slots=True)
class Stream:
    """A reply of server-sent events; ``run`` is cancelled when the client leaves or its token ends."""

    run: Callable[[Send], Awaitable[None]]


def encode(value: object) -> bytes:
    """Encode JSON values in ASCII, which has room for a lone surrogate too."""
    return json.dumps(value, separators=(",", ":")).encode()


def sse(event: str, data: object) -> bytes:
    """Encode one server-sent event."""
    return b"event: %s\ndata: %s\n\n" % (event.encode(), encode(data))


@dataclass(frozen=True, slots=True)
class Request:
    """A request whose token has the right of its route.

    Attributes:
        rights: The token's rights that are in effect on this connection.
        args: Parts of the path, and the fields of the query or body, of the declared types.
        pids: Processes at the other end of the connection; none if it comes from another machine.
        secret: That of the token.
    """

    token: Token
    rights: frozenset[str]
    args: Mapping[str, Any]
    pids: tuple[int, ...]
    operations: Operations
    secret: str = field(default="", repr=False)

    async def call(
        self, operation: Name[Reply], args: Mapping[str, object] | None = None, on_event: OnEvent | None = None
    ) -> Reply:
        """Run an operation of the control socket, with its caller check.

        Raises:
            MeshError: The operation was refused or failed.
        """
        return await self.operations.run(operation, args or {}, self.pids, on_event)


Handler = Callable[[Request], Awaitable[object]]


def no_consent(phone: Token, right: str) -> Refused:
    """Return the refusal for a phone that lacks a right which a person can give it."""
    hint = f"to let it, run on the machine: hivemesh dashboard phone set {phone.id} --{right} yes"
    return Refused("this phone is not allowed to do that", reason="rights", hint=hint)


def data_of(request: Request) -> bytes:
    """Decode the field ``data_b64``; raises ``Usage``."""
    try:
        return base64.b64decode(request.args["data_b64"], validate=True)
    except ValueError:
        raise Usage("data_b64 must be base64") from None


def pass_on(operation: Name[Any], finish: Callable[[Any], object] | None = None, **fixed: object) -> Handler:
    """Make the handler that runs an operation with the request's fields and the ``fixed`` ones; ``finish`` completes
    its row, or each of its rows.
    """

    async def handler(request: Request) -> object:
        found = await request.call(operation, {**request.args, **fixed})
        return found if finish is None else [finish(row) for row in found] if isinstance(found, list) else finish(found)

    return handler


@dataclass(frozen=True, slots=True)
class Route:
    """One row of the table from which the server and its OpenAPI document are made.

    Attributes:
        path: With ``{name}`` for each variable part.
        right: The right that the token needs; empty if any token will do, None if there need be none.
        handler: Returns JSON values, ``Raw`` or ``Stream``; a route without a token has none.
        fields: Types of the fields of the query, or of a POST's body: ``str``, ``int``, ``float``, ``bool`` or ``list``
            (of texts).
        required: Fields that must be given.
        reply: Name of the reply's schema in ``node.web.openapi``, with ``[]`` for a list and ``|`` for a union.
        is_typed: It is a POST for each key, so its caller is looked up once for each connection, as for a GET.
        is_long: It waits for work that has a time limit of its own, so that of a request does not apply.
    """

    method: str
    path: str
    right: str | None
    handler: Handler | None
    summary: str
    fields: Mapping[str, type] = field(default_factory=dict)
    required: tuple[str, ...] = ()
    reply: str = "Object"
    status: int = 200
    is_typed: bool = False
    is_long: bool = False


get = partial(Route, "GET")
post = partial(Route, "POST")
