"""A session's draft, background commands and wake-ups, which are in no transcript and end with its agent.

Whatever types into an agent's input box or ends the agent, without being told to by a person who sees it, looks here
first.
"""

from __future__ import annotations

import re

import trio

from hive.redaction.redact import redact
from mesh.base.printable import escaped_exactly
from node.base.agents.catalog import TERMINAL_AGENTS, terminal_part
from node.base.agents.formats import sessions_of
from node.base.system.process_table import ProcessTable, process_table
from node.base.system.processes import descendants
from node.sessions.processes.commands import command_line
from node.sessions.watcher import Watcher
from node.tasks.launcher.executor_handle import read_executor_process
from node.terminals.host.host import TerminalHost
from node.terminals.picture.capture import LineConverter, capture_once
from node.terminals.picture.dialog import Dialog, find_dialog
from node.terminals.picture.input_box import InputBox, find_input_box
from node.terminals.picture.styles import plain
from node.terminals.terminal import Terminal
from node.terminals.tmux import Pane

NAMED_MAX = 5
"""Background commands and wake-ups of a session that are named; further ones are only counted."""
NAME_CHARS = 60
DRAFT = "an unsent draft"
_COUNTED = re.compile(r"\b[0-9]+ (?:background (?:task|terminal)|shell|monitor|scheduled task|loop)s?\b")
TRUST = re.compile(r"Yes, I trust|Trust this folder|Do you trust")


async def _read_picture(pane: Pane) -> tuple[list[str], int]:
    capture = await capture_once(pane, 0)
    return await LineConverter().convert(capture.lines), capture.state.y


async def read_input_box(pane: Pane) -> InputBox | None:
    """Read the input box of the agent in a pane; None if it shows none.

    Raises:
        MeshError: The picture cannot be read.
    """
    return find_input_box(*await _read_picture(pane))


async def read_dialog(pane: Pane) -> Dialog | None:
    """Read the dialog in a pane; None if it shows none.

    Raises:
        MeshError: The picture cannot be read.
    """
    capture = await capture_once(pane, 0)
    lines, state = await LineConverter().convert(capture.lines), capture.state
    return None if state.ended else find_dialog(lines, state.y, cursor_visible=state.cursor_visible)


async def find_unfinished(watcher: Watcher, host: TerminalHost, terminal: Terminal) -> list[str]:
    """Name what would be lost if the agent in a terminal of this machine ended between two turns.

    Raises:
        MeshError: The picture cannot be read.
    """
    key = terminal.agent, terminal.session
    process, hooks = watcher.process_of(*key), watcher.hook_state(*key)
    executor = read_executor_process(host.terminals.folder(terminal.id))[0]
    commands = (
        await trio.to_thread.run_sync(find_commands, process_table(), *key, process.pid, executor)
        if process and process.pid
        else []
    )
    found = [f"the background command {_quoted(one)}" for one in commands] + [
        f"the wake-up {_quoted(one)}" for one in (hooks.wake_ups if hooks else ())
    ]
    if len(found) > NAMED_MAX:
        found[NAMED_MAX:] = [f"{len(found) - NAMED_MAX} more"]
    lines, cursor_y = await _read_picture(await host.server.pane(terminal.id))
    box = find_input_box(lines, cursor_y)
    if box is None:
        has_begun = process is not None and not any(TRUST.search(plain(line)) for line in lines)
        return found + ["an open menu or editor, which may hide a draft"] * has_begun
    # Without hooks only the agent's own count tells of wake-ups.
    if not found and (counted := _COUNTED.search(box.around)):
        found.append(counted[0])
    return (
        [f"{DRAFT} {_quoted(box.text)}"] * bool(box.text.strip()) + [f"{DRAFT} that is stashed"] * box.stashed + found
    )


def find_commands(table: ProcessTable, agent: str, session: str, pid: int, executor: int) -> list[str]:
    """List the commands that a session has started and that still run, without the agent's servers and hooks; blocks.

    Args:
        table: Reads processes.
        agent: The session's agent.
        session: Its id.
        pid: The agent's process.
        executor: The process that adopts the orphans of its terminal, such as those of ``nohup``; 0 if there is none.
    """
    own = table.children(pid)
    orphans = [one for one in (table.children(executor) if executor else ()) if pid not in (one, *descendants(one))]
    if agent not in TERMINAL_AGENTS:
        return []
    part = terminal_part(agent)
    roots = [one for one in (*own, *orphans) if part.is_command(table, one, session, is_orphan=one in orphans)]
    return [name for one in roots if (name := command_line(table, one, sessions_of(agent)))]


def _quoted(text: str) -> str:
    line = " ".join(redact(text).split())
    return f'"{escaped_exactly(line[:NAME_CHARS])}{"..." * (len(line) > NAME_CHARS)}"'
