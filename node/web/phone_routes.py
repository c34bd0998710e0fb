"""Routes with which the dashboard pairs and revokes phones. A phone itself lacks their right."""

from __future__ import annotations

from collections.abc import Mapping

from node.web.route import Request, Route, get, pass_on, post
from node.web.tokens import CONSENTS

_WAY: dict[str, type] = {"via": str, "host": str, "lan": str}


async def _pair(request: Request) -> object:
    import segno

    warnings = []

    async def on_event(event: Mapping[str, object]) -> None:
        if event["kind"] == "warning":
            warnings.append(event["text"])

    found = await request.call("dashboard.phone", request.args, on_event)
    picture = segno.make(found["url"], micro=False).svg_data_uri(scale=6, light="white")
    return found | {"qr_code": picture, "warnings": warnings}


def phone_routes() -> list[Route]:
    """List the routes."""
    fields = {"name": str, **_WAY, **dict.fromkeys(CONSENTS, bool)}
    return [
        get("/api/phones", "always", pass_on("dashboard.phone.list"), "The paired phones.", reply="Object[]"),
        post(
            "/api/phones/way",
            "always",
            pass_on("dashboard.phone.way"),
            "Describe the best way to pair a phone, and its risk.",
            _WAY,
        ),
        post("/api/phones", "always", _pair, "Make the link and the QR code for a new phone.", fields),
        post("/api/phones/{device}/revoke", "always", pass_on("dashboard.phone.revoke"), "End a phone's access."),
    ]
