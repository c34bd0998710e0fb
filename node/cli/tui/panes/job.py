"""Main pane with one job: its steps by stage, the chosen one in full, and the actions that the node lists for them.

A gate is approved as its inbox item, with the digest of the text that is on the screen, and only after its last line
was.
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, ClassVar

from textual import events
from textual.app import SuspendNotSupported

from mesh.base.errors import MeshError
from node.cli.client import NodeError
from node.cli.console import Console
from node.cli.jobs.accept_text import accept_warnings
from node.cli.tui.client import NodeClient
from node.cli.tui.messages import ShowPane
from node.cli.tui.panes.diff import diff_lines
from node.cli.tui.panes.inbox import WHOLE_BYTES_MAX
from node.cli.tui.panes.job_lines import (
    ACTION_KEYS,
    APPROVED_KINDS,
    WHOLE,
    Row,
    action_lines,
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
from node.cli.tui.panes.pane import ListPane, explained

READ_S = 2.0
"""Time between two readings of the job."""
ORDER_S = 180.0
"""Time in which the node must answer an action."""
_BY_KEY = {key: do for do, key in ACTION_KEYS.items()} | {"s": "say", "z": "pause", "u": "resume"}
"""With the keys of earlier versions."""
_OPERATIONS = {"cancel": "job.cancel", "discard": "job.discard"}
_CONFIRMED_BY = {"runs_later": "yes_executes", "claimed": "ignore_claims", "stale_token": "ignore_claims"}
"""By the reason for which a job is not accepted: the argument that confirms it."""
_WITH_REASON = ("reject", "retry", "override", "discard")


class JobPane(ListPane):
    """The job that the subject names; its ``step``, if any, is chosen, and ``menu`` begins with the actions."""

    HELP: ClassVar[Any] = (
        *ListPane.DETAIL_KEYS,
        ("Enter", "watch the step's worker"),
        ("b", "the step's brief"),
        ("p", "the plan"),
        ("d", "the changes"),
        ("f", "flip between the job and the step"),
        (".", "all actions"),
        ("a c x", "at a gate: approve, ask for changes, reject"),
        ("e", "at a gate: edit the plan"),
        ("B R", "at a gate: go back, think again"),
        ("i", "say something to the lead or the step"),
        ("y", "answer its request in the inbox"),
        ("Z C", "pause, resume"),
        ("r o", "retry, override"),
        ("U", "merge the newest work into the step"),
        ("F N", "finish; have a lead plan the rest"),
        ("A m", "accept, ask for more"),
        ("X D", "cancel, discard"),
        ("q Esc", "back"),
    )
    DEFAULT_CSS = "JobPane > .list { max-height: 40%; }"

    def __init__(self, client: NodeClient, subject: dict[str, Any]) -> None:
        super().__init__(client)
        self._id: str = subject["job"]
        self._wanted = subject.get("step")
        self._job: Row | None = None
        self._items: list[Row] = []
        self._flipped = ""
        self._read_steps: set[str | None] = set()
        self._page: tuple[str, Sequence[Line]] | None = None
        """Title and lines of a text that fills the pane."""
        self._is_menu = bool(subject.get("menu"))

    async def follow(self) -> None:
        """Read the job and its inbox items again and again."""
        while True:
            job = await self.client.call("job.show", {"job": self._id})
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
            await asyncio.sleep(READ_S)

    async def _read_item(self, id_: str) -> Row | None:
        try:
            return next(iter(await self.client.call("inbox", {"id": id_, "whole_bytes": WHOLE_BYTES_MAX})), None)
        except NodeError:  # It has not reached this machine yet.
            return None

    @property
    def _step(self) -> Row | None:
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
            self.set_keys("Space more  q back")
            return
        self.set_title(f"{state_word(job)} {progress(job)}", job["title"])
        self.entries.show(list(step_lines(job, self.entries.columns)))
        step = self._step
        if self._is_menu:
            self.show_detail("actions", list(action_lines((step or job)["actions"])))
        elif step is not None:
            self.show_detail(step["step"], inspector_lines(step))
        else:
            self.show_detail(tuple(item["digest"] for item in self._items), job_lines(job, self._items))
        allowed = [one["do"] for one in (step or job)["actions"] if not one["refused"]]
        allowed += [one["do"] for one in job["actions"] if one["do"] == "accept" and not one["refused"]]
        first = [
            f"{ACTION_KEYS[do]} {do}"
            for do in ("approve", "changes", "reject", "accept", "retry", "resume")
            if do in allowed
        ]
        looks = (
            ["Enter watch", "b brief"]
            if step
            else ["y answer"] * bool(self._items and "approve" not in allowed) + ["e edit"] * bool(job["gate"])
        )
        self.set_keys("  ".join([*first, ". actions", *looks, "p plan", "d diff", "Space more", "q back"]))

    def moved(self) -> None:
        """Show the newly chosen step."""
        self._is_menu = False
        self.draw()

    def press(self, key: str, event: events.Key) -> bool:
        """Scroll, look at a text, or begin an action."""
        job, step = self._job, self._step
        if key in ("q", "escape") and (self._page or self._is_menu):
            self._page, self._is_menu = None, False
        elif key in ("q", "escape"):
            self.post_message(ShowPane("jobs", {"job": self._id}))
        elif self._page is not None:
            return super().press(key, event) or self.detail.navigate(key)
        elif job is None:
            return False
        elif key in _BY_KEY:
            self._is_menu = False
            self._begin(job, step, _BY_KEY[key])
        elif not self._look(job, step, key):
            return super().press(key, event)
        self.draw()
        return True

    def _look(self, job: Row, step: Row | None, key: str) -> bool:
        if key == ".":
            self._is_menu = not self._is_menu
        elif key == "f":
            self._is_menu = False
            self.entries.go_to(WHOLE if step else self._flipped or next((one["step"] for one in job["steps"]), WHOLE))
            self._flipped = step["step"] if step else ""
        elif key == "b" and step is not None:
            self._page = f"Brief of {step['step']}", brief_lines(step)
        elif key == "p":
            self.start_reading(self._read_plan)
        elif key == "d":
            self.start_reading(partial(self._read_diff, step["step"] if step else None))
        elif key == "e":
            self._edit()
        elif key == "y" and self._items:
            self.post_message(ShowPane("inbox", dict(self._items[0])))
        elif key == "enter" and step is not None and step["task"]:
            self.start_reading(partial(self._watch, job, step))
        elif key == "enter":
            self.tell("this step has no task yet" if step else "choose a step to watch its worker")
        else:
            return False
        return True

    async def _read_plan(self) -> None:
        kind = ((self._job or {}).get("gate") or {}).get("kind")
        found = await self.client.call("job.show", {"job": self._id, "document": "spec" if kind == "spec" else "plan"})
        self._page = found["document"].capitalize(), quoted(found["text"])
        self.draw()

    async def _read_diff(self, step: str | None) -> None:
        found = await self.client.call("job.diff", {"job": self._id, "step": step}, timeout_s=ORDER_S)
        self._read_steps.add(step)
        rest = [Line(f"this is only the start; for all of it: hivemesh job diff {self._id[:12]}", YELLOW)] * found[
            "cut"
        ]
        self._page = (
            f"Changes of {step}" if step else "Changes",
            [*diff_lines(found["diff"].encode(errors="replace"), self._id), *rest] or [Line("no changes", DIM)],
        )
        self.draw()

    async def _watch(self, job: Row, step: Row) -> None:
        try:
            await self.client.call("task", {"task": step["task"]})
        except NodeError:
            self.tell(
                f"this machine does not have its output; on {job['name']}: hivemesh logs {step['task'][:12]}",
                error=True,
            )
        else:
            self.post_message(
                ShowPane("worker", {"job": self._id, "step": step["step"], "task": step["task"], "node": step["node"]})
            )

    def _edit(self) -> None:
        """Leave the screen to the user's editor, as ``job edit`` does."""
        from node.cli.jobs.job_orders import edit_document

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

    def _begin(self, job: Row, step: Row | None, do: str) -> None:
        """Ask for what an action needs. It is the chosen step's if that lists it, and stays bound to what was shown."""
        of_step = next((one for one in step["actions"] if one["do"] == do), None) if step else None
        action = of_step or next(
            (one for one in job["actions"] if one["do"] == do and not (step and do == "cancel")), None
        )
        if action is None or action["refused"]:
            self.tell(action["refused"] if action else f"{do} does not apply here; . lists the actions", error=True)
            return
        name = step["step"] if step and of_step else None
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
            self.ask_text(
                f"{question}? A reason, if any, then Enter; Esc cancels:", lambda text: send(args | {"text": text})
            )
        else:
            self.ask_key(f"{question}? y yes", {"y": partial(send, args)})

    def _approve(self) -> None:
        gate = next((item for item in self._items if item["kind"] in APPROVED_KINDS and item["complete"]), None)
        if gate is None:
            self.tell(f"the gate is not shown here in full; see hivemesh job show {self._id[:12]}", error=True)
        elif self._detailed != tuple(item["digest"] for item in self._items) or not self.detail.end_drawn:
            self.entries.go_to(WHOLE)
            self.tell("not approved: read it to its end first (Space)", error=True)
        else:
            self.ask_key(
                "Approve this? y yes",
                {
                    "y": partial(
                        self._send,
                        "answer",
                        {"id": gate["id"], "digest": gate["digest"], "answer": "allow", "verb": "approve"},
                    )
                },
            )

    def _send(self, operation: str, args: Mapping[str, Any]) -> None:
        self._page = None

        async def send() -> None:
            try:
                await self.client.call(operation, args, timeout_s=ORDER_S)
            finally:
                self.reload()
            self.tell(f"{args['verb']}: done")

        self.start(send)

    def _ask_accept(self, job: Row) -> None:
        """Ask before a merge; the change with which an agent has updated the job is shown first."""
        update = job.get("update")
        if isinstance(update, dict) and update.get("files") and update.get("step") not in self._read_steps:
            self.start_reading(partial(self._read_diff, update.get("step")))
            self.tell("an agent fitted the job to your new commits; read this, then q and A")
            return
        self.ask_key(f"Accept into {job['base']['branch'] or 'HEAD'}? y yes", {"y": partial(self._accept, job, {})})

    def _accept(self, job: Row, options: Mapping[str, bool]) -> None:
        async def send() -> None:
            try:
                found = await self.client.call("job.accept", {"job": self._id, **options}, timeout_s=None)
            except NodeError as refusal:
                self._page = None
                self._offer_ways(job, options, refusal)
                return
            finally:
                self.reload()
            warnings = [Line(one, YELLOW) for one in accept_warnings(found)]
            self._page = (f"accepted {progress(job)}", warnings) if warnings else None
            is_merged = found["state"] == "accepted"
            self.tell(f"accepted into {found['branch']}" if is_merged else "it is being updated; accept it when ready")

        self._page = (
            ("Accept", [Line("the branch has moved; testing the merge…", DIM)]) if job["base"].get("moved") else None
        )
        self.start(send)

    def _offer_ways(self, job: Row, options: Mapping[str, bool], refusal: NodeError) -> None:
        """Ask how to go on after a refused merge; raises the refusal if nothing here helps."""
        may_have_moved = job["base"].get("moved") or not job.get("repository")
        if refusal.reason == "check_failed":
            question, ways = "u have an agent fix it  Y accept it all the same", {"u": "update", "Y": "no_check"}
        elif refusal.reason == "conflict" and may_have_moved:
            question, ways = "Have an agent resolve it? u yes", {"u": "update"}
        elif refusal.reason in _CONFIRMED_BY:
            question, ways = "Accept it all the same? Y yes", {"Y": _CONFIRMED_BY[refusal.reason]}
        else:
            raise refusal
        if any(name in options for name in ways.values()):
            raise refusal
        self._page = "Accept", [Line(refusal.message, YELLOW)]
        self.ask_key(question, {key: partial(self._accept, job, {**options, name: True}) for key, name in ways.items()})
