"""Routes of mail, roles and claims. Rules can name a role and a claim stops agents, so changing either needs a page's
rights.
"""

from __future__ import annotations

from node.web.route import Request, Route, get, pass_on, post

MESSAGES_MAX = 100
"""Open messages in a reply, and as many that were sent from this machine."""


async def _messages(request: Request) -> object:
    found = await request.call("mail.read", {"all": True, "peek": True, "limit": MESSAGES_MAX})
    sent = await request.call("mail.list.sent", {"limit": MESSAGES_MAX})
    messages = {row["message"]: row for row in (*found["messages"], *sent["messages"])}
    return {
        "messages": sorted(messages.values(), key=lambda row: row["created_at"], reverse=True),
        "more": found["more"] or sent["more"],
        "unheard": found["unheard"],
    }


def mail_routes() -> list[Route]:
    """Return their part of the table."""
    return [
        get(
            "/api/mail",
            "read",
            _messages,
            "Open mail on all your machines, and mail sent from here. Nothing is marked as read.",
        ),
        post(
            "/api/mail",
            "always",
            pass_on("mail.send"),
            "Send a message to a role or session.",
            {"to": str, "text": str},
            ("to", "text"),
            status=201,
        ),
        get(
            "/api/roles",
            "read",
            pass_on("mail.role.list"),
            "The mail addresses (roles) on all your machines.",
            reply="Object[]",
        ),
        post(
            "/api/roles/free",
            "always",
            pass_on("mail.role.free"),
            "Take a mail address (a role) away from its holder.",
            {"role": str, "session": str},
            ("role",),
        ),
        post(
            "/api/sessions/{session}/role",
            "always",
            pass_on("mail.role.bind"),
            "Give a session a mail address (a role), such as `reviewer`.",
            {"role": str},
            ("role",),
        ),
        get("/api/claims", "read", pass_on("claim.list"), "The file reservations (claims) on all your machines."),
        post("/api/claims/{claim}/free", "always", pass_on("claim.remove"), "End a file reservation."),
    ]
