"""Codex's sessions: a transcript that its process keeps open, usually in a server that all terminals share."""

from __future__ import annotations

import os
import re
import uuid
from collections.abc import Collection, Sequence
from pathlib import Path

from node.base.agents.codex import rewind, transcript
from node.base.agents.parts.sessions import IdleSession, ProcessRole, SessionsPart
from node.base.agents.transcript import Row

_HOOKED = frozenset({"Bash", "exec_command", "shell", "shell_command", "apply_patch"})
"""Tools that fire a hook in every version; scripts, plans and searches do not."""
_HELPERS = ("codex-code-mode", "codex-linux-san")
_ID = re.compile(r"([0-9a-f]{8})-([0-9a-f]{4})-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}(?=(_[0-9a-f-]{36})?(\.jsonl)?\Z)")
_HEAD = re.compile(
    r"\A(?:(?:(?:Chunk ID: .*|Wall time:? .*|Original token count: .*|Process exited with code 0|Exit code: "
    r"0|Script \w+)\n)+Output:\n*)+"
)


class _Sessions(SessionsPart):
    roots = ("sessions", "archived_sessions")
    id_chars = 13  # An id begins with the time.
    quota_outlasts_replies = True
    infers_answers = True
    spans_files = True
    starts_with_prompt = reloads_silently = True
    writes_end_after_stop = True
    polls_during_hooks = True
    version_start = rb'"cli_version":"'
    keeps_open = True
    process_prefix = "codex"
    command_variable = owner_variable = "CODEX_THREAD_ID"
    commands_outlast_calls = True
    helper_prefix = "codex"
    unsaved_option = "--ephemeral"
    interrupts = True
    wakes = steers = True
    holds_back = "Codex reads its queue every 10 seconds, but after an interruption only when its next turn ends"

    owner_of = staticmethod(transcript.owner_of)
    sidecar_of = staticmethod(transcript.sidecar_of)
    parse_sidecar = staticmethod(transcript.parse_sidecar_untrusted)
    history_base = staticmethod(rewind.history_base)
    command_mark = b'_call"'
    lacks_prose = staticmethod(transcript.lacks_prose)

    def parse(self, line: bytes) -> Sequence[Row]:
        row = transcript.parse_line_untrusted(line)
        return () if row is None else (row,)

    def without_bookkeeping(self, output: str) -> str:
        return _HEAD.sub("", output)

    def is_hooked(self, tool: str) -> bool:
        return tool in _HOOKED

    def role_of(self, name: str, arguments: Sequence[str]) -> ProcessRole:
        server = "app-server" in arguments
        return ProcessRole(
            helper=server or name.startswith(_HELPERS),
            server=server,
            shared="--managed-daemon" in arguments,  # An editor's own server lacks it, and ends with the editor.
            standalone="--no-daemon" in arguments,
        )

    def retries(self, folders: Sequence[Path], sessions: Collection[str], now_ms: int) -> dict[str, int]:
        from node.base.agents.codex.log_database import latest_retries

        return latest_retries(folders, sessions, now_ms)

    def lock_owner(self, path: str) -> str:
        return path.partition("/thread-writer-locks/")[2].removesuffix(".lock")

    def creation_of(self, name: str) -> tuple[str, int] | None:
        found = _ID.search(name)
        return (found[0], int(found[1] + found[2], 16)) if found else None

    def opener(self, folders: Sequence[Path], created_ms: int) -> int | None:
        from node.base.agents.codex.log_database import find_opener

        return find_opener(folders, created_ms)

    async def interrupt(self, folder: Path, session: str, *, ends_commands: bool) -> None:
        from node.base.agents.codex.interrupt import interrupt_session

        await interrupt_session(folder, session, ends_commands=ends_commands)

    async def pause_goal(self, folder: Path, session: str) -> bool:
        from node.base.agents.codex.interrupt import change_goal

        return await change_goal(folder, session, "active", "paused")

    async def resume_goal(self, folder: Path, session: str) -> None:
        from node.base.agents.codex.interrupt import change_goal

        await change_goal(folder, session, "paused", "active")

    async def steer(self, working: IdleSession, text: str) -> None:
        from node.base.agents.codex.interrupt import steer_turn

        await steer_turn(working.folder, working.session, text)

    async def wake(self, idle: IdleSession, text: str) -> bool:
        """Ask the shared server for the turn itself, because the queue rests after an interrupted turn.

        A session without that server can be reached only through the queue.
        """
        from node.base.agents.codex.server import ask_background_server, ask_new_server

        params = {
            "threadId": idle.session,
            "input": [{"type": "text", "text": text}],
            "clientUserMessageId": str(uuid.uuid4()),
        }
        if idle.served:
            await ask_background_server(idle.folder, "turn/start", params)
            return True
        await ask_new_server(idle.folder, os.environ, "thread/queue/add", params, idle.program)
        return False


PART = _Sessions()
