"""``job list`` and ``job show``."""

from __future__ import annotations

import time
from datetime import datetime

from mesh.base.errors import Usage
from node.base import replies
from node.cli.commands.job.command import JOBS
from node.cli.commands.job.text import (
    as_read,
    caution_lines,
    money,
    next_steps,
    notable,
    print_document,
    short,
    shown_state,
    state_word,
    summary,
    waiting_lines,
)
from node.cli.console import Console, counted, shown
from node.cli.table import Column, local_time, print_table, table_lines, time_ago

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

LOG_SHOWN_MAX = 8
"""Entries of the log that are printed without ``--log``, the last."""
REASON_LINES_MAX = 6
"""Lines of a failed check's reasons that are printed without ``--log``, the last."""
_CHECKS = {"red": "must fail without the code", "prove": "the new test", "control": "check with the old tests"}
_RUNNING = _CHECKS | {
    "write": "writing",
    "test": "writing the test",
    "red": "the new test without the code",
    "run": "verify",
    "agent": "verify",
    "full": "check",
    "plan": "planning",
    "lead": "the lead's turn",
    "read_spec": "review of the specification",
    "read_plan": "review of the plan",
    "read_result": "review of the whole",
}


def list_jobs(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job list``."""

    def fetch() -> tuple[list[replies.Job], list[str]]:
        found = console.call(replies.JOB_LIST, {"all": arguments.all, "here": arguments.here})
        return [as_read(console, job) for job in found["jobs"]], found["unreachable"]

    return JOBS.show(console, arguments, fetch, _print_jobs)


def _print_jobs(console: Console, jobs: list[replies.Job]) -> None:
    heads = (
        Column("JOB"),
        Column("STATE"),
        Column("STEPS", 1),
        Column("COST", 5),
        Column("AGE", 2),
        Column("MACHINE", 4),
        Column("PROJECT", 3, 10),
        Column("WHAT", 0, 20),
    )
    empty = 'no jobs; start one: hivemesh job start "TEXT", or hivemesh job start --file FILE'
    print_table(console, heads, [_row(job) for job in jobs], empty=empty)
    console.flush()
    if waiting := [job for job in jobs if job.get("inbox")]:
        console.note(f"{counted(len(waiting), 'job')} with a question for you: hivemesh job show {short(waiting[0])}")


def _row(job: replies.Job) -> tuple[object, ...]:
    done = sum(step["state"] == "done" for step in job["steps"])
    since = job["created"] and time_ago(job["created"])
    return (
        job["job"][:12],
        shown_state(job),
        f"{done}/{len(job['steps'])}",
        money(job["cost_usd"]),
        since,
        job["name"],
        job["project"],
        job["title"],
    )


def show(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job show``."""
    named, _, step = arguments.id.partition("/")
    if arguments.document:
        return _show_document(named, arguments, console)
    if arguments.version is not None or arguments.findings:
        raise Usage("--version and --findings need --document")
    if arguments.diff:
        from node.cli.commands.job.diff_accept_apply import show_diff

        return show_diff(console, named, step)
    found = console.call(replies.JOB_SHOW, {"job": named})
    if step and all(one["step"] != step for one in found["steps"]):
        raise Usage(f"job {short(found)} has no step {step[:64]!r}", hint=f"see hivemesh job show {short(found)}")
    if step:
        return console.show(found, _print_step, step, arguments.log)
    return console.show(found, _print_job, arguments)


def _print_step(console: Console, job: replies.Job, name: str, is_whole: bool) -> None:
    own = job | {"steps": [step for step in job["steps"] if step["step"] == name]}
    own["log"] = [entry for entry in job["log"] if entry["step"] == name]
    step = own["steps"][0]
    fields = {
        "job": f"{job['job']} on {job['name']}, {shown_state(as_read(console, job))}: {job['title']}",
        "step": name,
        "brief": step["brief"],
        "done when": "\n".join(step["done_when"]),
        "risk": step.get("risk"),
    }
    _print_fields(console, fields)
    _print_steps(own, console, is_whole=is_whole)
    _print_log(own, console, is_whole=is_whole)
    console.flush()
    if step["task"]:
        console.note(f"its output: hivemesh logs {shown(step['task'][:12])}")
    console.note(f"the whole job{', which has a question for you' * bool(job['inbox'])}: hivemesh show {short(job)}")


def _print_fields(console: Console, fields: dict[str, Any]) -> None:
    for name, value in fields.items():
        for number, line in enumerate(str(value).split("\n") if value else ()):
            console.text(f"{'' if number else name:<10}{shown(line)}", indent=10)


def _print_job(console: Console, found: replies.Job, arguments: argparse.Namespace) -> None:
    _print_head(found, console)
    _print_steps(found, console, is_whole=arguments.log)
    _print_log(found, console, is_whole=arguments.log)
    answers = ["", *map(shown, found["fix_answers"])] if found.get("fix_answers") else []
    for line in (*answers, *caution_lines(found)[:-1], *waiting_lines(found, console)):
        console.text(line)
    console.flush()
    if ways := next_steps(found, console):
        for line in ("", *ways):
            console.note(line, quotes=True)


def _show_document(job: str, arguments: argparse.Namespace, console: Console) -> int:
    def read(version: int | None) -> Any:
        return console.call(
            replies.JOB_SHOW,
            {"job": job, "document": arguments.document} | ({} if version is None else {"version": version}),
        )

    found = read(arguments.version)
    if arguments.diff:
        from difflib import unified_diff

        number = found["version"] or 1
        found = read(number)
        old, new = (text.splitlines() for text in (read(number - 1)["text"] if number > 1 else "", found["text"]))
        lines = unified_diff(
            old, new, f"version {number - 1}" if number > 1 else "nothing", f"version {number}", n=len(old), lineterm=""
        )
        found["diff"] = "".join(f"{line}\n" for line in lines)
    if console.as_json:
        console.json(found)
        return 0
    print_document(found.get("diff") or found["text"], console)
    if found.get("diff") == "":
        console.note("the text is that of the version before")
    if arguments.findings:
        for line in (
            "",
            f"Findings:{'' if found['findings'] else ' none'}",
            *(f"- {one}" for one in found["findings"]),
        ):
            console.text(shown(line), indent=2)
    return 0


def _print_head(job: replies.Job, console: Console) -> None:
    base, untrusted = job["base"], job["untrusted"]
    reason = job.get("stuck") or job["reason"]
    fields = {
        "job": f"{job['job']} on {job['name']}" + (f", round {job['round']}" if job["round"] > 1 else ""),
        "goal" if job["planned"] else "name": job["text"],
        "state": (state_word(job) if console.on_terminal or job.get("stuck") else job["state"])
        + (f": {reason}" if reason else ""),
        "progress": summary(job),
        "now": _running(job),
        "base": (
            f"{job['project']}, the work tree{f' on {branch}' if (branch := base['branch']) else ''} as it was at the "
            "start"
        )
        + ("; the branch has moved since" if base.get("moved") and job["state"] != "accepted" else ""),
        "started": local_time(job["created"]),
        "lead": job.get("reply"),
        "handled": job["handled"] and f"{counted(len(job['handled']), 'matter')} by the lead",
        "untrusted": untrusted and f"text read: {untrusted['source']} at {_clock(str(untrusted['at']))}",
    }
    _print_fields(console, fields)
    for one in job["handled"]:
        console.text(f"{'':<10}{shown(one['what'])}: {shown(one['why'])}".rstrip(": "), indent=12)


def _print_steps(job: replies.Job, console: Console, *, is_whole: bool) -> None:
    if not job["steps"]:
        return
    heads = (
        Column("STEP", 0, 16),
        Column("STATE"),
        Column("TRY", 2),
        Column("MACHINE", 3),
        Column("AGENT", 6, 8),
        Column("COST", 4),
        Column("TASK", 5),
        Column("WHAT", 1, 16),
    )
    rows = [
        (
            one["step"],
            one["state"],
            one["attempt"] or None,
            one["name"],
            one["agent"],
            money(one["cost_usd"]),
            (one["task"] or "")[:12],
            one["title"],
        )
        for one in job["steps"]
    ]
    head, *lines = table_lines(heads, rows, columns=console.columns, colour=console.coloured)
    console.line(f"\n{head}")
    for step, line in zip(job["steps"], lines, strict=True):
        console.line(line)
        for detail in _details(step, is_whole=is_whole):
            console.text(f"    {shown(detail)}")


def _details(step: replies.Step, *, is_whole: bool) -> list[str]:
    """Return the lines below a step: why it is in its state, its checks and the findings of its review."""
    lines = (
        [step["reason"]]
        if step["reason"]
        else [f"after {', '.join(step['after'])}"]
        if step["state"] == "waiting" and step["after"]
        else []
    )
    lines += [f"now: {now}"] if (now := _running(step)) else []
    for check in step["checks"]:
        if not is_whole and check["attempt"] != step["attempt"]:
            continue
        verdict = "tolerated" if check.get("tolerated") else check["verdict"]
        attempt = f"try {check['attempt']}: " * is_whole
        lines.append(
            (
                f"{attempt}{'flaky' if check['flaky'] else verdict}  "
                f"{_CHECKS.get(check['kind'], check['kind'])}: {' '.join(check['text'].split())}"
            ).removesuffix(": ")
        )
        if check["verdict"] != "pass" or is_whole:
            reasons = [
                line
                for reason in check["reasons"]
                for line in reason.expandtabs(4).split("\n")
                if line.strip() and line != step["reason"]
            ]
            lines += [f"  | {line}" for line in (reasons if is_whole else reasons[-REASON_LINES_MAX:])]
    if step.get("left_out"):
        lines.append(f"left out: {step['left_out']}")
    if step["message"] and (is_whole or step["owns"] == []):
        lines += [f"> {line}" for line in step["message"].expandtabs(4).split("\n")]
    for finding in step["findings"]:
        place = ":".join(str(part) for part in (finding["file"], finding["line"]) if part)
        lines.append(
            f"{finding['weight']}{', about the brief' * (finding['about'] == 'brief')}: "
            f"{place}{' ' * bool(place)}{' '.join(finding['text'].split())}"
        )
    return lines


def _running(row: replies.Job | replies.Step) -> str:
    """Describe the task that runs now for a job or a step."""
    if not (now := row.get("running")):
        return ""
    since = now["since"] and f" for {time_ago(now['since'])}"
    who = f"{' by ' + now['agent'] if now['agent'] else ''}{' on ' + now['name'] if now['name'] else ''}"
    return f"{_RUNNING.get(now['what'], now['what'])}{who}{since or ''}, task {now['task'][:12]}"


def _print_log(job: replies.Job, console: Console, *, is_whole: bool) -> None:
    entries = job["log"] if is_whole else notable(job)[-LOG_SHOWN_MAX:]
    if entries:
        console.line()
    if len(entries) < len(notable(job)):
        console.line(console.advice(f"the whole log: hivemesh job show {short(job)} --log"))
    for entry in entries:
        console.text(
            f"{_clock(entry['at'] or 0)}  {shown(entry['step']) + '  ' if entry['step'] else ''}{shown(entry['text'])}",
            indent=10,
        )


def _clock(at: str | float) -> str:
    return time.strftime(
        "%H:%M:%S", time.localtime(datetime.fromisoformat(at).timestamp() if isinstance(at, str) else at)
    )
