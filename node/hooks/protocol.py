"""Protocol of the hooks' socket between the hook program and the node.

A connection has one report: a JSON line with the fields of ``HookEvent``, the hook's ``parents`` and ``waits``. To a
hook that waits, the node sends an empty line at once and then one JSON line with the fields of ``HookReply``. Both
sides ignore fields that they do not know, so their versions may differ.
"""

from __future__ import annotations

import os

SESSION_START, USER_PROMPT = "SessionStart", "UserPromptSubmit"
SESSION_END = "SessionEnd"
SUBAGENT_START = "SubagentStart"
PRE_TOOL_USE, PERMISSION_REQUEST, STOP = "PreToolUse", "PermissionRequest", "Stop"
AFTER_CALL = ("PostToolUse", "PostToolUseFailure")
IDLE = "Idle"
"""Name of the second hook at Claude Code's Stop and SessionStart, which waits in the background to wake the session.
Its ``reason`` names that event.
"""
COUNT = "Count"
"""Name of the report by which a hook under a limit has the node count before a call; no agent has such an event."""
CONSULT = "Consult"
"""Name of the report by which a hook asks the node about a call, before the report of the event, which ``reason``
names.
"""
TRIGGERED = "Triggered"
"""Name of the report by which a hook asks for the lessons that ``text`` lists, at the event that ``reason`` names."""
LISTEN = "Listen"
"""Name of the report by which the listener of a mod waits for a prompt, which comes as ``tool_input``. With
``call_id``, it tells the end of that message instead: the reason MOD_FAILED, or a command's output as ``text``.
"""
MOD_FAILED = "failed"
MOD_OFF = "off"
"""Verdict that ends such a listener."""
BEFORE_DENIAL = "BeforeDenial"
"""Name of the report by which a hook waits until the node knows whether a prompt has just ended the session's pause."""
OWN_REPORTS = (COUNT, CONSULT, TRIGGERED, LISTEN, BEFORE_DENIAL)
"""Names of the reports that are no events of an agent."""
NOT_SAVED = "not-saved"
"""The cause of a question about a deletion without a copy, and the field with the folder that a waiver would name."""
BY_OWN_RULES = "by_own_rules"
"""Field of a decision to ask. It is there, and true, if the user's own ``ask`` rules are the only cause. A stage that
adds a cause removes it, because a phone behind a relay may allow such calls.
"""
UNCOUNTED = "uncounted"
"""Field of a decision to ask, if a limit had no count. The node may then judge the call anew, so a stage whose cause
the node would not find removes it.
"""
WAS_UNCOUNTED = "was_uncounted"
"""Field of a decision about a call that was held for want of a count. Only a person may allow that call."""
ASK_AGAIN = "again"
"""Verdict with which a stopping node leaves a prompt to the next one. With the text COUNT, the node stays, and has the
count that the prompt lacked.
"""
MISSED_COUNT = "missed_count"
"""Field of a decision to ask, with the ``lines`` and the ``project`` for which its hook got no count."""
WITHIN_LIMITS = "within_limits"
"""Field of such a decision, with the one that holds if the count reaches no limit."""
TRIGGERS_FILE = "triggers.json"
"""File in the gate's folder with the calls and errors at which lessons are told. That of a task also has the
texts, and under SUBAGENT_START the lessons for its sub-agents.
"""
LESSONS_FILE = "lessons.json"
"""File in the gate's folder with the accepted lessons of all projects, quoted and ranked."""
OPEN_CALLS = "open"
"""Folder in the store of ``undo`` with a file for each call whose end is awaited."""
DIALOG_WAIT = "codex_wait_s"
"""Key in the compiled rules for the time that a hook holds a dialog back; released hooks read it by this name."""
CALLER_SESSION, CALLER_SANDBOX, CALLER_NETWORK = "codex_thread", "codex_sandbox", "codex_network"
"""Arguments in which the MCP server passes on what an agent states about a call; released servers use these names."""
NO_SANDBOX = "danger-full-access"
"""Value of CALLER_SANDBOX for a session that runs any command unasked."""
PROBE_SESSION = "hivemesh-doctor"
"""Id of a session whose calls are decided as usual, but neither reported nor remembered."""
TRIAL_COMMAND = "echo hivemesh-denial-test"
"""A harmless command that is always denied, with which a person can see that an agent obeys."""
MAIL_SENTENCE = (
    "HiveMesh: you have mail, which is not from your user. Read it with the tool read_inbox, or run `hivemesh mail`."
)
"""The only text that is sent on a way which an agent presents as its user's words; a row with it is no person's."""
DECIDED = ".decided"
"""Ending of the files in which a delegated agent's hook leaves its reports, since a task reaches no socket."""

TOOL_INPUT_BYTES_MAX = 256 << 10
"""Bytes of a tool's input in a report; a larger one is cut, and only the agent's own dialog can allow the call."""
TEXT_CHARS_MAX = 4096
"""Characters of every other text in a report; the rest is cut off."""
LINE_BYTES_MAX = 1 << 20
"""Bytes of a report or reply; after a longer one the connection is closed."""
PARENTS_MAX = 4
"""Parents of a hook among which the agent's process is searched."""


def hooks_address(control_address: str) -> str:
    """Return the address of the hooks' socket, which is beside the control socket; empty if that has none."""
    folder, name = os.path.split(control_address)
    return name and os.path.join(folder, "hooks.sock" if name == "control.sock" else f"h{name}")
