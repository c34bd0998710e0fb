"""Words that several commands of jobs share: a job's summary, what to do next, and a text from the command line."""

from __future__ import annotations

import sys
from collections import Counter
from datetime import UTC, datetime

from mesh.base.errors import MeshError, Usage
from mesh.base.text import text_of
from node.base import replies
from node.base.agents.catalog import JOB_AGENTS
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.cli.console import Console, age, columns_of, shown
from node.cli.text_width import width_of, wrapped

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence
    from typing import IO, Any

ENDED = frozenset({"ready", "accepted", "discarded", "failed", "cancelled"})
"""States of a job in which nothing runs."""
ITEMS_MAX = 3
"""Inbox items of a job that are printed in full."""
_PASSING = frozenset({"waiting", "ready", "running", "checking"})
_COUNTED = {
    "running": "running",
    "checking": "in checks",
    "lead": "with the lead",
    "needs_human": "need you",
    "failed": "failed",
    "skipped": "skipped",
    "cancelled": "cancelled",
}


def short(job: replies.Job) -> str:
    """Return the start of a job's id."""
    return shown(job["job"][:12])


def shown_state(job: replies.Job) -> str:
    """Return the state that the list shows for a job."""
    if job.get("stuck"):
        return "stuck"
    return "paused" if job.get("paused") and job["state"] not in ENDED else str(job["state"])


def as_read(console: Console, job: replies.Job) -> replies.Job:
    """Return a job for :func:`shown_state`. On a terminal a held job is paused, since few are held by a hold."""
    return job | {"paused": True} if console.on_terminal and job["state"] == "held" else job


def state_word(job: replies.Job) -> str:
    """Return a job's state as people read it."""
    if job.get("stuck"):
        return "stuck"
    return "paused" if job["state"] == "held" else str(job["state"])


def standing(job: replies.Job) -> str:
    """Return a job's state as the end of a sentence."""
    word = state_word(job)
    return {"failed": "has failed", "ready": "has finished"}.get(word, f"is {shown(word)}")


def lacks_profile(job: replies.Job) -> bool:
    """Return whether a job waits only for the profile of its repository."""
    return bool(
        job["state"] == "waiting" and job["planned"] and not job["inbox"] and not job["gate"] and not job["steps"]
    )


def is_detecting(job: replies.Job) -> bool:
    """Return whether a job waits for a profile that is still being looked for."""
    return lacks_profile(job) and (job["reason"] or "").startswith("finding out how")


def money(usd: float | None) -> str | None:
    """Format a cost; None if it is unknown."""
    return None if usd is None else f"${usd:.2f}"


def cost_and_budget(job: replies.Job) -> str | None:
    """Describe what a job has cost, and of which budget. A job that has used no tokens has cost nothing."""
    fixes = f" and {money(job['fixes_usd'])} for fixes" if job.get("fixes_usd") else ""
    if not job["budget_usd"]:
        return f"{money(job['cost_usd'] or 0)}{fixes}" if fixes else money(job["cost_usd"] or None)
    spent = "unknown cost" if job["cost_usd"] is None and job.get("tokens") else money(job["cost_usd"] or 0)
    lost = f" and {money(job['lost_usd'])} held for lost tasks" if job.get("lost_usd") else ""
    return f"{spent}{fixes} of {money(job['budget_usd'])}{lost}"


def summary(job: replies.Job) -> str:
    """Describe a job's progress, such as ``2 of 5 steps done, 1 running, $0.40``."""
    counts = Counter("lead" if step.get("stage") == "lead" else step["state"] for step in job["steps"])
    total = len(job["steps"])
    parts = [
        f"{counts['done']} of {total} step{'s' * (total != 1)} done"
        if total
        else "no steps" + " yet" * (job["state"] not in ENDED)
    ]
    parts += [
        f"{counts[state]} {word.replace('need', 'needs') if counts[state] == 1 else word}"
        for state, word in _COUNTED.items()
        if counts[state]
    ]
    if cost := cost_and_budget(job):
        parts.append(cost)
    if job["left_s"] is not None and not job["needs_person"]:
        parts.append(f"about {age(job['left_s'])} left")
    return ", ".join(parts)


def fold(text: str, stream: IO[str], indent: int | None = None) -> str:
    """Break a line between words, if it goes to a terminal that is too narrow for it."""
    columns = columns_of(stream)
    return "\n".join(wrapped(text, columns, indent)) if columns and width_of(text) > columns else text


def notable(job: replies.Job) -> list[Any]:
    """Return the entries of a job's log without those that only name a passing state, or repeat the job's own."""
    now = f"{job['state']}: {job['reason']}" if job["reason"] else job["state"]
    return [entry for entry in job["log"] if entry["text"] not in _PASSING and (entry["step"] or entry["text"] != now)]


def waiting_lines(job: replies.Job, console: Console, *, before_next_steps: bool = False) -> list[str]:
    """Return the inbox items of a job as the inbox shows them, each with the command that answers it.

    With ``before_next_steps``, a plan that is shown in full has no command, since :func:`next_steps` names better ones.
    """
    from node.cli.commands.inbox.command import item_lines

    lines = []
    for item in job["inbox"][:ITEMS_MAX]:
        try:
            found = console.call(replies.INBOX, {"id": item, "whole_bytes": 1 << 20})
        except MeshError:
            found = []
        own = (
            item_lines(console, _without_repeat(found[0]), datetime.now(UTC))
            if found
            else [console.advice(f"it waits in the inbox: hivemesh inbox show {item[:12]}")]
        )
        if before_next_steps and "approve" in _allowed(job) and len(job["inbox"]) == 1 and _is_whole_gate(found):
            del own[-1]
        lines += ["", *map(shown, own)]
    if len(job["inbox"]) > ITEMS_MAX:
        lines += ["", console.advice(f"{len(job['inbox']) - ITEMS_MAX} more: hivemesh inbox")]
    return lines


def _is_whole_gate(items: list[replies.InboxItem]) -> bool:
    return any(item["kind"] == "gate" and item["can_answer"] and item["complete"] for item in items)


def _allowed(job: replies.Job) -> set[str]:
    return {action["do"] for action in job["actions"] if not action["refused"]}


def _without_repeat(item: replies.InboxItem) -> replies.InboxItem:
    """Cut an item's title where it goes on as its text begins."""
    start = item["command"].partition("\n")[0][:20]
    return item | {"what": item["what"].partition(f": {start}")[0]} if start else item


def caution_lines(found: replies.Job) -> list[str]:
    """Return the cautions of a job's result, between empty lines."""
    return ["", *map(shown, found["cautions"]), ""] if found.get("cautions") else []


def next_steps(job: replies.Job, console: Console) -> list[str]:
    """Return the commands that a person is likely to want now."""
    named = short(job)
    allowed = _allowed(job)
    has_work = any(step.get("commit") for step in job["steps"])
    only_planned = job["state"] in ("ready", "accepted") and bool(job.get("plan_only"))
    # Where no check was found, the job's reason has the command that names one.
    awaits_proposal = lacks_profile(job) and "profile edit" not in (job["reason"] or "") and not is_detecting(job)
    ways = [
        ("approve" in allowed, "go on", f"job approve {named}"),
        (
            "changes" in allowed,
            "or have it changed" if "approve" in allowed else "tell the planner",
            f'job revise plan {named} "TEXT"',
        ),
        ("approve" in allowed and "reject" in allowed, "or reject it", f"job reject {named}"),
        ("resume" in allowed, "go on", f"job resume {named}"),
        (job["state"] == "failed" and "retry" in allowed, "try again", f"job retry {named}"),
        (job["state"] in ("ready", "failed") and has_work, "see the change", f"job diff {named}"),
        (only_planned, "run the plan", f"job show {named} --document plan | hivemesh job start --file -"),
        (
            job["state"] == "ready" and not (has_work or only_planned),
            "nothing was changed; read what it found",
            f"job show {named} --document report",
        ),
        (job.get("deliver") == "pr" and has_work, "its pull requests", f"job pr list {named}"),
        ("accept" in allowed and has_work and job.get("deliver") != "pr", "commit it", f"job accept {named}"),
        (job["state"] in ("ready", "failed") and has_work, "or drop it", f"job discard {named}"),
        (is_detecting(job), "there is no proposal yet; it will come to", "inbox"),
        (awaits_proposal, "see the proposal", "job profile show"),
        (awaits_proposal, "use it, and so start the job", "job profile use"),
        (lacks_profile(job), "follow the job", f"wait {named}"),
    ]
    shown_ways = [(f"{label}:", command) for is_shown, label, command in ways if is_shown]
    width = max((len(label) for label, _ in shown_ways), default=0)
    return [console.advice(f"  {label:<{width}} hivemesh {command}") for label, command in shown_ways]


def check_lead(lead: str | None) -> None:
    """Check the value of ``--lead``."""
    if lead is not None and lead.partition(":")[0] not in JOB_AGENTS:
        raise Usage("--lead is claude or codex, or with a model, as in claude:opus")


def read_text(words: Sequence[str], arguments: argparse.Namespace, console: Console) -> str:
    """Return a text that was given as words, or on stdin for ``-``.

    Raises:
        Usage: It is empty, too long or not UTF-8.
    """
    if list(words) == ["-"] and arguments.tail is None:
        if sys.stdin.isatty():
            console.note("type the text; Ctrl-D on an empty line ends it")
        data = sys.stdin.buffer.read(PROMPT_BYTES_MAX + 1)
    else:
        data = " ".join(words).encode(errors="surrogateescape")
    if len(data) > PROMPT_BYTES_MAX:
        raise Usage(
            f"the text is longer than {PROMPT_BYTES_MAX} bytes",
            hint="write it to a file in this tree, and name the file in the text",
        )
    text = text_of(data, "the text").strip()
    if not text:
        raise Usage("the text is empty")
    return text


def read_document(console: Console, job: replies.Job, document: str) -> Any:
    """Fetch the newest version of one of a job's documents."""
    return console.call("job.show", {"job": job["job"], "document": document})


def print_document(text: str, console: Console) -> None:
    """Print a document that an agent may have written; only on a terminal its control characters are escaped."""
    lines = text.rstrip("\n").split("\n")
    console.line("\n".join(shown(line.expandtabs(4)) for line in lines) if sys.stdout.isatty() else "\n".join(lines))


def accept_warnings(found: Any) -> list[str]:
    """List what was not tested, and what ``git commit`` would have done."""
    lines = [f"untested: {one}" for one in found.get("untested", ())]
    lines += [f"this pull request stays open: {link}" for link in found.get("open_prs", ())]
    if hooks := found.get("skipped_hooks"):
        lines.append(f"your git hooks did not run: {', '.join(hooks)}")
    if found.get("unsigned"):
        lines.append("the new commits are not signed, although commit.gpgsign is set")
    if found.get("warning"):
        lines.append(f"warning: {found['warning']}")
    return lines
