"""HTTP POST to a secret URL: only the status of the reply is read."""

from __future__ import annotations

from collections.abc import Mapping

import trio

from mesh.base.errors import OurFault
from node.base.system.http_client import open_response

POST_S = 10.0
"""Seconds from the look-up of a server's name to its reply; then the notice has failed."""


async def post(url: str, body: bytes, content_type: str, headers: Mapping[str, str] | None = None) -> None:
    """Send one request.

    Raises:
        OurFault: The server did not accept it.
    """
    try:
        with trio.fail_after(POST_S):
            async with open_response("POST", url, {"Content-Type": content_type, **(headers or {})}, body) as response:
                status = response.status
    except trio.TooSlowError:
        raise OurFault(f"the server did not answer within {POST_S:.0f} s") from None
    if not 200 <= status < 300:
        raise OurFault(
            f"the server answered with status {status}"
            + ("; redirects are not followed" if 300 <= status < 400 else "")
        )
