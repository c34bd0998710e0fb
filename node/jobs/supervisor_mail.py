"""Mail of the kind ``task.created`` to ``supervisor``: the job of ``supervisor submit``, started with its sender's
rights.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

import msgspec

from mesh.base.errors import MeshError, Usage
from node.base import replies
from node.base.features import Node
from node.base.operations.call import Call
from node.base.supervisor import Supervisor
from node.coordination.handoffs.trees import Trees
from node.coordination.mail.feature import MAIL
from node.coordination.mail.message import Draft, Message
from node.coordination.mail.service import DraftRank, Mail
from node.coordination.roles.caller import folder_of
from node.coordination.roles.proven_caller import SUPERVISOR, Party
from node.jobs.plan.grammar import parse_plan_untrusted
from node.jobs.plan.profile import Profile
from node.tasks.feature import TASKS

KINDS = ("task.created", "task")


def step_of_untrusted(text: str) -> tuple[str, dict[str, Any]]:
    """Read a prompt, or a JSON object with the keys of a task file's step; returns the job's name and the step.

    Raises:
        Usage: It begins like an object and is none.
    """
    step: dict[str, Any] = {"prompt": text}
    if text.lstrip().startswith("{"):
        try:
            step = msgspec.json.decode(text, type=dict[str, Any])
        except (msgspec.DecodeError, UnicodeError, RecursionError):
            raise Usage(
                "the text is no valid JSON object", hint='write {"name": "...", "prompt": "..."}, or only the prompt'
            ) from None
    return str(step.get("name") or step.get("prompt") or "task").strip().split("\n")[0][:80], {"name": "task", **step}


@dataclass(frozen=True, slots=True)
class SupervisorMail:
    """Starts the job while its sender still waits, so that a refusal reaches it, and nothing is sent."""

    node: Node
    nursery: Supervisor
    mail: Mail
    trees: Trees

    def connect(self) -> None:
        """Begin to serve."""
        self.mail.before_send.add(self._before_send, DraftRank.KIND)
        self.mail.on_arrival.append(self._on_arrival)
        for message in self.mail.open_here(KINDS):
            self._on_arrival(message)

    async def _before_send(self, sender: Party, draft: Draft, args: Mapping[str, object]) -> Draft:
        is_to_me = draft.to is not None and draft.to.role == SUPERVISOR
        if draft.kind == KINDS[0] and not is_to_me:
            raise Usage("task.created goes to supervisor", hint="for a role, send it with --kind task")
        if not is_to_me or draft.kind not in KINDS or not isinstance(call := args.get("call"), Call):
            return draft
        if draft.when == "person" or draft.dedupe or draft.any:
            raise Usage("a task for supervisor starts at once, so it takes neither --when person, --dedupe nor --any")
        name, step = step_of_untrusted(draft.text)
        folder = os.path.realpath(  # noqa: ASYNC240
            os.path.join(
                folder_of(self.node, sender, args) or "/",
                os.path.expanduser(str(step.pop("cwd", None) or ".").replace("\0", "")),  # noqa: ASYNC240
            )
        )
        if (repository := await self.trees.repository(folder)) is None:
            raise Usage("a job works on a git repository, and its folder is in none", hint='name one as "cwd"')
        step["cwd"] = os.path.relpath(folder, repository.top)  # noqa: ASYNC240
        plan = parse_plan_untrusted(
            json.dumps({"name": name, "task": [step]}).encode(), "task.created", profile=Profile()
        )
        stated = call.operation, call.args
        call.operation, call.args = (
            "job.start",
            {"cwd": str(repository.top), "plan": msgspec.to_builtins(plan), "budget_usd": step.get("budget_usd")},
        )
        try:
            job = await self.node.handler(replies.JOB_START)(call)
        finally:
            call.operation, call.args = stated
        if isinstance(notes := args.get("notes"), list):
            notes += job.get("notes", ())
        return replace(draft, data=json.dumps({"job": job["job"]}))

    def _on_arrival(self, message: Message) -> None:
        if (
            message.to.role == SUPERVISOR
            and message.kind in KINDS
            and message.sender.node == self.mail.me.node
            and message.data
        ):
            self.nursery.start_soon(self._ack, message)

    async def _ack(self, message: Message) -> None:
        with suppress(MeshError):
            await self.mail.ack(self.mail.me, message.id, f"job {json.loads(message.data)['job']}")


def connect(node: Node, nursery: Supervisor) -> None:
    """Begin to serve."""
    SupervisorMail(node, nursery, node.get(MAIL), Trees(node.get(TASKS).context)).connect()
