"""Stop and resume of a session, a task or all agents, for the command line, the TUI and the dashboard.

Each is a sequence of the node's operations, so every step passes its own caller check, and ``stop --all`` also works
while an older node still runs. The caller brings the way to call them and its own event loop.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from shlex import quote
from typing import Any, Literal, Protocol, TypedDict, cast

from mesh.base.errors import MeshError, Refused
from mesh.base.printable import counted, one_line
from node.base import replies

Row = Mapping[str, Any]


class Ask(Protocol):
    """Calls an operation with its arguments."""

    def __call__(self, name: replies.Name[replies.Reply], args: Row, /) -> Awaitable[replies.Reply]: ...  # noqa: D102


RESUME_ALL = "hivemesh fleet release --sessions"
TITLE_CHARS_MAX = 60
_ENDED_JOBS = ("ready", "accepted", "discarded", "failed", "cancelled")
_LATER = "it is cancelled as soon as that machine gets the request"
_DONE = {
    "paused": "is paused, from its next tool call on",
    "cancelled": "is cancelled",
    "cancelling": "is being cancelled",
    "ended": "has ended",
    "none": "does not run any more",
}


class BackgroundCommand(TypedDict):
    """A command that a session has left running, and its topmost process."""

    command: str
    pid: int


class BackgroundCommands(TypedDict):
    """The commands in a session's background that were ended, and those that go on."""

    ended: list[str]
    commands: list[BackgroundCommand]


@dataclass(frozen=True, slots=True)
class Stopped:
    """What became of one session, terminal, task or job.

    Attributes:
        label: Names it in a sentence, such as ``terminal api``.
        back: The command that resumes it.
        requester: Name of the machine that sent a task, if this machine knows it.
        person: The owner of that machine, if it is somebody else's.
        session: Id of the session that was paused.
        ended: Its commands that were seen to end.
        running: Its calls that go on.
        background: Its commands in the background, which were left alone; None if nobody has looked.
        kill: For each of these, as far as it is known, the argument of ``kill`` that ends it.
        unconfirmed: Why the pause is not known to hold; None if it is.
        unreached: Set if a task's machine has not confirmed the cancel: what happens next, or the way to mend that.
    """

    kind: str
    id: str
    label: str
    machine: str
    did: Literal["paused", "cancelled", "cancelling", "ended", "none"]
    back: str | None = None
    title: str | None = None
    requester: str | None = None
    person: str | None = None
    session: str | None = None
    ended: Sequence[str] = ()
    running: Sequence[str] = ()
    background: Sequence[str] | None = None
    kill: Sequence[int] = ()
    unconfirmed: Literal["away", "no_hooks"] | None = None
    unreached: str | None = None

    def json(self) -> dict[str, object]:
        """Convert it to the JSON object that scripts rely on."""
        return {
            "kind": self.kind,
            "id": self.id,
            "name": self.machine,
            "did": self.did,
            "back": self.back,
            "requester_name": self.requester,
            "person": self.person,
            "ended": list(self.ended) if self.session else None,
            "running": list(self.running) if self.session else None,
            "background": None if self.background is None else list(self.background),
            **({"undelivered": True} if self.unreached else {}),
            **({"no_hooks": True} if self.unconfirmed == "no_hooks" else {}),
        }

    def details(self) -> list[str]:
        """Say what became of a session's commands."""
        lines = [f"ended: {command}" for command in self.ended]
        lines += [f"still running: {command}" for command in self.running]
        for at, command in enumerate(self.background or ()):
            lines.append(f"left in the background: {command}")
            if at < len(self.kill):
                lines.append(f"to end it, type on {self.machine}: kill -TERM {self.kill[at]}")
        if self.background and not self.kill:
            lines.append("to end it, use the agent's own window")
        return lines

    def text(self) -> str:
        """Say what was done, and to whose work."""
        if (self.kind, self.did) == ("job", "paused"):
            return f"{self.label} on {self.machine} is paused; running turns end, and no other begins"
        if self.unreached:
            return f"{self.label} on {self.machine} was not reached, and may still run: {self.unreached}"
        if self.unconfirmed == "away":
            return f"{self.label} on {self.machine} is not paused yet; it pauses when {self.machine} is back"
        if self.unconfirmed == "no_hooks":
            return f"{self.label} on {self.machine} is not stopped: it has no hooks; the pause holds after a restart"
        if self.ended and self.did == "paused":
            return f"{self.label} on {self.machine} is paused"
        text = f"{self.label} on {self.machine} {_DONE[self.did]}"
        if self.requester:
            text += f"; {self.person or 'you'} sent it from {self.requester}"
        if self.title:
            title = one_line(self.title, TITLE_CHARS_MAX + 1)
            text += f": {title[:TITLE_CHARS_MAX]}…" if len(title) > TITLE_CHARS_MAX else f": {title}"
        return text


@dataclass(slots=True)
class Outcome:
    """The result of a stop or resume.

    Attributes:
        summary: Stands for all of ``stopped`` that are paused; empty if each is to be named.
        warnings: What goes on, or stays paused, all the same.
    """

    stopped: list[Stopped] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    summary: str = ""

    def lines(self) -> list[str]:
        """Say what was done."""
        if not self.summary:
            return [line for stopped in self.stopped for line in (stopped.text(), *stopped.details())]
        return [self.summary, *self.details(), *(one.text() for one in self.stopped if one.did != "paused")]

    def details(self) -> list[str]:
        """Say what became of the commands of all sessions."""
        return [
            f"{stopped.label} on {stopped.machine}: {line}" for stopped in self.stopped for line in stopped.details()
        ]


async def pause_session(ask: Ask, row: replies.Session, reason: str | None = None, *, now: bool = False) -> Outcome:
    """Pause the session of a row of ``fleet`` at its next tool call; with ``now``, also end its running command.

    A prompt at the session's own keyboard ends the pause.
    """
    order = {"session": row["session"], "reason": reason, "stop": True}
    held = await ask("hold.on", order | _about_commands(now))
    warnings = _unheard([one for one in held["machines"] if one["node"] == row["node"]])
    back = f"hivemesh session resume {quote(str(row['session'])[:13])}"
    bare = await _machines_without_hooks(ask, [row])
    outcome = Outcome([_paused(row, back, held, bare)], warnings + _without_hooks([row], bare))
    return _with_commands(outcome, held, now=now)


async def end_commands(ask: Ask, paused: Stopped) -> Outcome:
    """End the running command of a session that a person has just paused."""
    held = await ask("hold.on", {"session": paused.session, "now": True, "stop": True})
    return _with_commands(Outcome([paused]), held, now=True)


def _about_commands(now: bool) -> dict[str, object]:
    return {"now": True} if now else {"commands": True}


def _with_commands(outcome: Outcome, held: Row, *, now: bool) -> Outcome:
    """Add the reports of ``hold.on``; without a report, what the session's row showed still runs."""
    if now and "commands" not in held:
        outcome.warnings.append("the running node can only pause; restart it: hivemesh down, then hivemesh up -d")
    for at, stopped in enumerate(outcome.stopped):
        report = held.get("commands", {}).get(stopped.session)
        if report is None:
            continue
        if report["refused"] and now:
            outcome.warnings.append(f"no command was seen to end on {stopped.machine}: {report['refused']}")
        elif not report["refused"]:
            outcome.stopped[at] = replace(
                stopped,
                ended=report["ended"],
                running=report["running"],
                background=report["background"],
                kill=report["kill"],
            )
    outcome.warnings = list(dict.fromkeys(outcome.warnings))
    return outcome


def _ended_meanwhile(held: Row, paused: Sequence[replies.Session]) -> list[Stopped]:
    """List the sessions that have exited since a command of theirs was ended or left."""
    listed = {row["session"] for row in paused}
    return [
        _stopped_session(report["row"], "ended")
        for session, report in held.get("commands", {}).items()
        if session not in listed and (report["ended"] or report["background"])
    ]


def _summarize(stopped: Sequence[Stopped], machines: Sequence[Row]) -> str:
    """Count as paused only the sessions whose machine has confirmed it."""
    paused = [session for session in stopped if session.did == "paused"]
    confirmed = f"{counted(sum(session.unconfirmed is None for session in paused), 'session')} paused"
    if unhooked := sum(session.unconfirmed == "no_hooks" for session in paused):
        confirmed += f", {unhooked} without hooks not stopped"
    if all(machine["state"] != "unheard" for machine in machines):
        return f"{confirmed}, and no task starts on any of your machines"
    parts = [confirmed]
    away = Counter(session.machine for session in paused if session.unconfirmed == "away")
    for machine, count in sorted(away.items()):
        parts.append(f"{count} on {machine} will pause when {machine} is back")
    parts.append("no task starts on the machines that have confirmed")
    return "; ".join(parts)


async def stop_task(ask: Ask, row: replies.Session | replies.Task, reason: str | None = None) -> Outcome:
    """Cancel a task, given its JSON or its agent's row of ``fleet``. A job's step would retry, so it is paused."""
    id_ = str(row["task"])
    task = cast("replies.Task", row) if "attempt" in row else _last_attempts(await ask(replies.TASKS, {})).get(id_)
    if task["ended_at"] if task else row.get("status") == "ended":
        return Outcome([Stopped("task", id_, _task_label(row), row["name"], "none")])
    job, step = (task.get("job"), task.get("step")) if task else (await _steps(ask)).get(id_, (None, None))
    # The proof of a profile and the check of ``job accept`` have no job that could pause.
    is_proof = job and job.startswith("profile-")
    if job and not is_proof and (await ask(replies.JOB_SHOW, {"job": job}))["state"] not in _ENDED_JOBS:
        return await pause_job(ask, job, step, row["name"], reason)
    return Outcome([await _cancel(ask, task) if task else await _cancel_by_mail(ask, row)])


async def pause_job(ask: Ask, job: str, step: str | None, machine: str, reason: str | None = None) -> Outcome:
    """Pause a job, or one of its steps, once the running turns have ended."""
    order = {"job": job, "verb": "pause", "step": step, "text": reason}
    await ask(replies.JOB_ORDER, {key: value for key, value in order.items() if value})
    noun, suffix = ("step", f"/{step}") if step else ("job", "")
    name = quote(job[:12] + suffix)
    return Outcome([Stopped("job", job + suffix, f"{noun} {name}", machine, "paused", f"hivemesh job resume {name}")])


async def stop_all(ask: Ask, reason: str | None = None, *, may_cancel: bool = True, now: bool = False) -> Outcome:
    """Hold the fleet, pause its sessions and cancel its delegated agents; a failure at one leaves no other running.

    With ``now``, the running commands of the sessions are ended too.
    """
    held = await ask("hold.on", {"sessions": True, "reason": reason} | _about_commands(now))
    listed = await ask(replies.FLEET, {"own": True, "without_git": True})
    running = [row for row in listed if row["session"] and row["status"] != "ended"]
    delegated = {row["task"]: row for row in running if row["task"] and not row.get("terminal")}
    outcome = await _cancel_agents(ask, delegated, may_cancel=may_cancel)
    on_hold = {hold["session"] for hold in held["holds"] if hold["scope"] == "session"}
    paused = []
    for row in running:
        if row["task"] in delegated:
            continue
        if row["session"] in on_hold:
            paused.append(row)
        else:
            outcome.warnings.append(f"{_label(row)} on {row['name']} cannot be paused: hivemesh open {_name(row)}")
    bare = await _machines_without_hooks(ask, paused)
    outcome.stopped += [_paused(row, RESUME_ALL, held, bare) for row in paused]
    outcome.stopped += _ended_meanwhile(held, paused)
    outcome.warnings += _unheard(held["machines"]) + _without_hooks(paused, bare)
    outcome.summary = _summarize(outcome.stopped, held["machines"])
    return _with_commands(outcome, held, now=now)


async def resume_session(ask: Ask, row: replies.Session) -> Outcome:
    """End the pauses of a session.

    Raises:
        Refused: It had none that could be ended.
    """
    found = await ask("fleet.release", {"session": row["session"]})
    if not (found["ended"] or found["resumed"]):
        raise Refused(
            f"{_label(row)} has no pause that can be ended here",
            reason="not_paused",
            hint="if it has reached a spending limit, answer that in the inbox",
        )
    warnings = _unheard([one for one in found["machines"] if one["node"] == row["node"]])
    return Outcome([], warnings, f"{_label(row)} on {row['name']} is resumed; if its turn has ended, send it a message")


async def resume_all(ask: Ask) -> Outcome:
    """End the holds of the fleet, of this machine and of all sessions. Cancelled tasks stay cancelled."""
    found = await ask("fleet.release", {"sessions": True})
    summary = "tasks start again" if found["ended"] else "neither the fleet nor a session was on hold"
    if sessions := {one["session"] for one in found["ended"] if one["scope"] == "session"}:
        summary = f"{counted(len(sessions), 'session')} resumed; one whose turn has ended waits for your message"
    projects = sorted({one["project"] for one in found["holds"] if one["scope"] == "project"})
    warnings = [f"{one} stays on hold: hivemesh fleet release --project {quote(one)}" for one in projects]
    if others := {one["session"] for one in found["paused"]}:
        warnings.append(f"still paused by a rule or by mail: {counted(len(others), 'session')}")
    return Outcome([], warnings + _unheard(found["machines"]), summary)


async def _cancel_agents(ask: Ask, listed: Mapping[str, replies.Session], *, may_cancel: bool) -> Outcome:
    """Cancel the agents of this machine's tasks, and those that it knows only from their ``listed`` sessions."""
    tasks, outcome = _last_attempts(await ask(replies.TASKS, {})), Outcome()
    known = [one for one in tasks.values() if one["kind"] == "agent" and one["state"] in ("starting", "running")]
    unknown = [row for id_, row in listed.items() if id_ not in tasks]
    jobs = {id_: job for id_, (job, _) in (await _steps(ask)).items()} if unknown else {}
    agents: list[replies.Task | replies.Session] = [*known, *unknown]
    for agent in agents:
        label, task = _task_label(agent), tasks.get(str(agent["task"]))
        if job := agent.get("job") or jobs.get(str(agent["task"])):
            outcome.warnings.append(f"{label} of the job {job[:12]} finishes its turn")
        elif not may_cancel:
            outcome.warnings.append(f"{label} on {agent['name']} still runs: this device may not cancel tasks")
        else:
            try:
                outcome.stopped.append(await (_cancel(ask, task) if task else _cancel_by_mail(ask, agent)))
            except MeshError as error:
                outcome.warnings.append(f"{label} still runs: {error.message}")
    if commands := sum(task["kind"] == "run" and task["state"] == "running" for task in tasks.values()):
        outcome.warnings.append(f"commands are not stopped ({commands} running); see hivemesh task list")
    return outcome


async def _cancel(ask: Ask, task: replies.Task) -> Stopped:
    found = await ask(replies.CANCEL, {"task": task["task"]})
    requester = person = None
    with suppress(MeshError):  # The task is cancelled, whether or not its owner can be named.
        peers = await ask(replies.PEERS, {"members": True})
        person = next((one["owner"] for one in peers if one["node"] == task["requester"] and not one["mine"]), None)
        requester = task["requester_name"]
    back = f"hivemesh task retry {task['task'][:12]}"
    if task.get("side") == "worked":
        back = f"on {task['requester_name']}, type there: {back}"
    unreached = None
    if not (found.get("ended_at") or found.get("cancel_confirmed")):
        unreached = found.get("detail") if found.get("reason") == "version" else _LATER
    return Stopped(
        "task",
        task["task"],
        _task_label(task),
        task["name"],
        "cancelled" if found.get("ended_at") else "cancelling",
        back,
        task["prompt"],
        requester,
        person,
        unreached=unreached,
    )


async def _cancel_by_mail(ask: Ask, row: replies.Session | replies.Task) -> Stopped:
    """Only the two machines of a task can cancel it, but mail reaches its worker from any."""
    sent = await ask("mail.send", {"to": row["task"], "kind": "stop", "text": "stop"})
    if sent["state"] == "refused":
        raise Refused(f"{_task_label(row)} was not stopped: {sent['reason']}", hint=f"cancel it on {row['name']}")
    back = f"on the machine that requested it, type there: hivemesh task retry {quote(str(row['task'])[:12])}"
    stopped = Stopped("task", str(row["task"]), _task_label(row), row["name"], "cancelling", back, row.get("title"))
    return replace(stopped, unreached=_LATER) if sent["state"] == "waiting" else stopped


async def _steps(ask: Ask) -> dict[str | None, tuple[str, str]]:
    """Map tasks to their jobs and steps; empty if the list fails or is invalid, so that the agents still stop."""
    try:
        found = await ask(replies.JOB_LIST, {})
        return {step["task"]: (str(job["job"]), str(step["step"])) for job in found["jobs"] for step in job["steps"]}
    except (MeshError, KeyError, TypeError):
        return {}


def _lacks_hooks(row: replies.Session) -> bool:
    return "no_hooks" in row or ("unguarded" in row["health"] and not row.get("guarded_again"))


def _is_in_turn(row: replies.Session) -> bool:
    return row["status"] != "your_turn" and not row.get("background")


async def _machines_without_hooks(ask: Ask, paused: Collection[replies.Session]) -> list[str]:
    names = {row["name"] for row in paused}
    machines = await ask("inbox.hooks", {}) if names else ()
    return [one["name"] for one in machines if one["name"] in names and one["hooks"] is False]


def _without_hooks(paused: Collection[replies.Session], bare_machines: Sequence[str]) -> list[str]:
    warnings = [
        f"{_label(row)} runs without hooks, so it keeps running; to interrupt it: hivemesh open {_name(row)}"
        for row in paused
        if _lacks_hooks(row)
    ]
    warnings += [
        f"the turn continues in {_label(row)}, whose agent cannot be interrupted: its calls are denied, "
        "and the inbox offers to end it if it keeps spending"
        for row in paused
        if row.get("turn_goes_on") and not _lacks_hooks(row) and _is_in_turn(row)
    ]
    if bare := ", ".join(bare_machines):
        warnings.append(
            f"sessions started by hand keep running where hooks are missing: {bare}; type there: hivemesh init"
        )
    return warnings


def _unheard(machines: Sequence[Row]) -> list[str]:
    unheard = (one["name"] for one in machines if one["state"] == "unheard")
    return [f"{name} is not reached; it follows when it is back" for name in unheard]


def _last_attempts(tasks: Sequence[replies.Task]) -> dict[str, replies.Task]:
    return {task["task"]: task for task in reversed(tasks)}


def _stopped_session(row: replies.Session, did: Literal["paused", "ended"], back: str | None = None) -> Stopped:
    kind = "terminal" if row.get("terminal") else "session"
    id_ = str(row.get("terminal") or row["session"])
    return Stopped(kind, id_, _label(row), row["name"], did, back, session=row["session"])


def _paused(row: replies.Session, back: str, held: Row, bare_machines: Collection[str]) -> Stopped:
    paused = _stopped_session(row, "paused", back)
    # An agent in a terminal of HiveMesh may have hooks of its own.
    is_bare = row["name"] in bare_machines and not row.get("terminal") and row.get("status_source") != "hook"
    if is_bare or _lacks_hooks(row):
        paused = replace(paused, unconfirmed="no_hooks")
    for machine in held["machines"]:
        if machine["node"] == row["node"] and machine["state"] == "unheard":
            paused = replace(paused, unconfirmed="away")
    doing = row.get("doing")
    if not doing or row["status"] == "needs_you":
        return paused
    if row.get("background"):
        return replace(paused, background=[doing.removeprefix("in the background: ")])
    return replace(paused, running=[doing])


def _name(row: replies.Session) -> str:
    return quote(str(row["terminal"])[:12] if row.get("terminal") else str(row["session"])[:13])


def _label(row: replies.Session) -> str:
    return f"terminal {row['terminal_name']}" if row.get("terminal") else f"session {_name(row)}"


def _task_label(task: replies.Task | replies.Session) -> str:
    return f"task {quote(str(task['task'])[:12])}"
