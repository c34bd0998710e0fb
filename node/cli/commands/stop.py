"""``stop``: stops sessions, tasks and jobs, or every agent of the fleet, keeps their work and prints the way back."""

from __future__ import annotations

import argparse
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any

from mesh.base.errors import MeshError, Refused, Usage
from node.base import replies
from node.base.agents.registry import names_with
from node.cli.commands.job.orders import ORDER_S
from node.cli.commands.job.text import ENDED
from node.cli.console import Console, shown
from node.cli.names.resolve import NAME_HELP, misfit, require
from node.cli.names.targets import Target
from node.limits.hold.stop import (
    RESUME_ALL,
    Ask,
    Outcome,
    Stopped,
    end_commands,
    pause_job,
    pause_session,
    stop_all,
    stop_task,
)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``stop``."""
    parser.add_argument("ids", metavar="NAME", nargs="*", help=NAME_HELP)
    parser.add_argument("--all", action="store_true", help="stop every agent on all your machines, and start no task")
    parser.add_argument("--now", action="store_true", help="also end all that a session has started")
    parser.add_argument("--reason", metavar="TEXT", help="shown to the agent, and in lists")
    parser.set_defaults(act=_stop)


def _stop(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.all and arguments.ids:
        raise Usage("--all takes no name", hint="hivemesh stop --all")
    if arguments.all:
        return _stop_all(console, arguments.reason, now=arguments.now)
    if not arguments.ids:
        raise Usage(
            "stop needs the name of a session, terminal, task or job",
            hint="for every agent: `hivemesh stop --all`; to stop this machine's node: `hivemesh down`",
        )
    # All names first, so that a mistyped one stops nothing.
    targets = {one.whole_name: one for one in (require(console, text) for text in arguments.ids)}
    stopped: list[Stopped] = []
    warnings: list[str] = []
    try:
        for target in targets.values():
            outcome = _stop_one(console, target, arguments.reason, now=arguments.now)
            stopped += outcome.stopped
            warnings += outcome.warnings
            _print_stopped(console, stopped[-1])
            if stopped[-1].did == "paused" and stopped[-1].kind != "job" and not console.as_json:
                console.note(f'  then, if its turn has ended: hivemesh say {shown(target.short_name)} "continue"')
    except MeshError as error:
        if stopped and console.as_json:
            error.message += f" (stopped before it: {', '.join(one.id for one in stopped)})"
        raise
    finally:
        console.warn_each(dict.fromkeys(warnings))
    if console.as_json:
        console.json([one.json() for one in stopped])
    elif not arguments.now:
        _offer_now(console, stopped, " ".join(target.short_name for target in targets.values()))
    return _exit_code(stopped)


def _exit_code(stopped: list[Stopped]) -> int:
    """Return 4 if a machine was not reached, so that a script does not go on while the work does."""
    return 4 if any(work.unreached or work.unconfirmed == "away" for work in stopped) else 0


def _offer_now(console: Console, stopped: list[Stopped], names: str) -> None:
    """Offer to end the commands that still run; without a terminal, only say how."""
    busy = [session for session in stopped if session.running]
    if not busy:
        return
    if not console.asks_person():
        console.note(f"  to end what still runs: hivemesh stop --now {shown(names)}")
        return
    if not console.ask("Also end what is still running, including tasks and background commands?", default=True):
        return
    for session in busy:
        outcome = _run(console, partial(end_commands, paused=session))
        for line in outcome.details() or [f"{session.label} on {session.machine}: its command had ended"]:
            console.text(shown(line))
        console.flush()
        console.warn_each(dict.fromkeys(outcome.warnings))


def _run(console: Console, work: Callable[[Ask], Awaitable[Outcome]]) -> Outcome:
    import trio

    async def ask(operation: replies.Name, args: Mapping[str, object]) -> Any:
        return console.call(operation, args, timeout_s=ORDER_S)

    return trio.run(work, ask)


def _stop_one(console: Console, target: Target, reason: str | None, *, now: bool) -> Outcome:
    stopped = partial(Stopped, target.kind, target.whole_name, target.label, target.machine)
    if target.kind == "item":
        raise misfit(target, "does not run", f"to refuse it: hivemesh deny {target.short_name}")
    if target.kind == "task":
        return _run(console, lambda ask: stop_task(ask, target.task or target.row, reason))
    if target.kind == "job" and target.facts.get("state") not in ENDED:
        return _run(console, lambda ask: pause_job(ask, target.id, target.step, target.machine, reason))
    if target.row.get("status", "ended") == "ended":
        return Outcome([stopped("none")])
    if target.session:
        _require_pausable(target)
        return _run(console, lambda ask: pause_session(ask, target.row, reason, now=now))
    console.confirm(
        shown(f"No agent runs in the {target.label} on {target.machine}. End its processes?"),
        "nothing was stopped",
        reason="needs_yes",
    )
    console.call("terminal.kill", {"terminal": target.id}, timeout_s=None, on_event=console.show_event)
    return Outcome([stopped("ended", f"hivemesh terminal restart {target.short_name}")])


def _require_pausable(target: Target) -> None:
    if "shared_by" in target.row:
        raise Refused(
            f"this session is {target.row['shared_by']}'s, and a share gives no right to stop it", reason="shared"
        )
    if target.row["agent"] not in names_with("hook"):
        raise Refused(
            f"{target.label} runs {target.row['agent']}, which has no hooks that could pause it",
            reason="agent",
            hint=f"hivemesh open {target.short_name}",
        )


def _print_stopped(console: Console, stopped: Stopped) -> None:
    if console.as_json:
        return
    console.text(shown(stopped.text()))
    for line in stopped.details():
        console.text("  " + shown(line))
    console.flush()
    if stopped.back:
        console.note(f"  to continue: {shown(stopped.back)}")


def _stop_all(console: Console, reason: str | None, *, now: bool) -> int:
    outcome = _run(console, lambda ask: stop_all(ask, reason, now=now))
    if console.as_json:
        console.json([one.json() for one in outcome.stopped])
    else:
        for one in outcome.stopped:
            if one.session is None:
                _print_stopped(console, one)
        console.text(outcome.summary)
        for line in outcome.details():
            console.text("  " + shown(line))
        for stopped in outcome.stopped:
            if stopped.session and stopped.did == "ended":
                console.text("  " + shown(stopped.text()))
        console.flush()
        console.note(f"  to continue: {RESUME_ALL}")
        console.note("  a session whose turn has ended then waits for a message")
        console.note("  sessions that you start from now on are not paused")
    console.warn_each(dict.fromkeys(outcome.warnings))
    if not (now or console.as_json):
        _offer_now(console, outcome.stopped, "--all")
    return _exit_code(outcome.stopped)
