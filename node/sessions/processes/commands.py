"""Finds the commands that a session's calls have started, and tells the running ones from those in the background.

The agent's process also has MCP servers, hooks and, if it is a shared server, the commands of other sessions as its
children. A child counts as a command only on positive evidence.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from hive.redaction.redact import redact
from node.base.agents.formats import sessions_of
from node.base.agents.parts.sessions import SessionsPart
from node.base.agents.transcript import Kind
from node.base.operations.caller import TASK_MARK, ProcessKey
from node.base.system.process_table import ProcessTable
from node.base.system.processes import parents, start_time
from node.sessions.processes.family import ProcessFamily, session_leader
from node.sessions.status.fold import open_calls
from node.sessions.status.hook_state import HookCall
from node.sessions.status.session_list import Listing
from node.sessions.status.status_rules import is_mid_turn
from node.sessions.transcripts.store import Key

TICK_MS = 10
"""Precision of a process's start time."""
CLOCK_MS = 2_000
"""Error of a start time that is tolerated for a process with a call's words, as after a correction of the clock."""
SANDBOXES = ("bwrap", "sandbox-exec")
"""Programs below which agents run a command."""
SHELL_TOOLS = frozenset({"bash", "shell", "shell_command", "exec_command", "run_shell_command"})
"""The inner name, and those in transcripts."""


@dataclass(frozen=True, slots=True)
class SessionCalls:
    """The shell calls of one session, with its agent's process.

    Attributes:
        process: The agent's process.
        threads: Ids of the session and its sub-agents.
        calls: The calls of its shell whose commands may still run.
        work_ms: Start of the latest turn, or of the work that a goal carries on; None if that turn was a prompt's and
            has come to its own end.
        calls_of_others: The calls of other sessions in the same process; None if it has only this session.
    """

    agent: str
    process: ProcessKey
    threads: Collection[str]
    calls: Sequence[HookCall]
    work_ms: int | None
    calls_of_others: Sequence[HookCall] | None = None


@dataclass(frozen=True, slots=True)
class Command:
    """The topmost process of a command.

    Attributes:
        text: The command, redacted.
        wrappers: The processes of its sandbox.
    """

    process: ProcessKey
    text: str
    is_background: bool
    wrappers: frozenset[int] = frozenset()


@dataclass(frozen=True, slots=True)
class _Child:
    process: ProcessKey
    started_ms: int
    words: frozenset[str]


def collect_calls(key: Key, listing: Listing) -> SessionCalls | None:
    """Collect what is known about the calls of a session; None if its process is not known."""
    running = list(listing.running())
    own = next((session for session in running if session.key == key), None)
    if own is None:
        return None
    evidence = listing.evidence(key)
    log = listing.log(key)
    # Hooks run in the process that runs the commands, which need not be the one in the terminal.
    process = log.process if log and log.process else ProcessKey(own.pid, start_time(own.pid))
    neighbours = [session.key for session in running if session.pid == own.pid and session.key != key]
    calls_of_others = [call for neighbour in neighbours for call in _shell_calls(neighbour, listing)]
    # The transcript also counts, because the hook of an interruption comes before its line.
    is_unfinished = own.in_turn or is_mid_turn(evidence.seen) or evidence.seen.event == Kind.INTERRUPTED.value
    work_ms = (evidence.seen.turn_ms or 0) if is_unfinished else None
    if evidence.seen.goal_ms is not None:  # Also between two turns, where a stop can find a goal.
        work_ms = min(evidence.seen.goal_ms, work_ms or evidence.seen.goal_ms)
    return SessionCalls(
        key[0],
        process,
        {key[1], *own.threads},
        _shell_calls(key, listing),
        work_ms,
        calls_of_others if neighbours or evidence.life.children_shared else None,
    )


def _shell_calls(key: Key, listing: Listing) -> list[HookCall]:
    log = listing.log(key)
    if log is not None and sessions_of(key[0]).commands_outlast_calls:
        calls = log.latest_calls()
    else:
        calls = open_calls(listing.evidence(key))
    return [call for call in calls if call.tool.lower() in SHELL_TOOLS]


def find_commands(table: ProcessTable, session: SessionCalls) -> list[Command]:
    """List the commands among the children of a session's agent, oldest first; blocks."""
    part = sessions_of(session.agent)
    children = _command_children(table, part, session)
    call_of = _assign_calls(children, session.calls)
    commands = []
    for child in children:
        pid = child.process.pid
        call = call_of.get(child)
        if part.commands_outlast_calls:
            is_background = session.work_ms is None or child.started_ms + TICK_MS < session.work_ms
        else:
            is_background = call is None
        if call is not None and _words(call.subject) <= child.words:
            text = call.subject
        else:
            text = redact(command_line(table, pid, part))
        wrappers = frozenset(below for below in _family(table, pid) if _is_sandbox(table, below, part))
        commands.append(Command(child.process, text, is_background, wrappers))
    return commands


def find_detached(table: ProcessTable, session: SessionCalls) -> list[Command]:
    """List the commands that have left the agent's process, as with ``nohup``, if a variable shows them; blocks."""
    part = sessions_of(session.agent)
    parent_of = parents()
    # From the same reading, or a process that a command starts meanwhile would count as detached.
    below_agent = {session.process.pid}
    while children := {pid for pid, parent in parent_of.items() if parent in below_agent} - below_agent:
        below_agent |= children
    others = parent_of.keys() - below_agent
    marked = {pid for pid in others if part.has_started(table, pid, session.threads, session.process.pid)}
    tops = sorted(pid for pid in marked if parent_of[pid] not in marked)
    commands = []
    for pid in tops:
        text = command_line(table, pid, part)
        if text:
            commands.append(Command(ProcessKey(pid, start_time(pid)), redact(text), is_background=True))
    return commands


def is_surely_own(table: ProcessTable, session: SessionCalls, detached: Command, spared: Collection[int]) -> bool:
    """Tell that all of a detached command is the session's work; blocks.

    A server that the session has only started, such as tmux or HiveMesh, passes its variables on to the work of others.
    ``spared`` are the processes of this node and of the running sessions.
    """
    if sessions_of(session.agent).guesses_owner:
        return False
    for member in ProcessFamily(detached.process).find_members():
        facts = table.facts(member.pid)
        if member.pid in spared or (facts and facts.in_terminal):
            return False
        if table.variable(member.pid, TASK_MARK) != table.variable(session.process.pid, TASK_MARK):
            return False
    return True


def command_line(table: ProcessTable, pid: int, part: SessionsPart) -> str:
    """Return the command below the shell and the sandbox in which an agent runs it; empty if it has ended."""
    words = [word for word in table.command(pid)[0] if word]
    if not words:
        return ""
    is_shell = words[0].endswith("sh") and not {"-c", "-lc"}.isdisjoint(words)
    if not (is_shell or _is_sandbox(table, pid, part)):
        return " ".join(words)
    below = (command_line(table, child, part) for child in table.children(pid))
    return next(filter(None, below), words[-1])


def _is_sandbox(table: ProcessTable, pid: int, part: SessionsPart) -> bool:
    program = os.path.basename(next(iter(table.command(pid)[0]), ""))
    return program.startswith(SANDBOXES) or bool(part.helper_prefix and program.startswith(part.helper_prefix))


def _family(table: ProcessTable, pid: int) -> list[int]:
    family = [pid]
    for member in family:
        family += [child for child in table.children(member) if child not in family]
    return family


def _words(text: str) -> frozenset[str]:
    """Split a command so that neither quoting nor a wrapper around it matters."""
    return frozenset(re.findall(r"\w+", text))


def _command_children(table: ProcessTable, part: SessionsPart, session: SessionCalls) -> list[_Child]:
    children = []
    for pid in table.children(session.process.pid):
        # First, so that a later process with the same id cannot be signalled for what is read below.
        process = ProcessKey(pid, start_time(pid))
        facts = table.facts(pid)
        if facts is None:
            continue
        child = _Child(process, facts.started_ms, _words(redact(" ".join(table.command(pid)[0]))))
        if _is_command(table, part, session, child):
            children.append(child)
    # If the agent has ended meanwhile, these may be the children of another process.
    if start_time(session.process.pid) != session.process.start_ticks:
        return []
    return sorted(children, key=lambda child: child.started_ms)


def _is_command(table: ProcessTable, part: SessionsPart, session: SessionCalls, child: _Child) -> bool:
    pid = child.process.pid
    if part.command_pattern:
        return re.search(part.command_pattern, " ".join(table.command(pid)[0])) is not None
    if session_leader(pid) != pid:
        return False
    if part.owner_variable:
        # An agent that another agent has started passes that one's id on to all its children.
        inherited = table.variable(session.process.pid, part.owner_variable)
        thread = table.variable(pid, part.owner_variable)
        if thread not in ("", inherited):
            return thread in session.threads
    # No variable tells: the agent sets none, or macOS hides those of its own shells.
    if any(_may_have_started(call, child) for call in session.calls_of_others or () if _is_alike(call, child)):
        return False
    calls = [call for call in session.calls if _may_have_started(call, child)]
    if session.calls_of_others is None and part.detaches_only_commands(table.command(session.process.pid)[0]):
        return bool(calls)
    return any(_is_alike(call, child) for call in calls)


def _may_have_started(call: HookCall, child: _Child, tolerance_ms: int = TICK_MS) -> bool:
    if child.started_ms + tolerance_ms < call.at_ms:
        return False
    # A Yes in the agent's dialog fires no hook, so a call that seems to wait may run.
    return call.asked_ms is None or _is_alike(call, child)


def _is_alike(call: HookCall, child: _Child) -> bool:
    """Compare in both directions, because a shell replaces itself with the last command of its line."""
    words = _words(call.subject)
    return bool(words and child.words) and (words <= child.words or child.words <= words)


def _assign_calls(children: Sequence[_Child], calls: Sequence[HookCall]) -> dict[_Child, HookCall]:
    """Give each call one child: the first that has its words, else the first that began after it."""
    call_of: dict[_Child, HookCall] = {}
    for needs_words, tolerance_ms in ((True, TICK_MS), (True, CLOCK_MS), (False, TICK_MS)):
        for call in calls:
            if call in call_of.values():
                continue
            for child in children:
                is_candidate = child not in call_of and _may_have_started(call, child, tolerance_ms)
                if is_candidate and (_is_alike(call, child) or not needs_words):
                    call_of[child] = call
                    break
    return call_of
