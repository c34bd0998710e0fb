"""Copilot CLI's sessions: a folder for each, with an event log, and a file that its process keeps open."""

from __future__ import annotations

import os
from collections.abc import Sequence

from node.base.agents.parts.sessions import ProcessRole, SessionsPart
from node.base.agents.transcript import Owner, Row

_LOG = "events.jsonl"


class _Sessions(SessionsPart):
    roots = ("session-state",)
    depth = 1
    starts_with_prompt = True
    version_start = rb'"copilotVersion":"'
    message_mark = rb'"(?:user|assistant)\.message"'
    keeps_open = True
    process_prefix = "copilot"
    owner_variable = "COPILOT_AGENT_SESSION_ID"  # MCP servers have it too, but lead no session.
    commands_outlast_calls = True
    hooked_tools = ("bash", "create", "edit", "apply_patch", "view", "grep", "rg", "glob", "web_fetch")

    def owner_of(self, parts: Sequence[str]) -> Owner | None:
        return Owner(parts[0]) if len(parts) == 2 and parts[1] == _LOG else None

    def parse(self, line: bytes) -> Sequence[Row]:
        from node.base.agents.copilot.transcript import parse_line_untrusted

        return parse_line_untrusted(line)

    def sidecar_of(self, path: str) -> str:
        return f"{os.path.dirname(path)}/workspace.yaml"

    def parse_sidecar(self, data: bytes, session: str) -> Row | None:
        from node.base.agents.copilot.transcript import parse_sidecar_untrusted

        return parse_sidecar_untrusted(data, session)

    def lacks_prose(self, line: bytes) -> bool:
        return line.startswith((b'{"type":"tool.', b'{"type":"system.', b'{"type":"hook.')) and b"}\r{" not in line

    def transcript_of(self, open_path: str) -> str | None:
        folder, name = os.path.split(open_path)
        return f"{folder}/{_LOG}" if name.startswith("inuse.") else None

    def role_of(self, name: str, arguments: Sequence[str]) -> ProcessRole:
        return ProcessRole(helper=True)  # The open file names each of its sessions, so none has to be guessed.


PART = _Sessions()
