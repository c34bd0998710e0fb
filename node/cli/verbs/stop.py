"""``stop``: stops sessions, tasks and jobs, or every agent of the fleet, keeps their work and prints the way back."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from shlex import quote
from typing import Any

from mesh.base.errors import MeshError, Refused, Usage
from node.base.agents.catalog import AGENTS
from node.cli.client import call
from node.cli.console import Console, counted, shown
from node.cli.jobs.job_orders import ORDER_S
from node.cli.jobs.job_text import ENDED
from node.cli.limits.hold import hold_on
from node.cli.names.resolve import NAME_HELP, misfit, require
from node.cli.names.targets import Target, targets_of
from node.cli.tasks.follow import FINAL

_DONE = {
    "paused": "is paused, from its next tool call on",
    "paused_job": "is paused; running turns end, and no other begins",
    "cancelled": "is cancelled",
    "cancelling": "is being cancelled",
    "ended": "has ended",
    "none": "does not run any more",
}

Stopped = dict[str, Any]


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``stop``."""
    parser.add_argument("ids", metavar="NAME", nargs="*", help=NAME_HELP)
    parser.add_argument("--all", action="store_true", help="stop every agent on all your machines, and start no task")
    parser.add_argument("--reason", metavar="TEXT", help="shown to the agent, and in lists")
    parser.set_defaults(act=_stop)


def _stop(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.all and arguments.ids:
        raise Usage("--all takes no name", hint="hivemesh stop --all")
    if arguments.all:
        return _stop_all(console, arguments.reason)
    if not arguments.ids:
        raise Usage(
            "stop needs the name of a session, terminal, task or job",
            hint="for every agent: `hivemesh stop --all`; to stop this machine's node: `hivemesh down`",
        )
    # All names first, so that a mistyped one stops nothing.
    targets = {one.whole_name: one for one in (require(console, text) for text in arguments.ids)}
    stopped: list[Stopped] = []
    for target in targets.values():
        try:
            stopped.append(_stop_one(console, target, arguments.reason))
        except MeshError as error:
            if stopped and console.as_json:
                error.message += f" (stopped before it: {', '.join(one['id'] for one in stopped)})"
            raise
        _print_stopped(console, target, stopped[-1])
        _warn_unguarded(console, target)
    _warn_without_hooks(console, {one["name"] for one in stopped if one["did"] == "paused"})
    if console.as_json:
        console.json(stopped)
    return 0


def _stop_one(console: Console, target: Target, reason: str | None) -> Stopped:
    if target.kind == "item":
        raise misfit(target, "does not run", f"to refuse it: hivemesh deny {target.short_name}")
    if (
        target.kind == "task"
        and target.facts.get("job")
        and target.facts["state"] not in FINAL
        and _has_running_job(console, target)
    ):
        target = Target("job", target.facts["job"], facts=target.facts, step=target.facts["step"] or "")
    if target.kind == "job":
        did, back = _pause_job(console, target, reason)
    elif target.kind == "task":
        did, back = _cancel(console, target)
    elif target.row.get("status", "ended") == "ended":
        did, back = "none", ""
    elif target.session:
        did, back = _pause_session(console, target, reason)
    else:
        did, back = _end_terminal(console, target)
    return _result(target, did, back)


def _has_running_job(console: Console, task: Target) -> bool:
    """Tell whether a task has a job to pause; the proof of a profile and the check of ``job accept`` have none."""
    if task.facts["job"].startswith("profile-"):
        return False
    job: Any = call(console.home, "job.show", {"job": task.facts["job"]}, timeout_s=ORDER_S)
    return job["state"] not in ENDED


def _result(target: Target, did: str, back: str) -> Stopped:
    return {"kind": target.kind, "id": target.whole_name, "name": target.machine, "did": did, "back": back or None}


def _pause_job(console: Console, job: Target, reason: str | None) -> tuple[str, str]:
    if job.facts.get("state") in ENDED:
        return "none", ""
    order = {"job": job.id, "verb": "pause", "step": job.step, "text": reason}
    call(console.home, "job.order", {key: value for key, value in order.items() if value}, timeout_s=ORDER_S)
    return "paused", f"hivemesh job resume {job.short_name}"


def _cancel(console: Console, task: Target) -> tuple[str, str]:
    if task.facts.get("state") in FINAL or (not task.facts and task.row["status"] == "ended"):
        return "none", ""
    if not task.facts:
        # Only the two machines of a task can cancel it, but mail reaches its worker from any.
        sent: Any = call(console.home, "mail.send", {"to": task.id, "kind": "stop", "text": "stop"}, timeout_s=ORDER_S)
        if sent["state"] == "refused":
            raise Refused(f"{task.label} was not stopped: {sent['reason']}", hint=f"cancel it on {task.machine}")
        return "cancelling", f"on the machine that requested it, type there: hivemesh retry {task.short_name}"
    found: Any = call(console.home, "cancel", {"task": task.id})
    return "cancelled" if found["state"] in FINAL else "cancelling", f"hivemesh task retry {task.short_name}"


def _pause_session(console: Console, target: Target, reason: str | None) -> tuple[str, str]:
    if "shared_by" in target.row:
        raise Refused(
            f"this session is {target.row['shared_by']}'s, and a share gives no right to stop it", reason="shared"
        )
    if target.row["agent"] not in AGENTS:
        raise Refused(
            f"{target.label} runs {target.row['agent']}, which has no hooks that could pause it",
            reason="agent",
            hint=f"hivemesh open {target.short_name}",
        )
    found: Any = call(console.home, "hold.on", {"session": target.session, "reason": reason})
    _warn_unheard(console, [one for one in found["machines"] if one["node"] == target.row["node"]])
    return "paused", f"hivemesh session resume {quote(str(target.session)[:13])}"


def _end_terminal(console: Console, terminal: Target) -> tuple[str, str]:
    if not console.ask(shown(f"No agent runs in the {terminal.label} on {terminal.machine}. End its processes?")):
        raise Refused("nothing was stopped", reason="needs_yes")
    call(console.home, "terminal.kill", {"terminal": terminal.id}, timeout_s=None, on_event=console.show_event)
    return "ended", f"hivemesh terminal restart {terminal.short_name}"


def _print_stopped(console: Console, target: Target, stopped: Mapping[str, Any]) -> None:
    if console.as_json:
        return
    is_job = (stopped["kind"], stopped["did"]) == ("job", "paused")
    console.text(shown(f"{target.label} on {stopped['name']} {_DONE['paused_job' if is_job else stopped['did']]}"))
    console.flush()
    if stopped["back"]:
        console.note(f"  to go on: {shown(stopped['back'])}")
    if stopped["did"] == "paused" and not is_job:
        console.note(f'  then, if its turn has ended: hivemesh say {shown(target.short_name)} "go on"')


def _stop_all(console: Console, reason: str | None) -> int:
    """Hold the fleet, pause its sessions and cancel its delegated agents; a failure at one leaves no other running."""
    held = hold_on(console, {"sessions": True, "reason": reason})
    paused = {hold["session"] for hold in held["holds"] if hold["scope"] == "session"}
    rows: Any = call(console.home, "fleet", {"own": True, "without_git": True})
    tasks: Any = call(console.home, "tasks")
    agents = [one for one in targets_of(rows, tasks) if _is_running_agent(one)]
    jobs = _jobs_by_task(console) if any(one.kind == "task" and not one.facts for one in agents) else {}
    stopped: list[Stopped] = []
    left: list[str] = []
    for agent in agents:
        if job := agent.facts.get("job") or jobs.get(agent.id):
            left.append(f"{agent.label} of the job {job[:12]} finishes its turn")
        elif agent.kind == "task":
            try:
                stopped.append(_result(agent, *_cancel(console, agent)))
            except MeshError as error:
                left.append(f"{agent.label} still runs: {error.message}")
            else:
                _print_stopped(console, agent, stopped[-1])
        elif agent.session in paused:
            stopped.append(_result(agent, "paused", "hivemesh fleet release --sessions"))
            _warn_unguarded(console, agent)
        else:
            left.append(f"{agent.label} on {agent.machine} cannot be paused: hivemesh open {agent.short_name}")
    if commands := sum(task["kind"] == "run" and task["state"] == "running" for task in tasks):
        left.append(f"commands of run and of jobs go on, here {commands}; see hivemesh task list")
    sessions = [one for one in stopped if one["did"] == "paused"]
    if console.as_json:
        console.json(stopped)
    else:
        console.text(f"{counted(len(sessions), 'session')} paused, and no task starts on any of your machines")
        console.flush()
        console.note("  to go on: hivemesh fleet release --sessions")
        console.note("  a session whose turn has ended then waits for a message")
        console.note("  sessions that you start from now on are not paused")
    for line in left:
        console.warn(f"warning: {shown(line)}")
    _warn_unheard(console, held["machines"])
    _warn_without_hooks(console, {one["name"] for one in sessions})
    return 0


def _jobs_by_task(console: Console) -> dict[str, str]:
    """Map the tasks of steps to their jobs; empty if the list fails or is invalid, so that the agents still stop."""
    try:
        found: Any = call(console.home, "job.list")
        return {step["task"]: job["job"] for job in found["jobs"] for step in job["steps"]}
    except (MeshError, KeyError, TypeError):
        return {}


def _is_running_agent(target: Target) -> bool:
    if target.facts:
        return bool(target.facts["kind"] == "agent" and target.facts["state"] in ("starting", "running"))
    return bool(target.session) and target.row["status"] != "ended"


def _warn_unheard(console: Console, machines: list[dict[str, Any]]) -> None:
    for one in machines:
        if one["too_old"]:
            console.warn(f"warning: {shown(one['name'])} runs a version that cannot pause; update hivemesh there")
        elif one["state"] == "unheard":
            console.warn(f"warning: {shown(one['name'])} is not reached; it follows when it is back")


def _warn_unguarded(console: Console, target: Target) -> None:
    if "unguarded" in (target.row.get("health") or ()) and target.row["status"] != "ended":
        way = f"to interrupt it: hivemesh open {target.short_name}"
        console.warn(shown(f"warning: {target.label} runs without hooks, so it goes on; {way}"))


def _warn_without_hooks(console: Console, names: set[str]) -> None:
    machines: Any = call(console.home, "inbox.hooks") if names else ()
    for one in machines:
        if one["name"] in names and one["hooks"] is False:
            console.warn(
                f"warning: {shown(one['name'])} has no hooks, so sessions that were started by hand go on; "
                "type there: hivemesh init"
            )
