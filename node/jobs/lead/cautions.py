"""The cautions of a job: all that a person should know before they take its work, by whichever way it leaves.

Their text stays on the owner's machines, since it quotes agents. A forge gets only :func:`counts_of`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from mesh.base.printable import escaped
from node.jobs.state.job import STEP_ENDED, Job, Step
from node.jobs.state.lead import Finding
from node.jobs.state.stack import Caution, Layer, Stack
from node.jobs.steps import full_check, update
from node.jobs.steps.commands import added_to, is_unproved, left_out, profile_of
from node.jobs.steps.prompts import finding_line
from node.jobs.steps.turn import brief, listed

CAUTIONS_MAX: Final = 200
"""Lines under each title that are shown with a job's result; the others are counted."""


class Kind(NamedTuple):
    """A kind of caution: its title for the person, and its name for a forge."""

    title: str
    name: str
    is_critical: bool = False


_UNFINISHED, _FINDINGS = "Steps that did not finish:", "Open findings of the reviews:"
KINDS: Final = {
    "stuck": Kind("The job is stuck:", "troubles"),
    "stale": Kind("The forge was not reached, so these are the last known heads:", "unread heads"),
    "others": Kind("Commits that the job has neither made nor checked:", "commits of others"),
    "unpushed": Kind("Fixes that are not pushed, and so not part of the result:", "unpushed fixes"),
    "closed": Kind("Closed without a merge, and still part of the result:", "closed pull requests"),
    "unfinished": Kind(_UNFINISHED, "unfinished steps", is_critical=True),
    "omitted": Kind(_UNFINISHED, "unfinished steps"),
    "overridden": Kind("Checks that a person has overridden:", "overridden checks", is_critical=True),
    "tolerated": Kind("Tolerated, because they failed before the job:", "tolerated tests"),
    "unchecked": Kind("Missing checks:", "missing checks"),
    "tests": Kind("Changes in existing test files, apart from new tests:", "changed tests"),
    "unproved": Kind("No test fails without the code of these steps:", "steps without a failing test"),
    "added": Kind("Files that the lead added to the approved plan:", "added files"),
    "dropped": Kind("Changes left out, because the step did not own these files:", "dropped files"),
    "ignored": Kind("Ignored files that were left out:", "steps with ignored files"),
    "update": Kind("New commits of {branch}:", "notes on new commits"),
    "critical": Kind(_FINDINGS, "critical findings", is_critical=True),
    "findings": Kind(_FINDINGS, "other findings"),
}
OF_HEADS: Final = ("stale", "others", "unpushed", "closed")
"""The kinds that say what a diff of pull requests shows."""
_ABOUT_PATHS: Final = frozenset({"protected", "unowned"})
"""Objections that a person can lift without skipping a check."""


def cautions_of(job: Job, stack: Stack | None = None, landings: int | None = None) -> list[Caution]:
    """List the cautions of a job with its pull requests, or of its tree after a number of merges."""
    count = len(job.landings) if landings is None else landings
    own = job.steps if landings is None else steps_of(job, landings)
    later = {one.step for one in job.landings[count:]}
    found = [_of_finding("", one) for one in job.lead.findings]
    for name, step in job.steps.items():
        if step.state != "done" or _is_overridden(step):  # Then any stage may still have what it was to fix.
            found += [_of_finding("", one) for one in job.lead.mending.get(name, ())]
        if step.state != "done":
            found += _of_unfinished(step, is_own=name in own)
        elif name in own and name not in later:
            found += _of_done(job, step)
    profile = profile_of(job)
    if count and profile.check and count == len(job.landings) and not full_check.is_checked(job):
        found.append(Caution("unchecked", "the full check has not passed on the merged steps"))
    if job.red_start is not None and job.red_start.is_tolerated:
        found += [Caution("tolerated", _line(name)) for name in job.red_start.tests]
    found += _of_updates(job)
    for layer in stack.layers if stack else ():
        found += _of_layer(layer) if layer.landings <= count else ()
    return found


def steps_of(job: Job, landings: int) -> dict[str, Step]:
    """Return the steps that the tree after a number of merges has or should have."""
    landed = {one.step for one in job.landings[:landings]}
    stage = max((job.steps[name].plan.stage for name in landed), default=0)
    found = {}
    for name, step in job.steps.items():
        is_later = landings < len(job.landings) if step.is_fix else step.plan.stage > stage
        if name in landed or not (step.is_replaced or (job.settings.is_stacked and is_later)):
            found[name] = step
    return found


def lines_of(job: Job, cautions: Sequence[Caution]) -> list[str]:
    """Write cautions for the person, under the titles of their kinds."""
    parts: dict[str, list[str]] = {}
    for name, kind in KINDS.items():
        title = kind.title.format(branch=_line(update.branch_of(job)))
        parts.setdefault(title, []).extend(f"  {one.text}" for one in cautions if one.kind == name)
    lines = []
    for title, part in parts.items():
        if part:
            lines += [title, *part[:CAUTIONS_MAX]]
        if len(part) > CAUTIONS_MAX:
            lines.append(f"  and {len(part) - CAUTIONS_MAX} more lines: hivemesh show {job.id[:12]}")
    return lines


def counts_of(cautions: Iterable[Caution]) -> list[str]:
    """Count cautions by their kinds, the critical ones first, with no word of a step, a file or an agent."""
    counts = Counter[str]()
    for caution in sorted(cautions, key=lambda one: not KINDS[one.kind].is_critical):
        counts[KINDS[caution.kind].name] += caution.count
    return [f"{name}: {count}" for name, count in counts.items() if count]


def _of_finding(start: str, finding: Finding) -> Caution:
    kind = "critical" if finding.weight == "critical" else "findings"
    return Caution(kind, start + _line(finding_line(finding), 700))


def _of_unfinished(step: Step, *, is_own: bool) -> Iterator[Caution]:
    text = f"{step.plan.name}: {step.state}" + (f"; {_line(step.reason)}" if step.reason else "")
    if step.is_fix and step.is_replaced and step.failure is not None and step.failure.kind == "full":
        yield Caution("overridden", "the full check, which was red")
    elif step.is_omitted and step.is_replaced:
        yield Caution("omitted", text)
    elif step.is_replaced:
        return
    elif is_own and not step.is_documents:
        yield Caution("unfinished", text)
    elif step.state in STEP_ENDED:
        yield Caution("omitted", text)


def _is_overridden(step: Step) -> bool:
    return not set(step.waived) <= _ABOUT_PATHS


def _of_done(job: Job, step: Step) -> Iterator[Caution]:
    name, results = step.plan.name, [one for one in step.results if one.attempt == step.attempt]
    if _is_overridden(step):
        failed = dict.fromkeys(one.text or one.kind for one in results if not one.passed)
        yield Caution("overridden", f"{name}: {_line(listed(failed) or listed(step.waived))}")
        yield from _of_skipped(step)
    elif step.merged and not (results or profile_of(job).check or step.is_documents or step.update):
        yield Caution("unchecked", f"{name}: it has no check")
    for line in step.changed_tests:
        is_detail = line.startswith(("- ", "+ "))
        yield Caution("tests", "  " * is_detail + _line(line), int(not is_detail))
    for line in step.weakened:
        yield Caution("tests", _line(line), int(not step.changed_tests))
    if is_unproved(step):
        yield Caution("unproved", name)
    if added := added_to(job, step):
        yield Caution("added", f"{name}: {_line(listed(added, 6))}", len(added))
    if paths := left_out(job, step):
        yield Caution("dropped", f"{name}: {_line(listed(paths, 20))}", len(paths))
    if step.left_out:
        yield Caution("ignored", f"{name}: {escaped(step.left_out)}")
    for finding in step.findings:
        yield _of_finding(f"{name}: ", finding)


def _of_skipped(step: Step) -> Iterator[Caution]:
    """Name the overridden checks that gave no verdict on a step."""
    if "verify" in step.waived:
        yield Caution("unchecked", f"{step.plan.name}: its remaining checks and reviews did not run")
    for key in step.skipped:
        if key in step.waived:
            yield Caution("unchecked", f"{step.plan.name}: did not run: {_line(key)}")


def _of_updates(job: Job) -> Iterator[Caution]:
    for name, step in job.steps.items():
        if paths := update.agent_files(step):
            yield Caution("update", f"An agent fitted the job to them in {_line(listed(paths, 20))}.")
            yield Caution("update", f"Its change: hivemesh diff {job.id[:12]}/{name}", 0)
    if (last := update.last_of(job)) is not None and last.state == "cancelled":
        yield Caution("update", f"The job did not take them in. {_line(last.reason)}")


def _of_layer(layer: Layer) -> Iterator[Caution]:
    name = f"pull request #{layer.number}"
    for line in layer.others:
        yield Caution("others", _line(line))
    if layer.state in ("closed", "passed"):
        yield Caution("closed", name)
    if layer.fix is not None:
        yield Caution("unpushed", f"{name}: still under way; hivemesh job show {layer.fix.job[:12]}")
    elif layer.pushed and layer.head not in (layer.pushed, layer.cleared) and not layer.results:
        yield Caution("unpushed", f"{name}: git diff {layer.pushed[:12]} {layer.head[:12]}")
    for result in layer.results:
        if result.is_pushed:
            yield from result.cautions
        elif result.commit:
            yield Caution("unpushed", f"{name}: hivemesh diff {result.job[:12]}")


def _line(text: str, chars_max: int = 400) -> str:
    return escaped(brief(text, chars_max))
