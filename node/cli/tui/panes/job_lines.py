"""Lines of the panes of jobs: the list of a job's steps, and all that is known of the job or of one step."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from mesh.base.errors import OurFault
from node.base import replies
from node.cli.commands.job.text import cost_and_budget
from node.cli.console import age, counted, dollars
from node.cli.table import cut
from node.cli.text_width import width_of
from node.cli.tui.panes.line_view import BOLD, DIM, GREEN, RED, Line
from node.cli.tui.panes.pane import field_lines
from node.cli.tui.tree import in_words

WHOLE = ""
"""Item of the list that stands for the job itself; that of a step is its name."""
APPROVED_KINDS = ("gate", "proposal")
LOG_SHOWN = 8
NAME_COLUMNS = 16
_GLYPHS = {
    "waiting": ("○", DIM),
    "ready": ("○", DIM),
    "running": ("●", GREEN),
    "checking": ("◐", GREEN),
    "needs_human": ("◆", RED),
    "done": ("✓", GREEN),
    "failed": ("✗", RED),
}


@contextmanager
def known_shape() -> Iterator[None]:
    """Turn the failure to format another machine's job into an error that the pane shows."""
    try:
        yield
    except (LookupError, TypeError, AttributeError):
        raise OurFault(
            "a job has a form that this version cannot show", hint="update both machines: hivemesh machine update"
        ) from None


def progress(job: replies.Job) -> str:
    """Format how many steps are done."""
    return f"{sum(step['state'] == 'done' for step in job['steps'])}/{len(job['steps'])}"


def state_word(job: replies.Job) -> str:
    """Return a job's state, or that it waits for a person."""
    if job.get("paused") and job["state"] == "running" and not job.get("inbox"):
        return "paused"
    if job.get("inbox"):
        return "needs you"
    return "stuck" if job.get("stuck") else in_words(str(job["state"]))


def _notes(step: replies.Step) -> str:
    notes = f"try {step['attempt']}" * (step["attempt"] > 1), "flaky" * step["flaky"], step["name"]
    return "  ".join(filter(None, notes))


def step_lines(job: replies.Job, columns: int) -> Iterator[Line]:
    """Format the list: the job, then its steps by stage."""
    yield Line("the whole job", BOLD, "◆ " if job["inbox"] else "  ", head_style=RED, item=WHOLE, one_row=True)
    stages = sorted({step["plan_stage"] for step in job["steps"]})
    width = min(NAME_COLUMNS, max((width_of(step["step"]) for step in job["steps"]), default=0))
    notes_width = max((width_of(_notes(step)) for step in job["steps"]), default=0)
    for stage in stages:
        yield from [Line(f"stage {stage}", DIM)] * (len(stages) > 1)
        for step in (step for step in job["steps"] if step["plan_stage"] == stage):
            glyph, style = _GLYPHS.get(step["state"], ("·", DIM))
            name, word = (
                cut(step["step"], width),
                step["stage"] if step["state"] == "checking" and step["stage"] else step["state"],
            )
            notes = [_notes(step) + " " * (notes_width - width_of(_notes(step))), step["title"] if columns > 60 else ""]
            text = f"{name}{' ' * (width - width_of(name))}  {in_words(word):<9}  {'  '.join(filter(None, notes))}"
            yield Line(text, head=f"{glyph} ", head_style=style, item=step["step"], one_row=True)


def quoted(text: str) -> list[Line]:
    """Format a person's or an agent's text, indented so that none of it can pass for a heading."""
    return [Line(line, head="  ") for line in text.split("\n")]


def _section(title: str, lines: Sequence[Line]) -> list[Line]:
    return [Line(), Line(title, BOLD), *lines] if lines else []


def job_lines(job: replies.Job, items: Sequence[replies.InboxItem]) -> list[Line]:
    """Format a job, below the inbox items that it waits for; at a gate, only these."""
    asked = [line for item in items for line in (Line(item["what"], BOLD), *quoted(item["command"]), Line())]
    if any(item["kind"] in APPROVED_KINDS for item in items):
        return asked[:-1]
    base, untrusted = job["base"], job["untrusted"]
    cost = cost_and_budget(job)
    fields = (
        ("why", job.get("stuck") or job["reason"]),
        ("left", None if job["left_s"] is None else f"about {age(job['left_s'])}"),
        ("cost", cost or None),
        ("home", job["name"]),
        ("project", job["project"]),
        ("base", f"{base['branch'] or base['commit'][:12]}{', which has moved' * bool(base.get('moved'))}"),
        ("round", job["round"] if job["round"] > 1 else None),
        ("untrusted", untrusted and f"text was read: {untrusted['source']}"),
    )
    reply = "(it is answering)" if job.get("answering") else job.get("reply")
    handled = [Line(f"{one['what']}: {one['why']}".rstrip(": "), head="- ") for one in job["handled"]]
    log = [Line(": ".join(filter(None, (one["step"], one["text"]))), head="- ") for one in job["log"][-LOG_SHOWN:]]
    return [
        *asked,
        *field_lines(fields),
        *_section("the lead says", quoted(reply) if reply else []),
        *_section("before you accept", [Line(line) for line in job.get("cautions", ())]),
        *_section("goal", quoted(job["text"])),
        *_section(f"the lead handled {len(handled)}", handled),
        *_section("latest", log),
    ]


def inspector_lines(step: replies.Step) -> list[Line]:
    """Format a step."""
    agent = " ".join(filter(None, (step["agent"], step["model"], step["effort"])))
    fields = (
        ("why", step["reason"]),
        ("agent", agent),
        ("machine", step["name"]),
        ("attempt", step["attempt"] or None),
        ("size", ", ".join(filter(None, (step["size"], step["test"] and f"test: {step['test']}")))),
        ("risk", step.get("risk")),
        ("after", step["after"]),
        ("owns", step["owns"]),
        ("covers", step["covers"]),
        ("lessons", step["lessons"]),
        ("cost", dollars(step["cost_usd"]) if step["cost_usd"] else None),
    )
    checks: list[Line] = []
    for check in step["checks"]:
        head, style = ("✓ ", GREEN) if check["verdict"] == "pass" else ("✗ ", RED)
        named = f"try {check['attempt']}, {in_words(check['kind'])}{', flaky' * check['flaky']}"
        if check.get("tolerated"):
            named += ", tolerated"
        checks.append(Line(": ".join(filter(None, (named, check["text"]))), head=head, head_style=style))
        checks += [line for reason in check["reasons"] for line in quoted(reason)]
    findings = [line for one in step["findings"] for line in (Line(_place(one)), *quoted(one["text"]))]
    return [
        Line(step["title"], BOLD),
        *field_lines(fields),
        *_section("checks", checks),
        *_section(counted(len(step["findings"]), "finding"), findings),
        *_section("its last words", quoted(step["message"]) if step["message"] else []),
    ]


def _place(finding: replies.ReviewFinding) -> str:
    return (
        f"{finding['weight']}, "
        f"{':'.join(str(part) for part in (finding['file'] or finding['about'], finding['line']) if part)}"
    )


def brief_lines(step: replies.Step) -> list[Line]:
    """Format what a step was told."""
    return [*quoted(step["brief"] or ""), *_section("done when", [Line(text, head="- ") for text in step["done_when"]])]


def _action_lines(owner: replies.Job | replies.Step) -> list[Line]:
    return [
        Line(action["label"] + action["do"] + (action["needs"] or "") + (action["refused"] or ""))
        for action in owner["actions"]
    ]


def check_job(job: replies.Job) -> None:
    """Format all of a job once, so that no later key meets a missing field."""
    lines = [Line(job["title"]), *step_lines(job, 0), *job_lines(job, ()), *_action_lines(job)]
    for step in job["steps"]:
        lines += [*inspector_lines(step), *brief_lines(step), *_action_lines(step)]
    if not all(isinstance(line.text, str) for line in lines):
        raise TypeError
