"""The agent's own dialog for a prompt: evidence that it has closed, and the command that leads a person to it.

After a Yes in its dialog, Claude Code leaves the waiting hook running and ignores its reply. The first sign of that Yes
is its status file, and the next one comes only when the tool has finished.
"""

from __future__ import annotations

import json
import os
import re
import shlex
from collections.abc import Iterable, Mapping
from pathlib import Path

from node.base.agents.formats import sessions_of
from node.base.agents.parts.sessions import STATUS_BYTES_MAX
from node.base.agents.registry import find_hook
from node.base.agents.transcript import ProcessNote
from node.base.messages.inbox import FIELD_BYTES_MAX
from node.base.system.files import read_plain
from node.base.system.process_table import process_table
from node.base.system.processes import LINUX
from node.base.system.terminal_input import input_of
from node.hooks.event import HookEvent
from node.sessions.processes.process_scan import AgentProcess

ENVIRON_BYTES_MAX = 1 << 20
"""Bytes of an agent's environment that are searched for its tmux pane."""
HOOK_START_MS = 500
"""Time by which a dialog may be older than its hook, whose process has to start first."""
_SESSION = re.compile(r"[0-9a-f][0-9a-f-]{0,63}")
_PANE = re.compile(r"%[0-9]{1,9}")
_TERMINAL = re.compile(r"/dev/(?:pts/|ttys?)[0-9]{1,9}")


def call_key(event: HookEvent) -> int:
    """Return a key that is equal for the events of one call, because a prompt's event lacks the call's id."""
    subject = event.tool_input.get("command") or event.tool_input.get("file_path") or dict(event.tool_input)
    return hash((event.agent, event.session, event.subagent, event.tool, json.dumps(subject, sort_keys=True)))


def closes(event: HookEvent, prompt: HookEvent) -> bool:
    """Return whether an event of a prompt's session shows that its dialog has closed."""
    if event.at_ms < prompt.at_ms or event.subagent != prompt.subagent:
        return False
    if event.name in ("PostToolUse", "PostToolUseFailure"):
        return event.call_id == prompt.call_id if prompt.call_id else call_key(event) == call_key(prompt)
    return event.name in (("SubagentStop",) if prompt.subagent else ("Stop", "StopFailure", "Interrupt"))


def has_run(event: HookEvent, denied: HookEvent) -> bool:
    """Return whether an event shows that a denied call has run after all, as when only a count was missing."""
    is_same = (event.cwd, event.tool, event.tool_input) == (denied.cwd, denied.tool, denied.tool_input)
    # A call about which the node itself asks has no id, and its refusal ends in this event too.
    return event.name == "PostToolUse" and denied.call_id not in ("", event.call_id) and is_same


def read_status(prompt: HookEvent, folders: Mapping[str, Iterable[Path]]) -> ProcessNote | None:
    """Read the status file of the agent that shows a prompt; None if there is none."""
    part = sessions_of(prompt.agent)
    if not part.status_folder or prompt.process is None:
        return None
    for folder in (*folders.get(prompt.agent, ()), *Path(prompt.transcript).parents[2:3]):
        note = part.parse_status(
            read_plain(folder / part.status_folder / f"{prompt.process.pid}.json", STATUS_BYTES_MAX + 1) or b""
        )
        if note is not None and note.session == prompt.session:
            return note
    return None


def dialog_stands(note: ProcessNote | None, prompt: HookEvent) -> bool | None:
    """Return whether Claude Code shows a dialog; None if it has reported nothing since the start of a prompt."""
    if note is None or note.word is None:
        return None
    waiting = note.word == "waiting"
    return waiting if (note.word_ms or 0) > prompt.at_ms - HOOK_START_MS * waiting else None


def locate(agent: str, session: str, process: AgentProcess | None) -> tuple[str, str]:
    """Find the way to a session's dialog.

    ``codex resume`` joins a session that runs in Codex's background server. Any other session would be started a second
    time by resuming it, so only its own terminal leads to it.

    Returns:
        The command that opens the session, and the device of its terminal; each is empty if there is none.
    """
    if process is None or process.pid is None or process.served:
        join = hook.join_command if (hook := find_hook(agent)) else ""
        return f"{join} {session}" if join and _SESSION.fullmatch(session) else "", ""
    variables, terminal = _environment(process.pid), input_of(process.pid)
    socket, pane = variables.get("TMUX", "").rsplit(",", 2)[0], variables.get("TMUX_PANE", "")
    command = shlex.join(["tmux", "-S", socket, "attach", "-t", pane])
    usable = (
        os.path.isabs(socket)
        and _PANE.fullmatch(pane)
        and command.isprintable()
        and len(command.encode()) <= FIELD_BYTES_MAX
    )
    return command if usable else "", terminal if _TERMINAL.fullmatch(terminal) else ""


def _environment(pid: int) -> dict[str, str]:
    """Read a process's environment; empty if it has ended."""
    if LINUX:
        entries = os.fsdecode(read_plain(f"/proc/{pid}/environ", ENVIRON_BYTES_MAX) or b"").split("\0")
        return dict(entry.partition("=")[::2] for entry in entries)
    return {name: process_table().variable(pid, name) for name in ("TMUX", "TMUX_PANE")}
