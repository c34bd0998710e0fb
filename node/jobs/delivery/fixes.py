"""Fix jobs: red CI and the comments of people with write access become ordinary jobs of one step, on the head of the
pull request.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import accumulate
from pathlib import Path

from hive.redaction.redact import redact_secrets
from mesh.base.errors import PeerFault, Refused
from mesh.base.printable import one_line
from node.jobs.branch.base import Base
from node.jobs.delivery import texts
from node.jobs.delivery.forge import Check, Comment, red_checks
from node.jobs.delivery.poll_context import Look
from node.jobs.delivery.questions import Question
from node.jobs.lead.cautions import CAUTIONS_MAX, cautions_of
from node.jobs.service.start import StartRequest
from node.jobs.service.store import FIX_TAG, Origin
from node.jobs.state.events import Order
from node.jobs.state.job import ENDED, Settings
from node.jobs.state.stack import Cause, Fix, FixResult, Layer
from node.jobs.steps.budget import USEFUL_USD, free_usd
from node.jobs.steps.prompts import quoted

AUTHORS_MAX = 20
"""Accounts whose rights are asked for in one look; the comments of others wait for the next."""
MARKS_MAX = 4_000
"""Marks of one layer, which is more than a forge's lists can give; the oldest go first."""
UNCHANGED_MAX = 3
"""Jobs for the comments on one pull request that may end without a change; then the person is asked."""
RESULTS_MAX = 32
"""Ended fix jobs that a layer keeps; the oldest go first."""
_UNREAD = "its comments cannot be read"
_ABOUT = {"ci": "its CI is red", "review": "it has new comments"}


async def collect(look: Look, layer: Layer) -> None:
    """Take the result of a layer's fix job if that has ended; it is pushed only after a yes."""
    if (fix := layer.fix) is None:
        return
    jobs = look.jobs
    if not jobs.ports.store.find(fix.job):  # The node ended before it had stored the job.
        await jobs.forget_base(fix.job, Base(look.job_branch.base.top, "", ""))
        layer.fix = None
        return
    row = jobs.json(fix.job)
    if row["state"] not in ENDED and layer.state == "open":
        if row["needs_person"]:  # That job has its own item.
            what = f"pull request #{layer.number}: its fix job {fix.job[:12]} waits for you"
            look.questions.waiting.append(Question("", "problem", what, "", ()))
        return
    is_done = row["state"] in ("ready", "accepted") and layer.state == "open"
    answer = next((step["message"] for step in row["steps"] if step["message"]), "")
    result = FixResult(fix.job, "", answer)
    if is_done and row["line"] != fix.start:
        await look.branches.mark_own(row["line"], fix.start)
        with jobs.using(fix.job) as run:
            result.commit, result.cautions = row["line"], cautions_of(run.job)[:CAUTIONS_MAX]
        layer.head, layer.note = row["line"], ""
    elif layer.state == "open":
        layer.note = f"the fix job {fix.job[:12]} " + ("changed nothing" if is_done else f"is {row['state']}")
    if is_done and fix.cause == "review" and not result.commit:
        layer.unchanged += 1
    else:
        layer.fixes[fix.cause] = layer.fixes.get(fix.cause, 0) + 1
    layer.results = [*layer.results, result][-RESULTS_MAX:]
    look.stack.fixes_usd += (row["cost_usd"] or 0) + row.get("lost_usd", 0)
    layer.fix = None
    _mark(layer, fix.marks)
    await look.save()
    with suppress(Refused):
        await jobs.order(fix.job, Order(verb="accept" if is_done else "cancel"))


async def start(look: Look, layer: Layer, checks: list[Check]) -> None:
    """Start a fix job for a layer's red checks, or else for its new comments."""
    if layer.ci == "red" and checks and await _may_fix(look, layer, "ci", [layer.pushed], _about_red(layer, checks)):
        await _start(
            look, layer, "ci", texts.ci_prompt(await look.forge.failures(layer.pushed, checks)), [layer.pushed]
        )
    elif (comments := await _new_comments(look, layer)) and await _may_fix(
        look, layer, "review", marks := [one.mark for one in comments]
    ):
        await _start(look, layer, "review", texts.review_prompt(comments), marks, [one.path for one in comments])


def _about_red(layer: Layer, checks: list[Check]) -> str:
    """Quote the forge on the red checks, and the agent that has tried to mend them."""
    lines = [f"{one.name}: {one.words}".removesuffix(": ") for one in red_checks(checks)[:10]]
    lines = [f"- {one_line(redact_secrets(line), 300)}" for line in lines]
    if layer.results and layer.results[-1].answer:
        lines.append(quoted("the last fix job's agent", layer.results[-1].answer, 2_000))
    return "\n".join([*lines, "Run the checks again or push a fix, and this item closes."])


def _mark(layer: Layer, marks: Sequence[str]) -> None:
    layer.marks = [*layer.marks, *marks][-MARKS_MAX:]


async def _new_comments(look: Look, layer: Layer) -> list[Comment]:
    """Return comments that count. One that does not is marked, so that no later edit or right makes it count."""
    found: list[Comment] = []
    rights: dict[str, bool | None] = {"": False}
    marks = set(layer.marks)
    try:
        comments = await look.forge.comments(layer.number)
    except PeerFault as fault:
        # Anybody may write enough to make the list too large, and that must not stop the stages above.
        layer.note = f"{_UNREAD}: {fault.message}"
        return []
    layer.note = "" if layer.note.startswith(_UNREAD) else layer.note
    for comment in comments:
        if comment.mark in marks or (comment.author not in rights and len(rights) > AUTHORS_MAX):
            continue
        if comment.author not in rights:
            rights[comment.author] = await look.forge.may_write(comment.author)
        if rights[comment.author] is None:
            layer.note = (
                f"comments of {comment.author} are left out: the forge does not tell your account whether they may "
                "write"
            )
        if (
            rights[comment.author]
            and not comment.text.startswith(texts.OWN_HEADING)
            and (text := texts.visible_untrusted(comment.text))
        ):
            found.append(comment._replace(text=text))
        else:
            _mark(layer, [comment.mark])
    sizes = accumulate(len(one.text.encode()) + 2 * one.text.count("\n") for one in found)
    return [one for one, size in zip(found, sizes, strict=True) if size <= texts.COMMENTS_BYTES_MAX][
        : texts.COMMENTS_MAX
    ]


def _left_usd(look: Look) -> float | None:
    free = free_usd(look.run.job)
    return None if free is None else free - look.stack.fixes_usd


async def _may_fix(look: Look, layer: Layer, cause: Cause, marks: list[str], details: str = "") -> bool:
    """Tell whether a fix is within the limits, or the person wants it all the same."""
    count, most = layer.fixes.get(cause, 0), look.settings.ci_fix_max if cause == "ci" else look.settings.review_fix_max
    left_usd = _left_usd(look)
    if left_usd is not None and any(one.fix for one in look.stack.layers):  # That one has the rest of the money.
        return False
    if cause == "ci" and layer.pushed in layer.marks:
        why = "No attempt has fixed it."
    elif count >= most:
        why = f"It has had {count} of {most} such fix jobs (forge.{cause}_fix_max)."
    elif cause == "review" and layer.unchanged >= UNCHANGED_MAX:
        why = f"Comments have led to no change {layer.unchanged} times."
    elif left_usd is not None and left_usd < USEFUL_USD:
        why = "The job's budget is used up."
    else:
        return True
    ways = f"{why} `fix` starts one more, with at most the job's budget again; `leave` leaves this to you."
    text = "\n\n".join(filter(None, (look.link(layer), details, ways)))
    question = Question(
        f"{cause} {count} {marks[0]}",
        "problem",
        f"pull request #{layer.number}: {_ABOUT[cause]}",
        text,
        ("fix", "leave"),
    )
    await look.questions.ask(layer, question)
    if layer.answers.get(question.name) == "leave":
        _mark(layer, [mark for mark in marks if mark not in layer.marks])
    return layer.answers.get(question.name) == "fix"


async def _start(
    look: Look, layer: Layer, cause: Cause, prompt: str, marks: list[str], paths: Sequence[str] = ()
) -> None:
    jobs, job, left_usd = look.jobs, look.run.job, _left_usd(look)
    request = StartRequest(
        Path(look.job_branch.base.top),
        texts.fix_plan(job, layer, prompt, paths),
        budget_usd=left_usd if left_usd and left_usd >= USEFUL_USD else job.budget_usd,
        settings=Settings(where=job.settings.where, cluster=job.settings.cluster, is_reviewed=True),
        ref=layer.pushed,
    )
    id_, base, _ = await jobs.prepare(request)
    if base.commit != layer.pushed:
        await jobs.forget_base(id_, base)
        raise Refused("a fix job cannot start from a tree with submodules", reason="submodules")
    layer.fix, layer.note = Fix(id_, cause, layer.pushed, tuple(marks)), ""
    await look.save()
    await jobs.create(id_, request.brief(), Origin(base, tag=FIX_TAG))
