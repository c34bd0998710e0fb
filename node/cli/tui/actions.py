"""Carries out the actions of a row: asks what they need, and calls the operation that the command line calls."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from mesh.base.errors import MeshError
from mesh.base.ids import short_session
from mesh.base.quantities import read_usd
from node.base import replies
from node.base.agents.registry import names_with
from node.cli.console import counted
from node.cli.shared.sessions.fleet_table import is_paused
from node.cli.table import machine
from node.cli.tui.calls import Host
from node.cli.tui.client import error_text
from node.cli.tui.dialogs import Alert, Confirmation, Field, Form
from node.cli.tui.state import Row
from node.cli.tui.stop_actions import StopActions
from node.cli.tui.task_actions import TaskActions
from node.cli.tui.tree import Entry, actions_of, is_task

AGENTS = ("shell", *names_with("terminal"))
GOAL_ROWS = 10
_UNREAD = ("queued", "handed")
_AFTER_TURN = "after its turn"
QUEUED_S = 2.0
"""Time between two looks at a message that waits for its session."""
_WITH_TEXT = ("say", "deny", "rename", "role")


def _id(row: replies.Session) -> str:
    return str(row.get("terminal") or row["session"])


def _why_not(do: str, entry: Entry) -> str:
    """Explain an action that a row does not list."""
    if do in ("allow", "deny"):
        return f"{entry.name} asks for nothing"
    if do == "stop" and "at_limit" in entry.row.get("health", ()):
        return f"{entry.name} is paused by a spending limit; allow more in the inbox"
    if do == "resume":
        return f"{entry.name} is not paused"
    if do == "stop" and any(one["do"] == "resume" for one in entry.row.get("actions", ())):
        return f"{entry.name} is paused already; C resumes it"
    if do in ("rename", "restart", "kill", "rm") and entry.kind == "session" and not entry.row.get("terminal"):
        return f"{entry.name} runs in no terminal of HiveMesh; Open in the menu leads to its own"
    if do == "say" and entry.row.get("terminal") and not entry.row.get("session"):
        return f"{entry.name} takes no messages now; type in its terminal, which Enter opens from the list"
    if do == "apply" and (result := entry.row.get("result")) and not result["files_changed"]:
        return "this task changed no files"
    return f"that does not apply to {entry.name} now; . lists what does"


class Actions(TaskActions, StopActions):
    """The actions. Each is bound to the row as it was when its key was pressed, whatever the list does meanwhile."""

    def __init__(self, app: Host) -> None:
        super().__init__(app)
        self._goal = Field("text", "goal", needed=True, rows=GOAL_ROWS)
        """It outlives its form, so that a draft is kept until a job has it."""

    async def perform(self, do: str, entry: Entry | None) -> None:
        """Begin an action, or say why the node refuses it."""
        if entry is None or entry.kind == "group":
            await self._refuse(do, "choose a session first")
            return
        action = next((action for action in actions_of(entry, self._state) if action["do"] == do), None)
        if action is None or action["refused"]:
            await self._refuse(do, str(action["refused"]) if action else _why_not(do, entry))
        else:
            await getattr(self, f"_do_{do}")(entry)

    async def _refuse(self, do: str, reason: str) -> None:
        if do in _WITH_TEXT:
            await self._app.ask(Alert(reason))
        else:
            self._app.tell(reason, error=True)

    async def _do_open(self, entry: Entry) -> None:
        if entry.row.get("terminal"):
            await self._app.open_pane("terminal", entry)
            return
        self._call(
            "open",
            {"terminal": _id(entry.session)},
            lambda way, inputs: self._app.start(partial(self._follow, way, entry, inputs)),
        )

    async def _follow(self, way: Row, entry: Entry, inputs: int) -> None:
        """Go to a session outside our terminals as ``open`` does: by its window, by its pane of tmux, or by a command
        to type.
        """
        import trio

        from node.terminals.reach.commands import command_text
        from node.terminals.reach.focus import focus

        for pid in way["pids"]:
            if window := await asyncio.to_thread(trio.run, partial(focus, pid, os.environ)):
                self._app.tell(f"focused {entry.name} in {window}")
                return
        if not way["enter"]:
            self._app.tell(
                ": ".join(part for part in (way["why"], way["words"] and command_text(way["words"])) if part),
                error=not way["words"],
            )
        else:
            self._app.expect(entry.key, inputs)

    async def _do_show(self, entry: Entry) -> None:
        if entry.kind == "item":
            await self._app.open_pane("inbox", entry)
        elif entry.kind == "ready" and not entry.row.get("task"):
            self._app.show_job(str(entry.row.get("job")))
        else:
            await self._app.open_pane("task" if is_task(entry) else "conversation", entry)

    async def _do_diff(self, entry: Entry) -> None:
        await self._app.open_pane("diff", entry)

    async def _do_record(self, entry: Entry) -> None:
        from node.cli.commands.session.record.command import period_of, record_session, recorded_text
        from node.cli.commands.session.record.output import check_target, free_name

        async def record(path: str, since: str, *, replaces: bool = False) -> None:
            try:
                if check_target(path) and not replaces:
                    await self._app.ask(
                        Confirmation("Replace", f"Replace {path}?"),
                        lambda _: self._app.start(partial(record, path, since, replaces=True)),
                    )
                    return
                self._app.tell(f"recording {self._named(entry)}")
                found = await asyncio.to_thread(
                    record_session, self._app.client.home, str(entry.session["session"]), path, period_of(since, None)
                )
                self._app.tell(recorded_text(found))
            except MeshError as error:
                self._app.tell(error_text(error), error=True)

        def start(values: dict[str, str]) -> None:
            self._app.start(
                partial(
                    record,
                    os.path.join(self._app.folder, os.path.expanduser(values["file"].strip())),
                    values["since"].strip(),
                )
            )

        fields = [
            Field("file", "file", free_name(self._app.folder, entry.name), needed=True),
            Field("since", "since", placeholder="optional, such as 1h"),
        ]
        about = "Prompts, edits, commands and errors as .gif, .svg or .cast, without idle time and recognised secrets."
        await self._app.ask(Form(f"Record {self._named(entry)}", "record", fields, about), start)

    async def _do_say(self, entry: Entry) -> None:
        if is_task(entry):
            await self._say_to_task(entry)
            return

        args: Row = {}
        if is_paused(entry.session):
            args["resume"] = True
        fields = [Field("text", "message", needed=True)]
        if entry.session["status"] != "your_turn":
            fields.append(Field("when", "when", choices=("now", _AFTER_TURN)))
        about = ""
        if "at_limit" in entry.session["health"]:
            about = "A spending limit is reached. No tool call can run until you allow more in the inbox."

        def send(values: Row) -> None:
            chosen = {"text": values["text"], "after_turn": values.get("when") == _AFTER_TURN}
            self._say(entry, args | chosen, form=(entry.key, values))

        await self._app.ask(
            Form(f"Say to {self._named(entry)}", "send", self._refilled(entry.key, fields), about), send
        )

    def _say(self, entry: Entry, args: Row, form: tuple[str, Row] | None = None) -> None:
        def said(found: Row, _: int) -> None:
            self._tell_of_message(entry, found)
            if found["state"] in _UNREAD:
                self._app.start(partial(self._follow_message, entry, found["message"], self._app.inputs))

        names = {key: entry.session[key] for key in ("node", "agent", "session")}
        self._call("say.session", {**names, "typed": True, **args}, said, form=form)

    def _tell_of_message(self, entry: Entry, found: Row) -> None:
        reason = f": {found['reason']}" if found["reason"] else ""
        text = f"{found['state']}: your message to {self._named(entry)}{reason}"
        if found.get("resumed"):
            text += "; it is resumed"
        self._app.tell(text, error=found["state"] == "dropped")

    async def _follow_message(self, entry: Entry, message: str, inputs: int) -> None:
        """Replace the notice of a queued message when that ends; after a key, tell only of a drop."""
        args = {"node": entry.row["node"], "message": message}
        found: list[Row] = [{"state": "queued"}]
        while found and found[0]["state"] in _UNREAD:
            await asyncio.sleep(QUEUED_S)
            with suppress(MeshError, OSError):
                found = (await self._app.client.call("say.list", args))["messages"]
        if found and (inputs == self._app.inputs or found[0]["state"] == "dropped"):
            self._tell_of_message(entry, found[0])
        elif inputs == self._app.inputs:
            self._app.tell(f"your message to {self._named(entry)} is no longer queued")

    async def _do_allow(self, entry: Entry) -> None:
        """Show the request, since only one that is on the screen is answered."""
        await self._app.open_pane("inbox", entry)

    _do_deny = _do_allow

    async def _do_compact(self, entry: Entry) -> None:
        question = Confirmation(
            "Compact", f"Send /compact to {self._named(entry)}? The agent replaces its context by a summary."
        )
        await self._app.ask(question, lambda _: self._say(entry, {"text": "/compact"}))

    async def _do_move(self, entry: Entry) -> None:
        machines = {name: row for name, row in self._machines().items() if row["node"] != entry.row["node"]}
        if not machines:
            self._app.tell(
                "no other machine of yours is live and takes tasks; add one: hivemesh machine pair", error=True
            )
            return

        def move(values: dict[str, str]) -> None:
            self._app.tell(f"moving {entry.name} to {values['node']}")
            args = {"session": entry.session["session"], "node": machine(machines[values["node"]])}
            self._call("session.move", args, f"moved {entry.name} to {values['node']}")

        about = "The agent ends here after its turn, and resumes there with its conversation and its work tree."
        await self._app.ask(
            Form(f"Move {self._named(entry)}", "move", [Field("node", "to", choices=list(machines))], about), move
        )

    async def _do_rename(self, entry: Entry) -> None:
        form = Form(
            f"Rename {self._named(entry)}",
            "rename",
            [Field("name", "name", entry.row.get("terminal_name") or "", needed=True)],
        )
        await self._app.ask(
            form,
            lambda values: self._call(
                "terminal.rename", {"terminal": _id(entry.session), **values}, f"renamed to {values['name']}"
            ),
        )

    async def _do_role(self, entry: Entry) -> None:
        row, old = entry.session, entry.row.get("role") or ""

        def bound(found: Row, _: int) -> None:
            before = "".join(
                f"; before it was {short_session(one['session'])} on {one['name']}" for one in found["taken_from"]
            )
            self._app.tell(f"{self._named(entry)} is {found['role']}{before}")

        def set_role(values: dict[str, str]) -> None:
            if values["role"].strip():
                self._call("mail.role.bind", {"role": values["role"], "session": row["session"]}, bound)
            elif old:
                self._call("mail.role.free", {"role": old, "session": row["session"]}, f"{old} is free")

        about = "Mail to this name reaches the session, also after /clear." + " An empty name frees the role." * bool(
            old
        )
        await self._app.ask(
            Form(
                f"Role of {self._named(entry)}", "set", [Field("role", "role", old, placeholder="such as impl")], about
            ),
            set_role,
        )

    async def _do_restart(self, entry: Entry) -> None:
        def restart(_: object) -> None:
            self._call(
                "terminal.restart",
                {"terminal": _id(entry.session), "yes": entry.status != "ended"},
                f"restarted {self._named(entry)}",
            )

        if entry.status == "ended":
            restart(None)
        else:
            await self._app.ask(
                Confirmation(
                    "Restart", f"End {self._named(entry)} and start it again? An agent resumes its session.", "R"
                ),
                restart,
            )

    async def _do_kill(self, entry: Entry) -> None:
        row = entry.session
        operation, args = (
            ("cancel", {"task": row["task"]}) if is_task(entry) else ("terminal.kill", {"terminal": _id(row)})
        )
        question = Confirmation("End", f"End {self._named(entry)} with all its processes?", "x")
        await self._app.ask(
            question,
            lambda _: self._call(
                operation, args, f"{'cancelling' if operation == 'cancel' else 'ended'} {self._named(entry)}"
            ),
        )

    async def _do_rm(self, entry: Entry) -> None:
        if entry.kind == "ready":
            self._dismiss(entry)
            return

        def removed(found: Row, _: int) -> None:
            self._app.leave(entry)
            aside = (
                f"; to bring back its files: hivemesh undo {found['set_aside']['id']}" if found.get("set_aside") else ""
            )
            self._app.tell(
                f"removed {self._named(entry)}"
                + (f"; to get its changes: git fetch {found['kept']}" if found["kept"] else "")
                + aside
            )

        def remove(values: dict[str, str]) -> None:
            args = {
                "terminal": _id(entry.session),
                "worktree": values["tree"] != "keep",
                **({"force": True} if values["tree"] == "force" else {}),
            }
            self._call("terminal.remove", args, removed)

        about = (
            "The terminal is ended and forgotten. A work tree that was made for it can go too, "
            "by force also with uncommitted work, which is kept under a ref. Its branch stays."
        )
        await self._app.ask(
            Form(
                f"Remove {self._named(entry)}",
                "remove",
                [Field("tree", "work tree", choices=("keep", "remove", "force"))],
                about,
            ),
            remove,
        )

    async def close_all(self) -> None:
        """End all terminals of this machine."""
        here = (row for row in self._state.rows if row["node"] == self._state.me["id"] and row["status"] != "ended")
        names = sorted({str(row["terminal_name"]) for row in here if row.get("terminal")})
        if not names:
            self._app.tell("no terminal runs on this machine")
            return
        question = Confirmation(
            "End all", f"End {counted(len(names), 'terminal')} on {self._state.me['name']}: {', '.join(names)}?", "Q"
        )
        await self._app.ask(
            question, lambda _: self._call("terminal.close_all", {}, f"ended {counted(len(names), 'terminal')}")
        )

    async def hold(self) -> None:
        """Put the fleet on hold, or end the hold that the bottom line shows; the answer applies to what was asked."""
        if self._state.held() == "HELD":
            operation, question = (
                "fleet.release",
                Confirmation("End the hold", "End the hold, so that the waiting tasks start?"),
            )
        else:
            operation, question = (
                "hold.on",
                Confirmation(
                    "Hold", "Put the fleet on hold? Nothing new starts on any machine; what has begun finishes."
                ),
            )
        await self._app.ask(question, lambda _: self._call(operation, {"wide": True}, self._tell_hold))

    def _tell_hold(self, found: Any, _: int) -> None:
        self._state.holds = found["holds"]
        text = (
            f"the hold has ended; tasks that start: {found['starting']}"
            if "starting" in found
            else "the fleet is on hold"
        )
        missing = [one["name"] for one in found["machines"] if one["state"] == "unheard"]
        self._app.tell(text + (f"; not heard of: {', '.join(missing)}" if missing else ""))

    async def new(self, entry: Entry | None) -> None:
        """Ask for a new terminal; it starts in the folder of the chosen session if that is on this machine, else in the
        current one.
        """
        machines, folder = self._machines(), self._folder(entry)
        here, *others = machines
        agent = "agent", AGENTS[1:]
        fields = [
            Field("agent", "agent", self._app.options.agent, AGENTS),
            Field("node", "machine", here, list(machines)),
            Field("cwd", "folder", folder, needed=True),
            Field(
                "there", "checkout", choices=("take this tree along", "that machine's own"), shown_if=("node", others)
            ),
            Field("tree", "work tree", choices=("no", "yes")),
            Field("worktree", "branch", placeholder="new or existing", needed=True, shown_if=("tree", ["yes"])),
            Field("name", "name", placeholder="optional"),
            Field("model", "model", placeholder="optional", shown_if=agent),
            Field("prompt", "prompt", placeholder="optional", shown_if=agent),
        ]

        def created(found: Row, inputs: int) -> None:
            waits = "; connecting, so do not type yet" * (inputs == self._app.inputs)
            self._app.tell(f"opened {found['title']} on {found['name']}{waits}")
            self._app.expect(found["terminal"], inputs)

        def create(values: dict[str, str]) -> None:
            cols, rows = self._app.pane_size
            args: dict[str, object] = {
                name: values[name] or None for name in ("agent", "name", "worktree", "model", "prompt")
            }
            args |= {
                "node": None if values["node"] == here else machine(machines[values["node"]]),
                "there": values["there"].startswith("that"),
            }
            args |= {"cwd": self._path(values["cwd"]), "asks": True, "cols": cols, "rows": rows}
            self._app.tell(f"opening a terminal on {values['node']}")
            self._call("terminal.new", args, created, form=("new", values))

        await self._app.ask(Form("New terminal", "open", self._refilled("new", fields)), create)

    async def goal(self, entry: Entry | None, listed: Sequence[Entry]) -> None:
        """Ask for a goal; its repository is that of the chosen session or group if that is on this machine, else the
        current one.
        """
        chosen = (one for one in listed if entry and entry.key in (one.key, one.parent) and one.kind == "session")
        fields = [
            Field("cwd", "folder", self._folder(*chosen), needed=True),
            Field("design", "design", choices=("auto", "full", "off")),
            Field("lead", "lead", placeholder="optional, such as claude:opus"),
            Field("budget_usd", "budget", placeholder="optional, in dollars"),
        ]

        def started(job: replies.Job, inputs: int) -> None:
            self._goal = Field("text", "goal", needed=True, rows=GOAL_ROWS)
            self._app.tell("; ".join([f"started job {job['job'][:12]}", *job.get("notes", ())]))
            if inputs == self._app.inputs:
                self._app.show_job(job["job"])

        def start(values: dict[str, str]) -> None:
            args: dict[str, object] = {name: value for name, value in values.items() if value}
            # The node refuses any other text.
            if (amount := read_usd(values["budget_usd"])) is not None:
                args["budget_usd"] = amount
            args |= {"cwd": self._path(values["cwd"]), "asks": True}
            self._call(replies.JOB_START, args, started, form=("goal", values))

        about = "An agent plans it. Nothing reaches your branch before you accept it."
        await self._app.ask(Form("New job", "start", [self._goal, *self._refilled("goal", fields)], about), start)
