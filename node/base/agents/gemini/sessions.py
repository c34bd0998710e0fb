"""Gemini CLI's sessions: chat logs, of which a resumed session can have several."""

from __future__ import annotations

import glob
import os
from collections.abc import Collection

from node.base.agents.gemini import transcript
from node.base.agents.parts.sessions import SessionsPart
from node.base.system.process_table import ProcessTable

_HOOKED = frozenset({"run_shell_command", "write_file", "replace", "read_file", "grep_search", "glob", "web_fetch"})


class _Sessions(SessionsPart):
    roots = ("tmp",)
    rewrites = True
    spans_files = True
    stop_joins_replies = True
    gate_ends_silently = True
    by_folder = True
    process_prefix = "gemini"
    scripts = ("gemini", "gemini.js")
    command_pattern = r" -c shopt -u promptvars "

    owner_of = staticmethod(transcript.owner_of)
    parse = staticmethod(transcript.parse_line_untrusted)
    sidecar_of = staticmethod(transcript.sidecar_of)
    guesses_owner = True
    parse_sidecar = staticmethod(transcript.parse_sidecar_untrusted)

    def earlier_files(self, path: str) -> str:
        """A log that is begun while a session resumes has no first line, but the names of its logs end alike."""
        return f"{glob.escape(os.path.dirname(path))}/session-*-{glob.escape(path.rpartition('-')[2])}"

    def has_started(self, table: ProcessTable, pid: int, threads: Collection[str], agent_pid: int) -> bool:
        """Its commands get no id, so folder and age decide."""
        if not table.variable(pid, "GEMINI_CLI_IN_SHELL"):
            return False
        process = table.facts(pid)
        agent = table.facts(agent_pid)
        is_in_folder = f"{table.command(pid)[1]}/".startswith(f"{table.command(agent_pid)[1]}/")
        return is_in_folder and process is not None and agent is not None and process.started_ms >= agent.started_ms

    def is_hooked(self, tool: str) -> bool:
        return tool in _HOOKED or tool.startswith("mcp_")


PART = _Sessions()
