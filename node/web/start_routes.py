"""Routes that start and continue sessions, for the page and for a phone with the right ``start``.

They take no path and no option. Whoever controls a phone's relay could use them too, so for such a phone this machine
asks for a sandbox, whatever the request says.
"""

from __future__ import annotations

from functools import partial

from mesh.base.errors import Usage
from node.base import replies
from node.base.messages.inbox import IN_SANDBOX
from node.inbox.sources.questions import chosen
from node.web.route import Request, Route, get, post
from node.web.tokens import ORDINARY_ONLY, START


async def _pass_on(operation: str, request: Request) -> object:
    limits = {"sandbox": ORDINARY_ONLY in request.rights, "by_phone": "terminal" not in request.rights}
    return await request.call(operation, {**request.args, **limits})


async def _with_prompt(operation: str, request: Request) -> object:
    # Codex has no session before its first prompt, and so nothing to which a phone could write.
    if "terminal" not in request.rights and not request.args.get("prompt", "").strip():
        raise Usage("a phone must give the agent a prompt")
    return await _pass_on(operation, request)


def sandboxed_answer(item: replies.InboxItem, digest: str, words: str) -> dict[str, str]:
    """Rebuild the yes of a relay's phone to a decision, so that the agent which it starts is in a sandbox."""
    option, _ = chosen(tuple(item["options"] or ()), True, words)
    if not option:
        raise Usage("choose one of the offered answers")
    return {"digest": digest, "answer": f"{option}: {IN_SANDBOX}"}


def start_routes() -> list[Route]:
    """Return their part of the table."""
    fields = dict.fromkeys(("node", "project", "agent", "model", "prompt", "name", "worktree"), str)
    return [
        get(
            "/api/start",
            START,
            partial(_pass_on, "session.offer"),
            "A machine's installed agents with their models, and its recent projects.",
            {"node": str},
        ),
        post(
            "/api/start",
            START,
            partial(_with_prompt, "session.start"),
            "Start an agent in one of those projects; `project` is its key.",
            fields,
            ("project", "agent"),
            status=201,
            is_long=True,
        ),
        post(
            "/api/sessions/{session}/continue",
            START,
            partial(_with_prompt, "session.continue"),
            "Continue an ended session in a terminal.",
            {"prompt": str},
            status=201,
            is_long=True,
        ),
        post(
            "/api/terminals/{terminal}/branch",
            START,
            partial(_pass_on, "terminal.branch"),
            "Put an isolated copy's work on the new branch `hivemesh/ID`.",
            is_long=True,
        ),
    ]
