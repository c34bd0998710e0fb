"""The actions of tasks: run a command, delegate a prompt, write to that agent, and apply or undo a result."""

from __future__ import annotations

import os
import re
import shlex
from contextlib import suppress
from functools import partial

from mesh.base.errors import MeshError
from node.base import replies
from node.base.agents.registry import names_with
from node.cli.console import counted
from node.cli.table import machine
from node.cli.tui.calls import Calls, Host, some
from node.cli.tui.dialogs import Alert, Confirmation, Field, Form
from node.cli.tui.state import Row
from node.cli.tui.tree import Entry

PROMPT_ROWS = 8
ANY, LAST_USED = "any", "last used"
_SHELL_SYNTAX = re.compile(r"[|&;<>()$`*?~\[\n]|^\w+=")


def command_words(text: str) -> list[str]:
    """Split a typed command; one with pipes, variables or the like is left to the shell of its machine."""
    with suppress(ValueError):
        if not _SHELL_SYNTAX.search(text):
            return shlex.split(text)
    return ["sh", "-c", text]


def applied_text(found: Row) -> str:
    """Say what ``apply`` has done, with all that it deleted, kept or set aside."""
    parts = [f"resolve the conflicts in {some(found['conflicts'])}"] if found.get("conflicts") else []
    parts += found.get("notes", ())
    if not found["files"]:
        has = "has none of these changes" if found["undone"] else "already has all these changes"
        return "; ".join([*parts, f"{found['top']} {has}"])
    parts += [f"{'undone' if found['undone'] else 'applied'}: {counted(len(found['files']), 'file')} in {found['top']}"]
    parts += [] if found["undone"] else ["not committed; u undoes it"]
    if copy := found.get("set_aside"):
        parts.append(f"to bring back {some(copy['files'])}: hivemesh undo {copy['id']}")
    named = {"deleted": "deleted", "now_ignored": "kept, now ignored", "not_deleted": "not in your sparse checkout"}
    return "; ".join(parts + [f"{words}: {some(found[name])}" for name, words in named.items() if found.get(name)])


class TaskActions(Calls):
    """They call what ``run``, ``delegate``, ``say`` and ``apply`` call."""

    def __init__(self, app: Host) -> None:
        super().__init__(app)
        self._drafts: dict[str, Field] = {}
        """The main field of each form outlives it, so that a text is kept until a task has it."""

    async def run(self, entry: Entry | None) -> None:
        """Ask for a command."""
        await self._ask_task("run", "Run a command", Field("text", "command", needed=True), [], entry)

    async def delegate(self, entry: Entry | None) -> None:
        """Ask for a prompt."""
        more = [
            Field("agent", "agent", choices=(LAST_USED, *names_with("task"))),
            Field("model", "model", placeholder="optional"),
        ]
        await self._ask_task(
            "delegate", "Delegate", Field("text", "prompt", needed=True, rows=PROMPT_ROWS), more, entry
        )

    async def _ask_task(
        self, operation: str, heading: str, text: Field, more: list[Field], entry: Entry | None
    ) -> None:
        machines = {name: machine(row) for name, row in self._machines().items() if row["node"] != self._state.me["id"]}
        if not machines:
            await self._app.ask(Alert("No other machine of yours is live and takes tasks. To add one, press A."))
            return
        machines |= {ANY: ANY} if len(machines) > 1 else {}

        def start(values: dict[str, str]) -> None:
            args: replies.TaskArgs = {"node": machines[values["node"]], "cwd": self._path(values["cwd"])}
            args |= {"tree": values["tree"] != "none", "detach": True, "asks": True}
            args |= {"ref": "HEAD"} if values["tree"] == "committed only" else {}
            if operation == "run":
                args |= {"argv": command_words(values["text"])}
            else:
                args |= {"prompt": values["text"], "model": values["model"] or None}
                args |= {} if values["agent"] == LAST_USED else {"agent": values["agent"]}
            self._call(operation, args, partial(self._started, operation))

        fields = [
            self._drafts.setdefault(operation, text),
            Field("node", "machine", choices=list(machines)),
            *more,
            Field("cwd", "folder", self._folder(entry), needed=True),
            Field("tree", "files", choices=("as they are", "committed only", "none")),
        ]
        about = "It works on a copy of your files. Nothing changes here before you apply it."
        await self._app.ask(Form(heading, "start", fields, about), start)

    def _started(self, draft: str, task: replies.Task, inputs: int) -> None:
        self._drafts.pop(draft, None)
        self._state.keep(task)
        self._app.show_task(task, inputs)

    async def _say_to_task(self, entry: Entry) -> None:
        """Write to a delegated agent: by mail while it works, and afterwards as a task that continues it."""
        id_ = entry.task["task"]

        def say(text: str, task: replies.Task, _: int) -> None:
            if task["state"] == "running":
                self._call("mail.send", {"to": id_, "text": text}, sent)
            elif missing := [name for name in task.get("env") or () if name not in os.environ]:
                self._app.tell(f"the task needs {some(missing)}; export it and open the screen again", error=True)
            else:
                lent = [f"{name}={os.environ[name]}" for name in task.get("env") or ()]
                args = {"task": id_, "text": text, "detach": True, "env": lent, "asks": True}
                self._call(replies.SAY, args, partial(self._started, id_))

        def sent(found: Row, _: int) -> None:
            self._drafts.pop(id_, None)
            self._app.tell(f"{found['state']}: your message; {found['reason'] or 'it is read at the next tool call'}")

        field = self._drafts.setdefault(id_, Field("text", "message", needed=True))
        await self._app.ask(
            Form(f"Say to {self._named(entry)}", "send", [field]),
            lambda values: self._call(replies.TASK, {"task": id_}, partial(say, values["text"])),
        )

    def _dismiss(self, entry: Entry) -> None:
        def dismissed(found: Row, _: int) -> None:
            self._state.ready = [one for one in self._state.ready if one["id"] != found["task"]]
            self._app.tell("dismissed; / finds the task, and it can still be applied")
            self._app.draw()

        self._call("inbox.dismiss", {"task": entry.task["task"]}, dismissed)

    async def _do_apply(self, entry: Entry) -> None:
        text = f"Apply the changes of {self._named(entry)} to your work tree? Nothing is committed."
        await self._app.ask(Confirmation("Apply", text), lambda _: self._apply(entry, undo=False))

    async def _do_undo(self, entry: Entry) -> None:
        text = f"Take the changes of {self._named(entry)} out of your work tree again?"
        await self._app.ask(Confirmation("Undo", text), lambda _: self._apply(entry, undo=True))

    def _apply(self, entry: Entry, *, undo: bool) -> None:
        id_ = entry.row.get("task") or entry.session["terminal"]

        async def done(found: Row) -> None:
            if not entry.row.get("terminal"):
                with suppress(MeshError, OSError):
                    self._state.keep(await self._app.client.call(replies.TASK, {"task": id_}))
            self._app.tell(applied_text(found))
            self._app.draw()

        def send(target: str) -> None:
            args: replies.ApplyArgs = {"task": target, "undo": undo, "cwd": self._app.folder}
            self._call("apply", args, lambda found, _: self._app.start(partial(done, found)))

        def send_for(task: replies.Task, _: int) -> None:
            outcome = task.get("outcome")
            send((outcome and outcome["task"]) or str(id_))

        if entry.kind != "ready" and entry.row.get("agent") and not entry.row.get("terminal"):
            # Any turn stands for its conversation, whose figures its pane shows.
            self._call(replies.TASK, {"task": id_, "outcome": True}, send_for)
        else:
            send(str(id_))
