"""Starts a turn in an idle Codex session, with the request that ``codex queue`` makes."""

from __future__ import annotations

import os
import uuid
from collections.abc import Callable, Sequence
from pathlib import Path

from mesh.base.errors import Refused
from node.hooks.plugins.codex_server import ask_background_server, ask_new_server
from node.hooks.protocol import CODEX
from node.sessions.processes import AgentProcess


async def wake_codex(folders: Sequence[Path], process_of: Callable[[str, str], AgentProcess | None], session: str, text: str) -> str:
    """Give a session a text as its next prompt.

    Args:
        folders: Codex's folders.
        process_of: Finds the process of a session.
        session: Id of the session.
        text: The prompt.

    Returns:
        A remark for the sender, or an empty text.

    Raises:
        Refused: Codex did not confirm it.
    """
    process = process_of(CODEX, session)
    if process is None:
        raise Refused("the session's process was not found")
    folder = _folder_of(Path(process.path or ""), folders)
    params = {"threadId": session, "input": [{"type": "text", "text": text}], "clientUserMessageId": str(uuid.uuid4())}
    if process.served:
        await ask_background_server(folder, "thread/queue/add", params)
        return ""
    await ask_new_server(folder, os.environ, "thread/queue/add", params)
    return "it is in Codex's own queue, which a session without the background server reads every 10 seconds"


def _folder_of(transcript: Path, folders: Sequence[Path]) -> Path:
    return next((folder for folder in folders if transcript.is_relative_to(os.path.realpath(folder / "sessions"))), folders[0])
