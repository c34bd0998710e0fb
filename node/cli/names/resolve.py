"""Finds the thing that a name means, by the operations that list things. So an agent finds only what it may list."""

from __future__ import annotations

import shlex

from mesh.base.errors import AMBIGUOUS, NOT_FOUND, OUTSIDE, Refused, Usage
from mesh.base.printable import one_line
from node.base import replies
from node.cli.client import NodeError
from node.cli.console import Console, shown
from node.cli.names.targets import PRINTED, WHOLE_ID, Target, best_matches, split_machine, targets_of

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence

NAME_HELP = "a session, terminal, task or job, as `fleet`, `task list` or `job list` prints it"
CANDIDATES_MAX = 9
"""Things that are offered if a name means several."""
ABOUT_CHARS_MAX = 40
UNIQUE_CHARS = 4
"""Characters from which the start of an id hardly ever matches by chance, so that the search can end there."""
EXIT_USAGE = OUTSIDE[Usage].exit_code
_BASE32 = frozenset("abcdefghijklmnopqrstuvwxyz234567-")


def resolve(console: Console, text: str, *, tasks_first: bool = False, machines: bool = False) -> Target | None:
    """Find the thing that a name means; of several, a person at a terminal chooses.

    Args:
        console: The console.
        text: The name as it was typed.
        tasks_first: Of several things, take a task or terminal of this machine, and else a session. The verbs that
            began as commands for tasks have always done so.
        machines: A machine's name and an inbox item mean themselves, not their agent.

    Returns:
        The thing, or None if nothing has this name.

    Raises:
        Usage: Several things match and nobody can choose, or a machine runs no agent.
    """
    found = _matches(console, text, tasks_first=tasks_first, machines=machines)
    if tasks_first and len(found) > 1 and (known := [one for one in found if one.facts and one.kind != "job"]):
        found = known
        if len(known) == 1:
            console.note(
                shown(f"{text[:40]!r} matches several things; taking the {known[0].label} on {known[0].machine}")
            )
    if not found:
        return None
    target = found[0] if len(found) == 1 else _choose(console, text, found)
    if target.kind == "machine" and not machines:
        raise misfit(target, "runs no agent", f"hivemesh show {target.id}")
    if target.kind in ("task", "terminal") and not target.facts:
        target.facts = _readable_task(console, target.id)
    if target.kind == "item" and not machines and (subject := target.facts.get("session") or target.facts.get("task")):
        return resolve(console, subject) or target
    return target


def require(console: Console, text: str, *, machines: bool = False) -> Target:
    """Find the thing that a name means, as :func:`resolve` does.

    Raises:
        Usage: Nothing has this name, or several things have it.
    """
    if (target := resolve(console, text, machines=machines)) is None:
        raise Usage(
            f"no session, terminal, task or job has the name {text[:40]!r}{_unheard(console, text)}",
            reason=NOT_FOUND,
            hint=similar_name(console, text)
            or "list them: `hivemesh fleet --all`, `hivemesh task list --all`, `hivemesh job list`",
        )
    return target


def _unheard(console: Console, text: str) -> str:
    """Name the machines that could have a job with this id and did not answer, as the end of a sentence."""
    start = text.partition("/")[0].lower()
    if not start or not _BASE32.issuperset(start):
        return ""
    names = (_ask(console, replies.JOB_LIST) or {}).get("unreachable")
    return f", but {', '.join(names)} did not answer and may have such a job" if names else ""


def similar_name(console: Console, text: str) -> str:
    """Suggest the terminal or machine whose name is nearest to a mistyped one; empty if none is near."""
    from difflib import get_close_matches

    rows = _rows(console) or ()
    names = {row["name"]: row["name"] for row in rows} | {
        str(row["terminal_name"]): f"{row['name']}:{row['terminal_name']}" for row in rows if row.get("terminal_name")
    }
    close = get_close_matches(split_machine(text)[1][:64], names, 1, 0.6)
    return f"did you mean {names[close[0]]}?" if close else ""


def session_named(console: Console, text: str, *, or_terminal: bool = False) -> str:
    """Return the id of the session that the name of a terminal or machine stands for; ``or_terminal`` prefers the id
    of its terminal.

    Any other text is left to the operation: it knows roles and old sessions, and explains a text that means none.
    """
    sessions = [one for one in _listed_matches(console, text, machines=False)[1] if one.session]
    if all(str(one.session).startswith(text) and not one.has_name(text) for one in sessions):
        return text
    if any(row.get("role") == text for row in _rows(console) or ()) or (len(sessions) > 1 and not console.may_ask()):
        return text
    target = sessions[0] if len(sessions) == 1 else _choose(console, text, sessions)
    return target.id if or_terminal and target.kind == "terminal" else str(target.session)


def prefer_own_shell(console: Console, text: str, target: Target) -> Target:
    """Return this machine's ended shell terminal if it has the same name as the running terminal that was found."""
    if not target.has_name(text):
        return target
    # The operation takes a terminal of this machine before one of another.
    task = _readable_task(console, text)
    if task.get("kind") != "terminal" or task["task"] == target.id:
        return target
    own = resolve(console, task["task"])
    if own is None or own.row.get("agent") != "shell":
        return target
    console.note(shown(f"{text[:40]!r} matches several things; taking the {own.label} on {own.machine}"))
    return own


def misfit(target: Target, fact: str, command: str) -> Usage:
    """Make the error of a verb that does not fit a thing: what the thing is, and the command that fits."""
    return Usage(f"{target.label} {fact}", hint=command)


def check_known_here(target: Target, verb: str) -> None:
    """Refuse a task that other machines requested and run, since only those two have its output and result."""
    if target.kind == "task" and not target.facts:
        raise misfit(
            target,
            f"is known only to {target.machine} and to the machine that requested it",
            f"type there: hivemesh {verb} {target.short_name}",
        )


def run_instead(arguments: argparse.Namespace, console: Console, command: Sequence[str], *operands: str) -> int:
    """Run the command of the kind of thing that a verb was given; no operand is read as an option."""
    found = arguments.parse(list(command), list(operands) or None)
    found.tail, found.command_line = list(operands), arguments.command_line
    return int(found.act(found, console))


def _matches(console: Console, text: str, *, tasks_first: bool, machines: bool) -> list[Target]:
    """List the things that match best; what takes long to list is asked for last, and only if it can win."""
    machine, name = split_machine(text)
    try:
        tasks = _tasks(console, name)
    except NodeError as error:
        # An agent may see the row of another project's terminal, but not its task.
        rank, found = _listed_matches(console, text, machines=machines)
        if error.reason != "agent_caller" or rank > PRINTED:
            raise
        return found
    rank, found = best_matches(name, targets_of((), (task for task in tasks if task["kind"] != "terminal")))
    if found and not machine and (rank == WHOLE_ID or (tasks_first and len(name) >= UNIQUE_CHARS)):
        return found
    rank, found = _listed_matches(console, text, tasks, machines=machines)
    if rank <= PRINTED or (found and (tasks_first or len(name) >= UNIQUE_CHARS)):
        return found
    others = [one for one in (*_jobs(console, name), *_items(console, name)) if not machine or one.is_on(machine)]
    return [*found, *others] or _unlisted_sessions(console, text) or _titled_sessions(console, text)


def _listed_matches(
    console: Console, text: str, tasks: Sequence[replies.Task] = (), *, machines: bool
) -> tuple[int, list[Target]]:
    """Match the rows of ``fleet``, some tasks and the names of machines."""
    machine, name = split_machine(text)
    listed = targets_of(_rows(console) or (), tasks)
    rank, found = best_matches(name, (one for one in listed if not machine or one.is_on(machine)))
    if rank <= PRINTED or machine:
        return rank, found
    agents = [one for one in listed if one.session and one.row["status"] != "ended" and one.is_on(text)]
    if agents and not machines:
        return PRINTED, agents
    is_machine = (machines or not found) and _rows(console, node=text) is not None
    return (PRINTED, [Target("machine", text)]) if is_machine else (rank, found)


def _ask(console: Console, operation: replies.Name[replies.Reply], **args: object) -> replies.Reply | None:
    """Call an operation; None if it finds nothing, or if the running node is too old to have it."""
    try:
        return console.call(operation, args)
    except NodeError as error:
        if not _finds_nothing(error):
            raise
    return None


def _finds_nothing(error: NodeError) -> bool:
    # `stop` also works with a node of another version, which may lack an operation.
    return error.exit_code == EXIT_USAGE or error.reason == "version"


def _rows(console: Console, **more: object) -> list[replies.Session] | None:
    return _ask(console, replies.FLEET, all=True, own=True, without_git=True, **more)


def _tasks(console: Console, name: str) -> list[replies.Task]:
    try:
        return [console.call(replies.TASK, {"task": name})]
    except NodeError as error:
        if not _finds_nothing(error):
            raise
        return (_ask(console, replies.TASKS, all=True) or []) if error.reason == AMBIGUOUS else []


def _readable_task(console: Console, id_: str) -> replies.Task:
    """Return a task; empty if this machine does not know it, or if the calling agent may only see its row."""
    try:
        return _ask(console, replies.TASK, task=id_) or {}
    except NodeError as error:
        if error.reason != "agent_caller":
            raise
    return {}


def _jobs(console: Console, name: str) -> list[Target]:
    start, _, step = name.partition("/")
    if not start or not _BASE32.issuperset(start.lower()):
        return []
    try:
        jobs = [console.call(replies.JOB_SHOW, {"job": start})]
    except NodeError as error:
        if error.reason == AMBIGUOUS:
            listed = _ask(console, replies.JOB_LIST, all=True) or {}
            jobs = [job for job in listed["jobs"] if job["job"].startswith(start.lower())]
        elif error.reason == "agent_caller" or (error.kind == "unreachable" and error.reason != NOT_FOUND):
            raise  # The job exists. A mistyped id stays a usage error while other machines are away.
        else:
            return []
    return [Target("job", job["job"], facts=job, step=step) for job in jobs]


def _items(console: Console, name: str) -> list[Target]:
    items = _ask(console, replies.INBOX, covered=True) if name else ()
    return [Target("item", one["id"], facts=one) for one in items or () if one["id"].startswith(name.lower())]


def _unlisted_sessions(console: Console, text: str) -> list[Target]:
    """Find an old session of this machine, or one that another person shares."""
    found = _ask(console, replies.SESSION_SHOW, session=text) if text.strip() else None
    return [Target("session", found["session"], row=found.get("state"))] if found and found["session"] else []


def _titled_sessions(console: Console, text: str) -> list[Target]:
    """Find running sessions by their whole title. It comes last, because an agent can choose a title."""
    running = [one for one in targets_of(_rows(console) or ()) if one.row["status"] != "ended"]
    return [one for one in running if text and one.row.get("title") == text]


def _choose(console: Console, text: str, found: Sequence[Target]) -> Target:
    """Have a person choose one of several things.

    Raises:
        Usage: There is no terminal; the hint lists them.
        Refused: The person chose none.
    """
    kinds = {one.kind for one in found}
    problem = f"{text[:40]!r} matches several {f'{kinds.pop()}s' if len(kinds) == 1 else 'things'}"
    offered = found[:CANDIDATES_MAX]
    if not console.may_ask():
        names = ", ".join(f"{_unique_name(one)} ({one.kind} on {one.machine})" for one in offered)
        raise Usage(problem, reason=AMBIGUOUS, hint=f"use one of: {names}{', ...' * (len(found) > len(offered))}")
    console.warn(f"{shown(problem)}:")
    for number, one in enumerate(offered, 1):
        console.warn(shown(f"  {number}  {one.label} on {one.machine}: {_about(one)}"), quotes=True)
    numbered = {str(number): one for number, one in enumerate(offered, 1)}
    answer = console.read_answer(f"Which one? [1-{len(offered)}]").strip()
    while answer not in (*numbered, "", "n", "no", "q"):
        answer = console.read_answer(f"Please type a number up to {len(offered)}, or Enter for none:").strip()
    if (chosen := numbered.get(answer)) is None:
        raise Refused("none was chosen", reason="needs_yes")
    return chosen


def _unique_name(target: Target) -> str:
    name = target.row.get("terminal_name")
    return f"{target.machine}:{name}" if name else target.short_name


def _about(target: Target) -> str:
    known = {**target.facts, **target.row}
    subject = known.get("title") or known.get("prompt") or known.get("what") or shlex.join(known.get("argv") or ())
    return one_line(", ".join(filter(None, (known.get("status") or known.get("state"), subject))), ABOUT_CHARS_MAX)
