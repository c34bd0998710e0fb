"""Converts a job's task to the events of its action."""

from __future__ import annotations

import os
import re
import shlex
from pathlib import Path

import trio

from hive.redaction.redact import redact
from mesh.base.clock import rfc3339
from mesh.base.names import base32
from mesh.base.printable import escaped_exactly
from node.base.messages.steps import StepReport
from node.base.messages.tasks import SETUP_PATH, has_result
from node.base.operations.protocol import NOTE
from node.jobs.branch.base import named
from node.jobs.plan.failure_list import read_failures_untrusted
from node.jobs.plan.profile import Choice
from node.jobs.state.events import IGNORED, SETUP, Ended, Outcome, Started
from node.jobs.work.ignored import find_missed, list_unsent, unsent_note
from node.jobs.work.output import read_output
from node.tasks.executor.output_log import STDERR
from node.tasks.state import clusters
from node.tasks.state.context import TaskContext
from node.tasks.state.failure_clues import find_clues_untrusted
from node.tasks.state.left_output import pattern_of
from node.tasks.state.task import Task
from node.tasks.step.report import HEARD_FILE
from node.undo.build_output import is_named_like_output

TAIL_BYTES_MAX = 4 * 1024
"""Bytes of output in an event."""
OUTPUT_BYTES_MAX = 64 * 1024
"""Bytes of a failed command's output in which the history looks for tests."""

_BY_CLUSTER: dict[str, Outcome] = {
    clusters.TIMED_OUT: "timed_out",
    clusters.OUT_OF_MEMORY: "failed",
    clusters.ENDED: "cancelled",
}
_BY_REASON: dict[str, Outcome] = {
    **_BY_CLUSTER,
    "quota": "limited",
    "budget": "over_budget",
    "effort": "over_budget",
    "stalled": "stalled",
    "partition": "lost",
    "login_over": "lost",
}
_BY_STATE: dict[str, Outcome] = {
    "done": "ok",
    "timed_out": "timed_out",
    "cancelled": "cancelled",
    "lost": "lost",
    "refused": "refused",
}
_OF_OUTAGE = ("agent", "stalled", "effort")
"""Reasons with which a task ends in an outage; without a network, Codex waits until it is ended."""
_ADVICE = re.compile(r"[;.]? *(`hivemesh say`[^.]*|(It was started once, and|[Ii]t) is not run again by itself)")
"""Advice for a task of its own, which a step does not take."""
_SETUP_FAILED = re.compile(r"^the setup of the tree failed; see the output\.? ?")

SEARCHED_CHARS_MAX = 64 << 10
"""Characters at the end of an output in which a missing program or package is looked for."""
_LINE_CHARS_MAX = 400
_NAME = r"([\w@][\w@./+-]{0,99})"
_COLOUR = re.compile(r"\x1b\[[0-9;]{0,20}m")
_NOT_STARTED = re.compile(
    r"(?:^|: )['\u2018]?([\w./+-]{1,100})['\u2019]?: "
    r"(?:command not found|not found|No such file or directory|Permission denied)$"
)
_PASSED_ON = re.compile(r"\] Error 12[67]\b|exit(?:ed with)? code 12[67]\b|ELIFECYCLE")
"""Words by which make and the runners of scripts report such an exit code before they end with their own."""
_SIGNS = tuple(
    (kind, re.compile(pattern))
    for kind, pattern in (
        ("program", rf"^error: Failed to spawn: `{_NAME}`"),
        ("program", rf"^error: no such (?:sub)?command: `{_NAME}`"),
        ("program", rf"^error: '{_NAME}' is not installed for the toolchain"),
        ("program", rf"^error: linker `{_NAME}` not found"),
        # A name with a dot is a missing part of a package that is there, and a path is a file of the project.
        ("module", r"^(?:E +)?ModuleNotFoundError: No module named '(\w{1,100})'"),
        ("module", r"^\S*python[\d.]*: No module named (\w{1,100})$"),
        ("module", rf"^[ #]*(?:\w*Error(?: \[\w+\])?: )?Cannot find (?:module|package) '{_NAME}'"),
        ("module", rf"^error: no matching package named `{_NAME}` found"),
        ("module", rf"^error: failed to download `{_NAME} "),
        (
            "module",
            rf"(?:no required module provides|for module providing|cannot find module providing) package {_NAME}",
        ),
    )
)


def started_of(context: TaskContext, action: str, task: Task) -> Started:
    """Describe where and with which agent a task runs."""
    step, agent = task.spec.step, task.spec.agent
    assert step is not None, "only the tasks of jobs have events"
    member = context.directory.me if task.worker == context.me else context.directory.member(task.worker)
    choice = Choice(agent.agent, agent.model, agent.effort) if agent else Choice()
    return Started(
        id=action,
        task=task.text_id,
        node=base32(task.worker),
        name=member.name if member else "",
        platform=step.platform,
        choice=choice,
        note=step.note,
    )


def outcome_of(task: Task) -> Outcome:
    """Classify the end of a task. One whose changes did not come back has failed, whatever it says."""
    outcome = _BY_REASON.get(task.reason) or _BY_STATE.get(task.state, "failed")
    is_missing = has_result(task.spec) and (task.result is None or bool(task.result.tip and not task.result.ref))
    return "failed" if outcome == "ok" and is_missing else outcome


async def ended_of(context: TaskContext, action: str, task: Task, report: StepReport, commit: str, top: Path) -> Ended:
    """Describe the end of a task that started from a commit of the repository at ``top``."""
    outcome, agent, step = outcome_of(task), task.agent, task.spec.step
    assert step is not None, "only the tasks of jobs have events"
    keeps_more = outcome != "ok" and task.spec.agent is None
    output = await read_output(
        context, task, OUTPUT_BYTES_MAX if keeps_more else 2 * TAIL_BYTES_MAX, STDERR if task.spec.agent else 0
    )
    output = await trio.to_thread.run_sync(redact, output) if output else ""
    code = f"exit code {task.exit_code}" if task.reason == "exit" else ""
    # Only an agent's error is foreign text; the other sentences may have a command with a path, to be typed as it is.
    detail = _ADVICE.sub("", redact(task.detail) if task.reason in ("agent", "login_over") else task.detail)
    outage = agent.outage if agent and (task.reason in _OF_OUTAGE or outcome == "timed_out") else ""
    if outage:
        detail = redact(outage)
    cost_micro = report.cost_micro if agent is None or agent.cost_micro is None else agent.cost_micro
    if agent is not None and not agent.input_tokens and report.cost_micro:  # Then both are estimates.
        cost_micro = max(cost_micro or 0, report.cost_micro)
    if task.reason == "login_over" and agent and not agent.input_tokens:
        cost_micro = cost_micro or 0  # A lost task without a cost would be charged its whole budget.
    lacks = SETUP if task.reason == "setup" and outcome == "failed" else ""
    failures, of_ignored = None, ""
    if task.reason == "exit" and task.spec.agent is None:
        failures = await trio.to_thread.run_sync(read_failures_untrusted, output)
        lacks = await trio.to_thread.run_sync(find_lack_untrusted, task.exit_code or 0, output)
        unsent = await list_unsent(context, top)
        missing = find_clues_untrusted(output.encode()).paths if unsent else ()
        if missed := await trio.to_thread.run_sync(find_missed, top, unsent, missing):
            lacks = f"{IGNORED} {named(missed)}"
            of_ignored = (
                f"A command did not find {named(missed)}, which git ignores. A job gets no ignored files, "
                "so commit what the check needs, or have the check or its setup generate it"
            )
        elif unsent and not lacks:
            of_ignored = f"The cause may be a file that was {unsent_note(unsent)}"
    return Ended(
        id=action,
        outcome=outcome,
        task=task.text_id,
        reason="" if outcome == "ok" else "; ".join(filter(None, (code, detail.rstrip(". ")))) or task.state,
        commit=task.result.tip if task.result and task.result.ref else commit,
        message=agent.message if agent else "",
        tail=output.encode()[-TAIL_BYTES_MAX:].decode("utf-8", "ignore"),
        output=output if keeps_more else "",
        failures=failures,
        heard=_heard(report),
        letters={file.name: file.data for file in report.letters if file.name in step.letters},
        cost_usd=None if cost_micro is None else cost_micro / 1_000_000,
        tokens=agent.input_tokens + agent.output_tokens if agent else 0,
        context_pct=report.context_pct,
        context_tokens=report.context_tokens,
        took_ms=max(0, (task.ended_ms or 0) - task.started_ms) if task.started_ms else 0,
        outside=redact(report.outside),
        has_carry=step.has_carry,
        left_out=_left_out(task),
        lacks=lacks,
        is_outage=bool(outage),
        is_refusal=agent is not None and agent.is_refusal and outcome == "failed",
        is_ended_by_cluster=task.reason in _BY_CLUSTER,
        diagnosis=of_ignored or (lacks and _diagnosis(started_of(context, action, task).name, task, lacks)),
    )


def _heard(report: StepReport) -> int:
    for file in report.letters:
        if file.name == HEARD_FILE and (length := re.match(rb"\d{1,9}", file.data)):
            return int(length[0])
    return 0


def _left_out(task: Task) -> str:
    """Name the ignored files of a step, but not an agent's build output, with the command that fetches them."""
    left = task.left.tree.largest if task.left else ()
    paths = [one for one in left if not task.spec.agent or not is_named_like_output(os.fsdecode(one.path))]
    if not paths:
        return ""
    options = [word for one in paths for word in ("--artifact", pattern_of(one, task.spec.folder))]
    command = shlex.join(["hivemesh", "apply", task.text_id[:12], *options])
    more = " and others" if task.left and task.left.tree.more else ""
    names = ", ".join(escaped_exactly(os.fsdecode(one.path)) for one in paths)
    term = f" until {str(rfc3339(task.left.until_ms))[:16]}Z" if task.left and task.left.until_ms else ""
    return f"git ignores {names}{more}; to fetch{term}: {command}"


def _diagnosis(machine: str, task: Task, lacks: str) -> str:
    """Say what a machine lacked, with its own hints, or else with the usual remedy."""
    hints = _SETUP_FAILED.sub("", task.detail).replace(NOTE, "").strip(". ")
    auto_setup, edit = task.spec.auto_setup, 'hivemesh job profile edit setup "COMMAND"'
    if lacks == SETUP:
        commands = " and ".join(f"`{redact(str(one))}`" for one in auto_setup.installs) if auto_setup else ""
        what, remedy = f"The setup {commands or SETUP_PATH} failed on {machine}", f"to use another: {edit}"
    elif lacks.startswith("the program"):
        what, remedy = f"A command did not find {lacks} on {machine}", "install it there, or add it to the dependencies"
    else:
        what = f"A command did not find {lacks} on {machine}"
        remedy = f"add it to the project's dependencies, or to the setup: {edit}"
    return f"{what}; {hints or remedy}"


def find_lack_untrusted(code: int, output: str) -> str:
    """Return words such as ``the program uv`` or ``the module yaml``; empty for a failure of another kind."""
    output = _COLOUR.sub("", output[-SEARCHED_CHARS_MAX:])
    lines = [line[:_LINE_CHARS_MAX].rstrip() for line in output.splitlines()]
    if code in (126, 127) or _PASSED_ON.search(output):
        for line in reversed(lines):
            if found := _NOT_STARTED.search(line):
                return f"the program {found[1]}"
    return next(
        (f"the {kind} {found[1]}" for line in lines for kind, sign in _SIGNS if (found := sign.search(line))), ""
    )
