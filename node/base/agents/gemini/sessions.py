"""Gemini CLI's sessions: chat logs, of which a resumed session can have several."""

from __future__ import annotations

import glob
import os

from node.base.agents.gemini import transcript
from node.base.agents.parts.sessions import SessionsPart

_HOOKED = frozenset({"run_shell_command", "write_file", "replace", "read_file", "grep_search", "glob", "web_fetch"})


class _Sessions(SessionsPart):
    roots = ("tmp",)
    rewrites = True
    spans_files = True
    stop_joins_replies = True
    by_folder = True
    process_prefix = "gemini"
    scripts = ("gemini", "gemini.js")

    owner_of = staticmethod(transcript.owner_of)
    parse = staticmethod(transcript.parse_line_untrusted)
    sidecar_of = staticmethod(transcript.sidecar_of)
    parse_sidecar = staticmethod(transcript.parse_sidecar_untrusted)

    def earlier_files(self, path: str) -> str:
        """A log that is begun while a session resumes has no first line, but the names of its logs end alike."""
        return f"{glob.escape(os.path.dirname(path))}/session-*-{glob.escape(path.rpartition('-')[2])}"

    def is_hooked(self, tool: str) -> bool:
        return tool in _HOOKED or tool.startswith("mcp_")


PART = _Sessions()
