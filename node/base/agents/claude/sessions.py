"""Claude Code's sessions: one transcript for each, and a status file for each process."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Sequence

from node.base.agents.claude import transcript
from node.base.agents.parts.sessions import LeftOut, SessionsPart, Skimming
from node.base.agents.transcript import Row, TokenUsage
from node.base.system.process_table import ProcessTable


class _Sessions(SessionsPart):
    roots = ("projects",)
    sidecar_suffix = transcript.SIDECAR_SUFFIX
    gate_ends_silently = True
    version_start = rb'"sessionId":"[^"]{1,128}","version":"'
    unsaved_option = "--no-session-persistence"
    command_mark = b'"name":"Bash"'
    retention = ("cleanupPeriodDays", 30)
    status_folder = "sessions"
    command_pattern = r"/shell-snapshots/|pwd -P >"
    takes_text_as_user = False
    holds_back = "after about 8 wake-ups in a row, Claude Code keeps messages until somebody types a prompt there"
    inbox_dialog_modes = ("bypassPermissions", "plan")

    owner_of = staticmethod(transcript.owner_of)
    sidecar_of = staticmethod(transcript.sidecar_of)
    parse_sidecar = staticmethod(transcript.parse_sidecar_untrusted)
    lacks_prose = staticmethod(transcript.lacks_prose)
    parse_status = staticmethod(transcript.parse_note_untrusted)

    def parse(self, line: bytes) -> Sequence[Row]:
        row = transcript.parse_line_untrusted(line)
        return () if row is None else (row,)

    def skimmer(self, left_out: LeftOut, count: Callable[[TokenUsage], None]) -> Skimming:
        return transcript.Skimmer(left_out, count)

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
