"""Starts a turn in an idle Codex session.

Its background server is asked for the turn itself, because the queue of ``codex queue`` rests after an interrupted
turn. A session without that server can be reached only through the queue.
"""

from __future__ import annotations

import os
import uuid
from collections.abc import Callable, Sequence
from pathlib import Path

from mesh.base.errors import Refused
from node.hooks.plugins.codex_server import ask_background_server, ask_new_server
from node.hooks.protocol import CODEX
from node.sessions.processes.process_scan import AgentProcess


async def wake_codex(
    folders: Sequence[Path],
    process_of: Callable[[str, str], AgentProcess | None],
    session: str,
    text: str,
    program: str = CODEX,
) -> bool:
    """Give a session a text as its next prompt.

    Args:
        folders: Codex's folders.
        process_of: Finds the process of a session.
        session: Id of the session.
        text: The prompt.
        program: Name or path of Codex's program.

    Returns:
        True if the turn has started, False if the text is in Codex's queue.

    Raises:
        Refused: Codex did not confirm it.
    """
    process = process_of(CODEX, session)
    if process is None:
        raise Refused("the session's process was not found")
    folder = _folder_of(Path(process.path or ""), folders)
    params = {"threadId": session, "input": [{"type": "text", "text": text}], "clientUserMessageId": str(uuid.uuid4())}
    if process.served:
        await ask_background_server(folder, "turn/start", params)
        return True
    await ask_new_server(folder, os.environ, "thread/queue/add", params, program)
    return False


def _folder_of(transcript: Path, folders: Sequence[Path]) -> Path:
    return next(
        (folder for folder in folders if transcript.is_relative_to(os.path.realpath(folder / "sessions"))), folders[0]
    )
