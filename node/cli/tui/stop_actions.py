"""The actions that stop and resume one agent or all of them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

from mesh.base.errors import MeshError
from node.cli.console import shown
from node.cli.tui.calls import Calls
from node.cli.tui.client import error_text
from node.cli.tui.dialogs import Alert, Confirmation
from node.cli.tui.state import HOLD_ARGS, Row
from node.cli.tui.tree import Entry, is_task
from node.limits.hold.stop import (
    Ask,
    BackgroundCommand,
    BackgroundCommands,
    Outcome,
    pause_session,
    resume_all,
    resume_session,
    stop_all,
    stop_task,
)

STEP_S = 180.0
"""Time in which the node must answer one operation of a stop."""


class StopActions(Calls):
    """They do what ``stop --now``, ``session resume`` and ``fleet release --sessions`` do."""

    async def _do_stop(self, entry: Entry) -> None:
        if not is_task(entry):
            self._carry_out("stopping a session", partial(pause_session, row=entry.session, now=True))
            return
        question = Confirmation("Stop", f"Stop {self._named(entry)}? Its work so far is kept.", "Z")
        await self._app.ask(question, lambda _: self._carry_out("stopping a task", partial(stop_task, row=entry.task)))

    async def _do_resume(self, entry: Entry) -> None:
        self._resume("resuming a session", partial(resume_session, row=entry.session), {entry.session["session"]})

    def _resume(self, doing: str, resume: Callable[[Ask], Awaitable[Outcome]], paused: set[str | None]) -> None:
        """Resume sessions, after an offer to withdraw the messages that they would get."""

        async def withdraw_first(messages: list[Row], ask: Ask) -> Outcome:
            for message in messages:
                await ask("say.drop", {"message": message["message"], "node": message["node"]})
            return await resume(ask)

        async def offer_withdrawal(messages: list[Row]) -> None:
            text = "\n".join(f"- {shown(message['text'])}" for message in messages)
            await self._app.ask(
                Confirmation("Withdraw these waiting messages before resuming?", text, takes_no=True),
                lambda yes: self._carry_out(doing, partial(withdraw_first, messages if yes else [])),
            )

        def listed(reply: Row, inputs: int) -> None:
            messages = [message for message in reply["messages"] if message["session"] in paused]
            if not messages:
                self._carry_out(doing, resume)
            elif self._app.inputs == inputs:
                self._app.start(partial(offer_withdrawal, messages))
            else:
                self._app.tell("nothing was resumed, because messages wait; resume again to see them", error=True)

        self._call("say.list", {}, listed)

    async def _do_end_command(self, entry: Entry) -> None:
        def listed(reply: BackgroundCommands, inputs: int) -> None:
            if not reply["commands"]:
                self._app.tell("no command was found in the background; Stop ends that of an interrupted turn")
            elif self._app.inputs == inputs:
                self._app.start(partial(self._offer_to_end, entry, *reply["commands"]))

        self._call("session.background", {"session": entry.session["session"]}, listed)

    async def _offer_to_end(self, entry: Entry, first: BackgroundCommand, *others: BackgroundCommand) -> None:
        def answered(yes: bool) -> None:
            if yes:
                args = {"session": entry.session["session"], "pid": first["pid"]}
                self._call("session.background", args, f"ended: {first['command']}")
            if others:
                self._app.start(partial(self._offer_to_end, entry, *others))

        await self._app.ask(Confirmation("End this command?", first["command"], takes_no=True), answered)

    async def stop_all(self) -> None:
        """Ask, then stop every agent of the fleet."""
        text = (
            "Stop all agents? Sessions pause, their running commands end, and no task starts. "
            "Delegated agents are cancelled, also other people's on your machines."
        )
        await self._app.ask(
            Confirmation("Stop all", text),
            lambda _: self._carry_out("stopping all agents", partial(stop_all, now=True)),
        )

    async def resume_all(self) -> None:
        """Ask, then end the holds of the fleet and of its sessions."""
        question = Confirmation("Resume all", "Resume all sessions, and let tasks start?")
        paused = {hold.get("session") for hold in self._state.holds}
        for row in self._state.rows:
            if any(offer["do"] == "resume" for offer in row.get("actions", ())):
                paused.add(row["session"])
        await self._app.ask(question, lambda _: self._resume("resuming all sessions", resume_all, paused))

    def _carry_out(self, doing: str, work: Callable[[Ask], Awaitable[Outcome]]) -> None:
        app, inputs = self._app, self._app.inputs

        async def run() -> None:
            self._state.under_way.append(doing)
            try:
                outcome = await work(partial(app.client.call, timeout_s=STEP_S))
            except (MeshError, OSError) as error:
                app.tell(error_text(error), error=True)
                return
            finally:
                self._state.under_way.remove(doing)
            with suppress(MeshError, OSError):
                self._state.holds = (await app.client.call("fleet.holds", HOLD_ARGS))["holds"]
            first, *others = outcome.lines()
            lines = [first, *(f"warning: {one}" for one in outcome.warnings), *others]
            # A notice has only a few rows, but a dialog must not appear under the fingers of someone who types on.
            if len(lines) > 2 and app.inputs == inputs:
                await app.ask(Alert("\n".join(f"- {line}" for line in lines), doing.capitalize()))
            else:
                app.tell("; ".join(lines), error=bool(outcome.warnings))

        app.start(run)
