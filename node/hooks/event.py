"""Events that agents' hooks report to the node, and the node's replies.

An event is the agent's own claim: any process of the user can send one, so it never proves that a person agreed.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from node.control.caller import ProcessKey


@dataclass(frozen=True, slots=True)
class HookEvent:
    """One call of the hook. Texts are valid Unicode and not redacted; empty means unknown.

    Attributes:
        agent: ``claude`` or ``codex``.
        name: The agent's name of the event, such as ``PreToolUse``.
        at_ms: Start of the hook; events can arrive in another order.
        process: The agent's process, found among the parents of the hook.
        interactive: A person sits in front of the session; None if unknown.
        complete: ``tool_input`` is whole; False if it was too large to send.
        subagent: Id of the sub-agent that the event belongs to.
        text: The prompt, the last reply, the error or the notification.
        reason: Source of a start, reason of an end, or type of a notification.
        background_tasks: Tasks that still run at the end of a turn.
        decision: The gate's decision about the tool call.
    """

    agent: str
    name: str
    session: str
    at_ms: int
    cwd: str = ""
    transcript: str = ""
    process: ProcessKey | None = None
    interactive: bool | None = None
    tool: str = ""
    tool_input: Mapping[str, Any] = field(default_factory=dict)
    complete: bool = True
    call_id: str = ""
    subagent: str = ""
    subagent_type: str = ""
    text: str = ""
    reason: str = ""
    background_tasks: int = 0
    decision: Mapping[str, Any] | None = None


@dataclass(frozen=True, slots=True)
class HookReply:
    """The node's reply to a hook that waits.

    Attributes:
        verdict: ``allow``, ``deny``, or ``none`` to leave the decision to the agent.
        text: Reason of a denial, or a message for the agent at the end of a turn.
        tool_input: Input that replaces the call's own, with the answers to a question.
    """

    verdict: str = "none"
    text: str = ""
    tool_input: Mapping[str, Any] | None = None
