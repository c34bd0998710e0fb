"""Approves a plan through Codex's background server. Only Codex's window has a dialog for that, and no hook fires."""

from __future__ import annotations

from pathlib import Path

from mesh.base.errors import Refused
from node.base.agents.codex.server import open_requests
from node.base.agents.transcript import mapping

_PROMPT = (
    "Implement the plan.\n(Approved in the HiveMesh inbox. If this window still asks about the plan, press Escape.)"
)
"""The server cannot close that dialog, but the hook refuses a yes in it (:mod:`node.hooks.approved_plans`)."""


async def carry_out_plan(folder: Path, session: str) -> None:
    """Begin the turn that a yes in that dialog begins. It names no approvals and no sandbox, so both stay.

    Raises:
        Refused: The session does not wait in the server, or that does not answer.
    """
    async with open_requests(folder) as ask:
        thread = mapping((await ask("thread/read", {"threadId": session})).get("thread"))
        if mapping(thread.get("status")).get("type") != "idle":
            raise Refused("the session no longer waits for this answer")
        present = await ask("thread/resume", {"threadId": session, "excludeTurns": True})
        # Plan mode has an effort of its own.
        config = mapping((await ask("config/read", {"cwd": thread.get("cwd")})).get("config"))
        settings = {"model": present.get("model"), "reasoning_effort": config.get("model_reasoning_effort")}
        mode = {"mode": "default", "settings": settings}
        prompt = [{"type": "text", "text": _PROMPT}]
        await ask("turn/start", {"threadId": session, "input": prompt, "collaborationMode": mode})
