"""Claude Code's sessions: one transcript for each, and a status file for each process."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Sequence

from mesh.base.clock import parse_rfc3339_ms
from node.base.agents.claude import transcript
from node.base.agents.parts.sessions import PromptLink, SessionsPart, TypedPrompt
from node.base.agents.transcript import Row, load_object_untrusted, word
from node.base.system.files import read_plain
from node.base.system.process_table import ProcessTable

_TAIL_BYTES = 4 << 20
_OWN_USER_LINE = re.compile(rb'\{"parentUuid":(?:null|"[^"]+"),"isSidechain":false,"promptId":"[^"]+","type":"user"')
"""Start of a prompt or of a call's result, outside sub-agents."""


class _Sessions(SessionsPart):
    roots = ("projects",)
    sidecar_suffix = transcript.SIDECAR_SUFFIX
    rewinds_in_file = True
    gate_ends_silently = True
    version_start = rb'"sessionId":"[^"]{1,128}","version":"'
    unsaved_option = "--no-session-persistence"
    message_mark = (
        rb'"text" ?: ?"|"message" ?: ?\{[^{\[\n]*"content" ?: ?"|"name" ?: ?"Bash"|"queued_command"'
        rb'|"hookAdditionalContext"'
    )
    retention = ("cleanupPeriodDays", 30)
    status_folder = "sessions"
    command_pattern = r"/shell-snapshots/|pwd -P >"
    takes_text_as_user = False
    has_mod = True
    marks_typed_prompts = True
    holds_back = "after about 8 wake-ups in a row, Claude Code keeps messages until somebody types a prompt there"
    inbox_dialog_modes = ("bypassPermissions", "plan")

    owner_of = staticmethod(transcript.owner_of)
    sidecar_of = staticmethod(transcript.sidecar_of)
    parse_sidecar = staticmethod(transcript.parse_sidecar_untrusted)
    lacks_prose = staticmethod(transcript.lacks_prose)
    lacks_message = staticmethod(transcript.lacks_message)
    parse_status = staticmethod(transcript.parse_note_untrusted)

    def prompt_link(self, line: bytes) -> PromptLink | None:
        # The only trace of a rewind (2.1.357) is a second prompt that follows the same line.
        if not _OWN_USER_LINE.match(line) or b'"tool_use_id"' in line[:1_024]:
            return None
        row = load_object_untrusted(line)
        at_ms = parse_rfc3339_ms(word(row.get("timestamp")) or "")
        own = word(row.get("uuid"))
        return PromptLink(word(row.get("parentUuid")) or "", own, at_ms) if own and at_ms else None

    def last_typed_prompt(self, path: str) -> TypedPrompt | None:
        lines = (read_plain(path, _TAIL_BYTES, follow=True, at_end=True) or b"").splitlines()
        prompts = (transcript.parse_typed_untrusted(line) for line in reversed(lines) if _OWN_USER_LINE.match(line))
        return next(filter(None, prompts), None)

    def parse(self, line: bytes) -> Sequence[Row]:
        row = transcript.parse_line_untrusted(line)
        return () if row is None else (row,)

    skimmer = staticmethod(transcript.Skimmer)

    def states_answers(self, *, attended: bool) -> bool:
        return True

    def has_started(self, table: ProcessTable, pid: int, threads: Collection[str], agent_pid: int) -> bool:
        # Hooks and MCP servers have the id too, but another value of AI_AGENT.
        return table.variable(pid, "CLAUDE_CODE_SESSION_ID") in threads and table.variable(pid, "AI_AGENT").endswith(
            "_agent"
        )

    def inbox_line(self, text: str) -> bytes:
        return json.dumps({"type": "user", "message": {"role": "user", "content": text}}).encode() + b"\n"


PART = _Sessions()
