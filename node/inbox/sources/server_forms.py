"""Turns a person's answer to an MCP server's question into the reply of the hook that waits for it. No I/O."""

from __future__ import annotations

from mesh.base.errors import Refused
from node.base.agents.mcp_forms import FormField, form_content
from node.base.agents.parts.prompts import Decision
from node.hooks.event import HookReply

ONLY_DECLINED = "Answer this in the agent's window, or deny it here."


def form_reply(form: list[FormField] | None, decision: Decision) -> HookReply:
    """Build the reply; a form without fields asks for a yes or a no.

    Raises:
        Refused: The answer does not suit the form, or the question has none.
    """
    if not decision.allowed:
        return HookReply("deny")
    if form is None:
        raise Refused(ONLY_DECLINED, reason="answer_there")
    if form:
        return HookReply("allow", tool_input=form_content(form, decision.answers))
    [answer] = decision.answers.values()
    if answer.casefold() not in ("yes", "no"):
        raise Refused("this question takes only Yes or No", reason="answers")
    if answer.casefold() == "no":
        return HookReply("deny")
    return HookReply("allow", tool_input={})
