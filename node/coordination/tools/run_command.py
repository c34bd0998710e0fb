"""The tool ``run``: a shell command on another machine, by the operation that an agent's ``hivemesh run`` uses."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import trio

from mesh.base.errors import Refused, Usage
from node.base import replies
from node.base.features import Node
from node.base.messages.place import NO_FOLDER
from node.base.messages.tasks import ARGV_BYTES_MAX
from node.base.operations.call import Call
from node.coordination.roles.proven_caller import Party
from node.coordination.tools.approval import approve_start
from node.tasks.feature import TASKS
from node.tasks.service import Tasks
from node.tasks.state.output_reader import Gap
from node.tasks.state.task import Task, exit_code_of

RUN_WAIT_S = 600
"""Time for which the tool ``run`` waits; a longer command goes on, and its end comes as mail."""
OUTPUT_BYTES_MAX = 8 << 10
"""Bytes of a command's output that the tool ``run`` returns, the last ones; the others are counted."""


async def run_command(node: Node, call: Call, party: Party, folder: str) -> tuple[Task, list[str]]:
    """Run the command of a call on a copy of a folder's tree; returns its task, which may still run, and notes.

    If cancelled: so is the task, as a shell command is when a person interrupts the agent.
    """
    tasks, command = node.get(TASKS), call.text("command", bytes_max=ARGV_BYTES_MAX)
    if not command.strip():
        raise Usage("the command is empty")
    deadline = trio.current_time() + RUN_WAIT_S
    await approve_start(node, call, party, folder, "run", [command])
    machine = (call.optional_text("on", bytes_max=200) or "").strip() or "any"
    args: replies.TaskArgs = {"node": machine, "argv": ["sh", "-c", command], "cwd": folder, "tree": True}
    args |= {"compare": True, "in_words": True, "once": True}
    id_, notes, waiting = "", [], trio.CancelScope()

    def take(event: Mapping[str, Any]) -> None:
        nonlocal id_
        if event["kind"] == "note":
            notes.append(event["text"])
        elif event["kind"] == "task":
            id_ = event["task"]["task"]
            waiting.deadline = deadline
        elif event["kind"] == "state" and event["state"] == "asking":
            notes.append("it waits for your user's approval on that machine")
            waiting.cancel()

    has_returned = False
    try:
        with waiting:
            ended = await node.handler(replies.RUN)(Call("run", args, agent=call.agent, on_event=take))
            notes += ended.get("notes", ())
            if ended.get("hint"):
                notes.append(ended["hint"])
        has_returned = True
    except Refused as refused:
        if refused.reason not in ("untracked", "setup", "needs_yes"):
            raise
        hint = "only your user can confirm that, by typing hivemesh run in a terminal"
        raise Refused(refused.message, reason=refused.reason, hint=hint) from None
    finally:
        if id_ and not has_returned:
            with trio.CancelScope(shield=True):
                await tasks.cancel(tasks.task(id_).key)
    return tasks.task(id_), notes


async def command_outcome(tasks: Tasks, task: Task) -> dict[str, object]:
    """Return the exit code of a command and the end of its output."""
    tail, total = b"", 0
    async for piece in tasks.follow(task.key, wait=False):
        if isinstance(piece, Gap):
            tail, total = b"", piece.end
        else:
            tail, total = (tail + piece.data)[-OUTPUT_BYTES_MAX:], piece.offset + len(piece.data)
    outcome: dict[str, object] = {"exit_code": tasks.json(task)["exit_code"], "output": tail.decode(errors="replace")}
    if task.reason == NO_FOLDER:
        outcome["exit_code"] = exit_code_of(task)
    if total > len(tail):
        outcome["cut"] = f"{total - len(tail)} earlier bytes: hivemesh logs {task.text_id[:12]}"
    return outcome
