"""Codex's sessions: a transcript that its process keeps open, usually in a server that all terminals share."""

from __future__ import annotations

import glob
import os
import re
import uuid
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from mesh.base.clock import parse_rfc3339_ms
from node.base.agents.codex import transcript
from node.base.agents.parts.sessions import HistoryBase, IdleSession, ProcessRole, SessionsPart, TurnSandbox
from node.base.agents.transcript import BadLine, Row, count, load_object_untrusted, mapping, word
from node.base.system.files import read_plain

_TURN_BYTES = 16 << 20
"""End of a transcript in which the start of its turn is sought; a longer turn counts as read-only."""
_HELPERS = ("codex-code-mode", "codex-linux-san")
_ID = re.compile(r"([0-9a-f]{8})-([0-9a-f]{4})-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}(?=(_[0-9a-f-]{36})?(\.jsonl)?\Z)")
_HEAD = re.compile(
    r"\A(?:(?:(?:Chunk ID: .*|Wall time:? .*|Original token count: .*|Process exited with code 0|Exit code: "
    r"0|Script \w+)\n)+Output:\n*)+"
)
_SEGMENT = re.compile(r"_[0-9a-f-]{36}\.jsonl(?:\.zst)?\Z")
_PLACE = re.compile(r"(.*)/(?:sessions/[0-9]+/[0-9]+/[0-9]+|archived_sessions)/[^/]+")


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
    message_mark = (
        rb'"type" ?: ?"(?:UserMessage|AgentMessage|Plan|HookPrompt|user_message|agent_message'
        rb'|function_call|custom_tool_call|local_shell_call)"'
    )
    lacks_prose = staticmethod(transcript.lacks_prose)
    hooked_tools = ("Bash", "exec_command", "shell", "shell_command", "apply_patch")
    """Tools that fire a hook in every version; scripts, plans and searches do not."""

    def parse(self, line: bytes) -> Sequence[Row]:
        row = transcript.parse_line_untrusted(line)
        return () if row is None else (row,)

    def turn_sandbox(self, path: str) -> TurnSandbox:
        tail = read_plain(path, _TURN_BYTES, follow=True, at_end=True) or b""
        policy = {}
        if (at := tail.rfind(b'"type":"turn_context"')) >= 0:
            line = tail[tail.rfind(b"\n", 0, at) + 1 :].partition(b"\n")[0]
            with suppress(BadLine):
                policy = mapping(mapping(load_object_untrusted(line).get("payload")).get("sandbox_policy"))
        if policy.get("type") == "danger-full-access":
            return TurnSandbox()
        return TurnSandbox(policy.get("type") != "workspace-write", policy.get("network_access") is not True)

    def history_base(self, path: str, first_line: bytes) -> HistoryBase | None:
        """Read the start of a rollout; None for one that began empty. Raises BadLine.

        A rewind goes on in a new file, ``rollout-TIME-THREAD_SEGMENT.jsonl``, and a fork in that of a new thread.
        Neither copies the history: the first line names the earlier file by the last id in its name, and a length in
        it.
        """
        row = load_object_untrusted(first_line)
        base = mapping(mapping(row.get("payload")).get("history_base"))
        is_rewind = _SEGMENT.search(path) is not None
        at_ms = parse_rfc3339_ms(word(row.get("timestamp")) or "")
        if at_ms is None or not (base or is_rewind):
            return None
        name, place = word(base.get("thread_id")) or "", _PLACE.fullmatch(path)
        patterns: tuple[str, ...] = ()
        if place and re.fullmatch("[0-9a-f-]{36}", name):
            folders = ("sessions/*/*/*", "archived_sessions")
            patterns = tuple(f"{glob.escape(place[1])}/{folder}/rollout-*{name}.jsonl*" for folder in folders)
        return HistoryBase(at_ms, is_rewind, patterns, count(base.get("end_byte_offset")) or 0)

    def without_bookkeeping(self, output: str) -> str:
        return _HEAD.sub("", output)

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

    def opener(
        self, folders: Sequence[Path], created_ms: int, starts: Mapping[int, int], clients: dict[str, int]
    ) -> int | None:
        from node.base.agents.codex.log_database import find_opener

        return find_opener(folders, created_ms, starts, clients)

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
