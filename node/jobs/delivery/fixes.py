"""Fix jobs: red CI and the comments of people with write access become ordinary jobs of one step, on the head of the
pull request.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import accumulate
from pathlib import Path

from mesh.base.errors import PeerFault, Refused
from node.jobs.branch.base import Base
from node.jobs.delivery import texts
from node.jobs.delivery.forge import Check, Comment
from node.jobs.delivery.poll_context import Look
from node.jobs.delivery.questions import Question
from node.jobs.service.start import StartRequest
from node.jobs.service.store import FIX_TAG, Origin
from node.jobs.state.events import Order
from node.jobs.state.job import ENDED, Settings
from node.jobs.state.stack import Cause, Fix, Layer
from node.jobs.steps.budget import USEFUL_USD, reserved_usd

AUTHORS_MAX = 20
"""Accounts whose rights are asked for in one look; the comments of others wait for the next."""
MARKS_MAX = 4_000
"""Marks of one layer, which is more than a forge's lists can give; the oldest go first."""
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
    row = jobs.json(fix.job, details=False)
    if row["state"] not in ENDED and layer.state == "open":
        return
    is_done = row["state"] in ("ready", "accepted") and layer.state == "open"
    if is_done and row["line"] != fix.start:
        await look.job_branch.keep(row["line"])
        layer.head, layer.note = row["line"], ""
    elif layer.state == "open":
        layer.note = f"the fix job {fix.job[:12]} " + ("changed nothing" if is_done else f"is {row['state']}")
    layer.fixes[fix.cause] = layer.fixes.get(fix.cause, 0) + 1
    look.stack.fixes_usd += row["cost_usd"] or 0
    layer.fix = None
    _mark(layer, fix.marks)
    await look.save()
    with suppress(Refused):
        await jobs.order(fix.job, Order(verb="accept" if is_done else "cancel"))


async def start(look: Look, layer: Layer, checks: list[Check]) -> None:
    """Start a fix job for a layer's red checks, or else for its new comments."""
    if (
        layer.ci == "red"
        and checks
        and layer.pushed not in layer.marks
        and await _may_fix(look, layer, "ci", [layer.pushed])
    ):
        await _start(
            look, layer, "ci", texts.ci_prompt(await look.forge.failures(layer.pushed, checks)), [layer.pushed]
        )
    elif (comments := await _new_comments(look, layer)) and await _may_fix(
        look, layer, "review", marks := [one.mark for one in comments]
    ):
        await _start(look, layer, "review", texts.review_prompt(comments), marks, [one.path for one in comments])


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
    job = look.run.job
    return (
        None
        if job.budget_usd is None
        else job.budget_usd - (job.cost_usd or 0) - reserved_usd(job) - look.stack.fixes_usd
    )


async def _may_fix(look: Look, layer: Layer, cause: Cause, marks: list[str]) -> bool:
    """Tell whether a fix is within the limits, or the person wants it all the same."""
    count, most = layer.fixes.get(cause, 0), look.settings.ci_fix_max if cause == "ci" else look.settings.review_fix_max
    left_usd = _left_usd(look)
    if left_usd is not None and any(one.fix for one in look.stack.layers):  # That one has the rest of the money.
        return False
    if count < most and (left_usd is None or left_usd >= USEFUL_USD):
        return True
    why = (
        f"It has had {count} of {most} such fix jobs (forge.{cause}_fix_max)."
        if count >= most
        else "The job's budget is used up."
    )
    text = (
        f"{look.link(layer)}\n\n{why} `fix` starts one more, with at most the job's budget again; "
        "`leave` leaves this to you."
    )
    question = Question(
        f"{cause} {count} {marks[0]}",
        "problem",
        f"pull request #{layer.number}: {_ABOUT[cause]}",
        text,
        ("fix", "leave"),
    )
    await look.questions.ask(layer, question)
    if layer.answers.get(question.name) == "leave":
        _mark(layer, marks)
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
