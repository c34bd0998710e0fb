"""A writer's turn as mail to the session that holds the step's role; its change becomes a commit like a
task's result.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass, field

import trio

from mesh.base.errors import MeshError, Unreachable
from node.base.git.command import GitFailed, last_line
from node.coordination.mail.message import ENDS, Message
from node.jobs.state.actions import Offer, RunAgent
from node.jobs.state.events import Ended, Started
from node.jobs.work.content import mail_text
from node.jobs.work.ports import JobSite, LoadRoleMail, OnStarted, RoleMail
from node.jobs.work.run import CANCELLED
from node.jobs.work.submit import StepSubmitter, key_of, put_mark
from node.tasks.apply.objects import Objects, open_scratch
from node.tasks.state.context import TaskContext

TAKE_S = 300
"""Time in which a session must take a step; then an agent is started."""
LOOK_S = 2.0
"""Interval at which the session that has a step is looked for."""
GONE_S = 30.0
"""Time for which that session may be missing, as after a restart of a node; then an agent is started."""
_DELEGATED = "delegated"
_HOW = """\
Step {step} of job {job}{by} is offered to the role {role}. Unless you take it within {minutes} minutes, another agent gets it.
1. Before you change anything, take this message (tool `take`, or `hivemesh mail take ID`).
2. Do the work in your work tree{folder}.{earlier}
3. Acknowledge the message with a summary as its result (tool `ack`, or `hivemesh mail ack ID --result TEXT`).
All that changes in your work tree between 1 and 3 is then checked, and merged into the job if it passes.

"""  # noqa: E501


@dataclass(slots=True)
class RoleRun:
    """An offer that is being followed.

    Attributes:
        why: Its state for ``job show``.
    """

    context: TaskContext
    site: JobSite
    action: RunAgent
    started: OnStarted
    changed: Callable[[], None]
    why: str = ""
    _waiting: trio.CancelScope = field(default_factory=trio.CancelScope)

    def cancel(self) -> None:
        """Tell it that its cancellation was recorded."""
        self._waiting.cancel()

    def _has_mark(self, name: str) -> bool:
        return self.context.store.get(key_of(self.context, self.action.id, name)) is not None

    async def run(self, load: LoadRoleMail) -> Ended | None:
        """Send the offer or find it, and wait for its end; None if an agent has to be started."""
        offer = self.action.offer
        assert offer is not None
        if self._has_mark(_DELEGATED) or self._has_mark("0"):
            return None
        if self._has_mark(CANCELLED):
            self.cancel()
        try:
            found = await self._follow(await load(), offer)
        except MeshError as error:
            found = f"the role {offer.role} cannot have it ({error.message})"
        if isinstance(found, Ended):
            return found
        await put_mark(self.context, key_of(self.context, self.action.id, _DELEGATED))
        await self._note(f"{found}, so an agent is started")
        return None

    async def _note(self, note: str, node: str = "", name: str = "") -> None:
        self.why = note
        with trio.CancelScope(shield=True):
            await self.started(Started(id=self.action.id, task="", node=node, name=name, note=note))
        self.changed()

    async def _text(self, offer: Offer) -> str:
        earlier = (
            " It builds on earlier steps; if your tree lacks their work: "
            f"git diff --binary {offer.base} {offer.start} | git apply" * (offer.base != offer.start)
        )
        by, folder = (
            ", which an agent started," * self.site.by_agent,
            f", in the folder {self.action.cwd}" * bool(self.action.cwd),
        )
        how = _HOW.format(
            step=self.action.step,
            job=self.site.job[:12],
            by=by,
            role=offer.role,
            minutes=TAKE_S // 60,
            folder=folder,
            earlier=earlier,
        )
        return how + await mail_text(self.context, self.site.top, offer.prompt)

    async def _follow(self, mail: RoleMail, offer: Offer) -> Ended | str:
        """Return the end of the turn, or the reason why no session does it."""
        action, only_here = self.action, offer.base != offer.start
        to, work = f"{offer.role.partition('@')[0]}@{offer.project}", f"{self.site.job}/{action.step}"
        message = await mail.offer(action.id, to, await self._text(offer), work, top=self.site.top, only_here=only_here)
        if message is None:
            return (
                f"no session holds the role {to}"
                + " on this machine, which has the work of the earlier steps" * only_here
            )
        with self._waiting:
            await self._note(f"offered to the role {offer.role} as message {message.id[:12]}")
            with trio.move_on_after(max(0, TAKE_S - (self.context.now_ms() - message.created_ms) / 1000)):
                await mail.wait(message.id, lambda one: one.state in ("taken", *ENDS))
            message = await mail.withdraw(message.id, f"not taken in {TAKE_S // 60} min")
            if message.state not in ("taken", "done") or message.reader is None:
                return f"the role {offer.role} has not taken it"
            await self._note(
                f"taken by session {message.reader.session[:8]} on {message.reader.name}",
                message.reader.node,
                message.reader.name,
            )
            return await self._wait_end(mail, offer, message)
        if (message := await mail.withdraw(message.id, "its step was cancelled")).state == "taken":
            await mail.give_up(message, "it was cancelled")
        return Ended(id=action.id, outcome="cancelled", reason="cancelled", commit=action.commit)

    async def _wait_end(self, mail: RoleMail, offer: Offer, message: Message) -> Ended | str:
        seen_s, timeout_ms = trio.current_time(), 1000 * (self.action.timeout_s or self.context.settings.timeout_s)
        while message.state not in ("expired", "refused"):
            if message.state == "done":
                try:
                    return await self._ended(offer, message, await mail.change(message))
                except Unreachable:
                    await trio.sleep(LOOK_S)
            elif mail.is_alive(message):
                seen_s = trio.current_time()
            elif trio.current_time() - seen_s > GONE_S:
                await mail.give_up(message, "its session had ended")
                return "the session that took it has ended"
            if self.context.now_ms() > message.taken_ms + timeout_ms:
                await mail.give_up(message, "it ran out of time")
                return "the session that took it ran out of time"
            with trio.move_on_after(LOOK_S):
                message = await mail.wait(message.id, lambda one: one.state in ENDS)
        return f"its message has ended as {message.state}"

    async def _ended(self, offer: Offer, message: Message, patch: bytes) -> Ended:
        try:
            commit, reason = await self._commit(offer.start, patch), ""
        except GitFailed as failed:
            commit, reason = (
                offer.start,
                f"the change does not fit the job's tree {offer.start[:12]}: {last_line(failed.text)}",
            )
        words = message.result or "The session has acknowledged the step without words."
        return Ended(
            id=self.action.id,
            outcome="failed" if reason else "ok",
            task=message.id,
            reason=reason,
            commit=commit,
            message=words,
            letters=dict.fromkeys(self.action.letters[:1], json.dumps({"summary": words}).encode()),
            context_pct=100,
            took_ms=max(0, message.ended_ms - message.taken_ms),
            by_session=True,
        )

    async def _commit(self, start: str, patch: bytes) -> str:
        if not patch:
            return start
        repository = await StepSubmitter(self.context).repository(self.site)
        async with open_scratch(self.context) as scratch:
            objects, env = (
                Objects(self.context, scratch, repository.objects, sha256=repository.sha256),
                {"GIT_INDEX_FILE": str(scratch / "index")},
            )
            await objects.run("read-tree", start, env=env)
            await objects.run(
                "apply", "--cached", "--3way", "--whitespace=nowarn", feed=patch, env=env, is_durable=True
            )
            tree = (await objects.run("write-tree", env=env, is_durable=True)).decode().strip()
            signature = (await objects.read_commit(start)).signature._replace(at_s=self.context.now_ms() // 1000)
            return await objects.write_commit(tree, [start], f"Step {self.action.step}", signature)
