"""Main pane with one job: its steps by stage, the chosen one in full, and the actions that the node lists for them.

A gate is approved as its inbox item, with the digest of the text that is on the screen, and only after its last line
was.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from textual.app import SuspendNotSupported

from mesh.base.errors import MeshError, explained
from node.base import replies
from node.cli.client import NodeError
from node.cli.commands.job.text import accept_warnings
from node.cli.console import Console
from node.cli.tui.calls import with_answer
from node.cli.tui.client import NodeClient
from node.cli.tui.dialogs import question_lines
from node.cli.tui.keys import Command
from node.cli.tui.messages import ShowPane
from node.cli.tui.panes.diff import diff_lines
from node.cli.tui.panes.inbox import WHOLE_BYTES_MAX
from node.cli.tui.panes.job_lines import (
    APPROVED_KINDS,
    WHOLE,
    brief_lines,
    check_job,
    inspector_lines,
    job_lines,
    known_shape,
    progress,
    quoted,
    state_word,
    step_lines,
)
from node.cli.tui.panes.line_view import DIM, YELLOW, Line
from node.cli.tui.panes.pane import ListPane

ORDER_S = 180.0
"""Time in which the node must answer an action."""
_NAMES = {
    "approve": "allow",
    "reject": "deny",
    "changes": "say",
    "say": "say",
    "accept": "apply",
    "pause": "stop",
    "resume": "resume",
    "cancel": "kill",
}
"""The command whose key an action has; the other actions are in the menu."""
_HINTED = ("approve", "reject", "changes", "accept", "retry", "resume")
_OPERATIONS = {"cancel": "job.cancel", "discard": "job.discard"}
_WITH_REASON = ("reject", "retry", "override", "discard")


class JobPane(ListPane):
    """The job that the subject names; its ``step``, if any, is chosen."""

    DEFAULT_CSS = "JobPane > .list { max-height: 40%; }"

    READ_S = 2.0
    """Time between two readings of the job."""

    def __init__(self, client: NodeClient, subject: dict[str, Any]) -> None:
        super().__init__(client)
        self._id: str = subject["job"]
        self._wanted = subject.get("step")
        self._job: replies.Job | None = None
        self._items: list[replies.InboxItem] = []
        self._read_steps: set[str | None] = set()
        self._page: tuple[str, Sequence[Line]] | None = None
        """Title and lines of a text that fills the pane."""

    async def follow(self) -> None:
        """Read the job and its inbox items."""
        job = await self.client.call(replies.JOB_SHOW, {"job": self._id})
        with known_shape():
            check_job(job)
        known = {item["id"]: item for item in self._items if item["complete"]}
        self._job, self._items = (
            job,
            [item for id_ in job["inbox"] if (item := known.get(id_) or await self._read_item(id_))],
        )
        self.set_trouble("")
        self.draw()
        if self._wanted:
            self.entries.go_to(self._wanted)
            self._wanted = None
            self.draw()

    async def _read_item(self, id_: str) -> replies.InboxItem | None:
        try:
            return next(iter(await self.client.call(replies.INBOX, {"id": id_, "whole_bytes": WHOLE_BYTES_MAX})), None)
        except NodeError:  # It has not reached this machine yet.
            return None

    @property
    def _step(self) -> replies.Step | None:
        return (
            next((step for step in self._job["steps"] if step["step"] == self.entries.item), None)
            if self._job
            else None
        )

    def draw(self) -> None:
        """Show the steps and the chosen one, or the text that was asked for."""
        if (job := self._job) is None:
            self.set_title("Job", self._id[:12])
            self.show_detail(None, [Line("reading…", DIM)])
            return
        self.entries.display = self._page is None
        if self._page is not None:
            self.set_title(self._page[0], job["title"])
            self.show_detail(self._page[0], self._page[1])
            return
        self.set_title(f"{state_word(job)} {progress(job)}", job["title"])
        self.entries.show(list(step_lines(job, self.entries.columns)))
        step = self._step
        if step is not None:
            self.show_detail(step["step"], inspector_lines(step))
        else:
            lines = job_lines(self.with_usual_project(job), self._items)
            self.show_detail(tuple(item["digest"] for item in self._items), lines)

    def commands(self) -> Iterator[Command]:
        """Begin an action of the chosen step or of the job, or look at a text."""
        job, step = self._job, self._step
        if self._page is not None:
            yield self.more_command()
            yield Command("back", "", self._close_page)
            return
        if job is not None:
            actions = list(self._actions(job, step))
            # Only the inbox has the choices about tests that failed before the job.
            if (job["gate"] or {}).get("red_start"):
                actions = [command for command in actions if command.name != "allow"]
            if self._items and not any(command.name == "allow" and not command.refused for command in actions):
                answer = self.opener("inbox", dict(self._items[0]))
                yield Command("allow", "Answer its request", answer, "answer")
            yield from sorted(actions, key=lambda command: bool(command.refused))
            yield self.more_command()
            yield from self._looks(job, step)
        yield Command("back", "", self.opener("jobs", {"job": self._id}))

    def _actions(self, job: replies.Job, step: replies.Step | None) -> Iterator[Command]:
        of_step = {action["do"] for action in step["actions"]} if step else set()
        for owner, actions in ((step, step["actions"] if step else ()), (None, job["actions"])):
            for action in actions:
                do = action["do"]
                label = action["label"]
                name = _NAMES.get(do, "")
                hint = do if do in _HINTED else ""
                # The key is the step's, even if the step refuses it.
                if owner is None and step and (do in of_step or do == "cancel"):
                    label += " (the whole job)"
                    name = hint = ""
                yield Command(name, label, partial(self._begin, job, owner, action), hint, action["refused"])

    def _looks(self, job: replies.Job, step: replies.Step | None) -> Iterator[Command]:
        if step is not None:
            has_task = bool(step["task"])
            if has_task:
                watch = partial(self.start_reading, partial(self._watch, job, step))
                yield Command("enter", "Watch its worker", watch, "watch")
            yield Command("" if has_task else "enter", "Read its brief", partial(self._show_brief, step), "brief")
        yield Command("" if step else "enter", "Read the plan", partial(self.start_reading, self._read_plan), "plan")
        if job["gate"]:
            yield Command("", "Edit the plan", self._edit, "edit")
        changes = partial(self.start_reading, partial(self._read_diff, step["step"] if step else None))
        yield Command("diff", "Show the changes", changes, "" if job["gate"] else "changes")

    def navigate(self, name: str) -> bool:
        """Move in the text that fills the pane, if there is one."""
        return self.detail.navigate(name) if self._page else super().navigate(name)

    def _show_brief(self, step: replies.Step) -> None:
        self._page = f"Brief of {step['step']}", brief_lines(step)
        self.draw()

    def _close_page(self) -> None:
        self._page = None
        self.draw()

    async def _read_plan(self) -> None:
        kind = ((self._job or {}).get("gate") or {}).get("kind")
        found = await self.client.call("job.show", {"job": self._id, "document": "spec" if kind == "spec" else "plan"})
        self._page = found["document"].capitalize(), quoted(found["text"])
        self.draw()

    async def _read_diff(self, step: str | None) -> None:
        found = await self.client.call("job.diff", {"job": self._id, "step": step}, timeout_s=ORDER_S)
        self._read_steps.add(step)
        lines = [Line(one, YELLOW) for one in found.get("cautions", ())]
        lines += diff_lines(found["diff"].encode(errors="replace"), self._id)
        rest = [Line(f"this is only the start; for all of it: hivemesh job diff {self._id[:12]}", YELLOW)] * found[
            "cut"
        ]
        self._page = f"Changes of {step}" if step else "Changes", [*lines, *rest] or [Line("no changes", DIM)]
        self.draw()

    async def _watch(self, job: replies.Job, step: replies.Step) -> None:
        try:
            await self.client.call(replies.TASK, {"task": step["task"]})
        except NodeError:
            self.tell(
                f"this machine does not have its output; on {job['name']}: hivemesh logs {str(step['task'])[:12]}",
                error=True,
            )
        else:
            self.post_message(
                ShowPane("worker", {"job": self._id, "step": step["step"], "task": step["task"], "node": step["node"]})
            )

    def _edit(self) -> None:
        """Leave the screen to the user's editor, as ``job revise edit`` does."""
        from node.cli.commands.job.orders import edit_document

        failure, console = "", Console(None, os.environ, quiet=True)
        console.home = self.client.home
        # A Ctrl-C just before or after the editor must not end the screen.
        on_interrupt = signal.signal(signal.SIGINT, lambda *_: None)
        try:
            with self.app.suspend():
                try:
                    edit_document(console, self._id)
                except MeshError as error:
                    failure = explained(error)
                except KeyboardInterrupt as interrupt:
                    failure = f"the editor ended after Ctrl-C; {str(interrupt) or 'nothing was changed'}"
        except SuspendNotSupported:
            failure = f"this terminal cannot run an editor; use hivemesh job revise edit {self._id[:12]}"
        finally:
            signal.signal(signal.SIGINT, on_interrupt)
        if failure:
            self.tell(failure, error=True)
        self.reload()

    def _begin(self, job: replies.Job, step: replies.Step | None, action: replies.Action) -> None:
        """Ask for what an action of a step or of the job needs. It stays bound to what was shown."""
        do = action["do"]
        name = step["step"] if step else None
        args = {"job": self._id, "step": name, "verb": do, "digest": (job["gate"] or {}).get("digest")}
        question, send = (
            f"{action['label']}{f' ({name})' if name else ''}",
            partial(self._send, _OPERATIONS.get(do, "job.order")),
        )
        if do == "approve":
            self._approve()
        elif do == "accept":
            self._ask_accept(job)
        elif action["needs"] == "text":
            self.ask_text(f"{question}:", lambda text: text.strip() and send(args | {"text": text}))
        elif do in _WITH_REASON:
            self.ask_text(f"{question}? A reason, if you like:", lambda text: send(args | {"text": text}))
        else:
            self.confirm(f"{question}?", partial(send, args))

    def _approve(self) -> None:
        gate = next((item for item in self._items if item["kind"] in APPROVED_KINDS and item["complete"]), None)
        if gate is None:
            self.tell(
                f"what you would approve is not shown here in full; see hivemesh job show {self._id[:12]}", error=True
            )
        elif self._detailed != tuple(item["digest"] for item in self._items) or not self.detail.end_drawn:
            self.entries.go_to(WHOLE)
            self.draw()
            self.tell("not approved: read it to its end first (Space)", error=True)
        else:
            args = {"id": gate["id"], "digest": gate["digest"], "answer": "allow", "verb": "approve"}
            self.confirm("Approve this?", partial(self._send, "inbox.answer", args), "enter")

    def _send(self, operation: str, args: Mapping[str, Any]) -> None:
        self._page = None

        async def send() -> None:
            try:
                found = await self.client.call(operation, args, timeout_s=ORDER_S)
            finally:
                self.reload()
            if found.get("at_next_call") is False:
                self.tell("the message waits until the step's agent can take it; Cancel stops the step")
            else:
                self.tell(f"{args['verb']}: done")

        self.start(send)

    def _ask_accept(self, job: replies.Job) -> None:
        """Ask before a merge; the change with which an agent has updated the job is shown first."""
        update = job.get("update")
        if isinstance(update, dict) and update.get("files") and update.get("step") not in self._read_steps:
            self.start_reading(partial(self._read_diff, update.get("step")))
            self.tell("an agent fitted the job to your new commits; read this, then Esc and Y")
            return
        args = {"job": self._id, "updated": job.get("line")}
        self.confirm(f"Accept into {job['base']['branch'] or 'HEAD'}?", partial(self._accept, job, args))

    def _accept(self, job: replies.Job, args: Mapping[str, object]) -> None:
        async def send() -> None:
            try:
                found = await self.client.call("job.accept", args, timeout_s=None)
            except NodeError as refusal:
                self._page = None
                if refusal.question is None:
                    raise
                self._ask(job, args, refusal.question)
                return
            finally:
                self.reload()
            warnings = [Line(one, YELLOW) for one in accept_warnings(found)]
            self._page = (f"accepted {progress(job)}", warnings) if warnings else None
            is_merged = found["state"] == "accepted"
            self.tell(f"accepted into {found['branch']}" if is_merged else "it is being updated; accept it afterwards")

        self._page = (
            ("Accept", [Line("the branch has moved; testing the merge…", DIM)]) if job["base"].get("moved") else None
        )
        self.draw()
        self.start(send)

    def _ask(self, job: replies.Job, args: Mapping[str, object], question: replies.Question) -> None:
        """Ask a question of the node. Its keys are capitals, so that a held ``y`` does not answer it."""
        self._page = "Accept", [Line(text, YELLOW) for text in question_lines(question)]
        ways = {}
        for choice in question["choices"]:
            ways[choice[0].upper()] = partial(self._accept, job, with_answer(args, question, {"choice": choice}))
        self.ask_key("  ".join(f"{choice[0].upper()} {choice}" for choice in question["choices"]), ways)
