"""Asks a person before a tool starts work, where the calling agent has not done so."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial

import trio

from mesh.base.errors import Refused
from node.base.agents.registry import find_hook
from node.base.features import Node
from node.base.operations.call import Call
from node.base.supervisor import Supervisor
from node.coordination.mail.feature import MAIL
from node.coordination.mail.message import Draft
from node.coordination.mail.service import DraftRank
from node.coordination.roles.caller import folder_of
from node.coordination.roles.proven_caller import Party
from node.hooks.event import HookEvent
from node.hooks.mcp.tools import SERVER, TOOLS, starts_work
from node.hooks.protocol import CALLER_SANDBOX, CALLER_SESSION, NO_SANDBOX, PRE_TOOL_USE
from node.inbox.feature import INBOX
from node.inbox.sources.recovery import check_event
from node.tasks.feature import TASKS
from node.tasks.requester.agent_limits import running_task
from node.tasks.requester.caller_rights import check_caller

ANSWER_S = 120.0
"""Time for which a call waits for a person; after a later yes the agent is told to repeat it."""


async def approve_start(
    node: Node, call: Call, party: Party, folder: str, tool: str, commands: Sequence[str] = ()
) -> None:
    """Return once a tool's call may start work; raises Refused."""
    if call.agent is None:
        return
    context, hook = node.get(TASKS).context, find_hook(party.agent)
    await check_caller(context, call.agent, folder, commands)  # Nobody is asked about what is refused anyway.
    task = running_task(context, party.task) if party.kind == "task" else None
    runs_unasked = task.spec.access.wants_auto if task else call.args.get(CALLER_SANDBOX) == NO_SANDBOX
    if runs_unasked or hook is None or not hook.approves_our_tools:
        return
    event = HookEvent(
        party.agent,
        PRE_TOOL_USE,
        party.session,
        context.now_ms(),
        cwd=folder,
        tool=f"mcp__{SERVER}__{tool}",
        tool_input=TOOLS[tool].operation_arguments(call.args),
    )
    decision = await trio.to_thread.run_sync(check_event, context.settings.gate_dir, event)
    verdict, text = decision["verdict"], decision["reason"]
    if verdict not in ("allow", "deny"):
        reply = await node.get(INBOX).sessions.ask_and_wait(replace(event, decision=decision), ANSWER_S)
        verdict, text = reply.verdict, reply.text
    if verdict != "allow":
        raise Refused(f"nothing was started. {text.removesuffix('.')}", reason="agent_limit")


async def _check_draft(node: Node, sender: Party, draft: Draft, args: Mapping[str, object]) -> Draft:
    call = args.get("call")
    is_tool = CALLER_SESSION in args or sender.kind == "task"  # A command has passed the agent's own permissions.
    if is_tool and isinstance(call, Call) and starts_work("publish", {"kind": draft.kind, "to": draft.to}):
        await approve_start(node, call, sender, folder_of(node, sender, args), "publish")
    return draft


def connect(node: Node, nursery: Supervisor) -> None:
    """Begin to ask about mail that starts work."""
    node.get(MAIL).before_send.add(partial(_check_draft, node), DraftRank.APPROVAL)
