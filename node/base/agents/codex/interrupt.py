"""Ends or steers a session's turns in Codex's background server, and pauses the goal that would start the next one."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from mesh.base.errors import Refused
from node.base.agents.codex.server import Ask, open_requests
from node.base.agents.transcript import mapping, objects

THREADS_MAX = 256
"""Threads of one server among which a session's sub-agents are searched."""
ROUNDS_MAX = 3
"""Times that a session's threads are interrupted; then the server counts as refusing."""


async def interrupt_session(folder: Path, session: str, *, ends_commands: bool) -> None:
    """Interrupt a session and its sub-agents. Their commands go on as background terminals, unless ``ends_commands``.

    Raises:
        Refused: The server does not answer, or a turn still runs.
    """
    async with open_requests(folder) as ask:
        # A turn can end and the next begin between two requests, and the end of a sub-agent can wake its parent.
        for _ in range(ROUNDS_MAX):
            threads = await _list_threads(ask, session)
            active = [thread for thread, status in threads.items() if status == "active"]
            if not active:
                break
            for thread in active:
                await _interrupt_thread(ask, thread)
        if ends_commands:
            for thread in threads:
                await ask("thread/backgroundTerminals/clean", {"threadId": thread})
        if active:
            raise Refused("Codex did not end the turn")


async def steer_turn(folder: Path, session: str, text: str) -> None:
    """Add a user's message to the running turn. An interruption of that turn discards it, if it is still unread.

    Raises:
        Refused: The server does not answer, or runs no turn of the session.
    """
    async with open_requests(folder) as ask:
        turn = await _latest_turn(ask, session)
        await ask(
            "turn/steer", {"threadId": session, "expectedTurnId": turn, "input": [{"type": "text", "text": text}]}
        )


async def change_goal(folder: Path, session: str, before: str, after: str) -> bool:
    """Change the status of a session's goal; returns False if it has no goal with the status ``before``.

    Raises:
        Refused: The server does not answer, or refuses the change.
    """
    async with open_requests(folder) as ask:
        try:
            reply = await ask("thread/goal/get", {"threadId": session})
        except Refused:
            return False  # Goals are switched off.
        if mapping(reply.get("goal")).get("status") != before:
            return False
        await ask("thread/goal/set", {"threadId": session, "status": after})
        return True


async def _list_threads(ask: Ask, session: str) -> dict[str, object]:
    """Return the status of each loaded thread of a session by its id, the session's own first."""
    loaded = (await ask("thread/loaded/list", {"limit": THREADS_MAX})).get("data")
    ids = loaded[:THREADS_MAX] if isinstance(loaded, list) else []
    statuses = {}
    for thread_id in (session, *(other for other in ids if isinstance(other, str) and other != session)):
        with suppress(Refused):  # It was unloaded meanwhile.
            thread = mapping((await ask("thread/read", {"threadId": thread_id})).get("thread"))
            if session in (thread_id, thread.get("sessionId")):
                statuses[thread_id] = mapping(thread.get("status")).get("type")
    if session not in statuses:
        raise Refused("Codex's background server does not have the session")
    return statuses


async def _interrupt_thread(ask: Ask, thread: str) -> None:
    with suppress(Refused):  # The turn has ended meanwhile; the next round tells.
        await ask("turn/interrupt", {"threadId": thread, "turnId": await _latest_turn(ask, thread)})


async def _latest_turn(ask: Ask, thread: str) -> object:
    latest = await ask("thread/turns/list", {"threadId": thread, "limit": 1, "itemsView": "notLoaded"})
    for turn in objects(latest.get("data")):
        return turn.get("id")
    raise Refused("the session has no turn")
