"""``job file check|init``, and reading a task file and finding its repository. None needs a node."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Collection
from graphlib import TopologicalSorter
from shlex import quote
from typing import NamedTuple

from msgspec import to_builtins

from mesh.base.errors import OurFault, Refused, Usage
from node.cli.console import Console, counted, shown
from node.cli.folder import current_folder
from node.cli.table import print_table
from node.jobs.plan.document import DOCUMENT_BYTES_MAX
from node.jobs.plan.errors import quoted
from node.jobs.plan.grammar import parse_plan_untrusted
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.plan.profile import Profile
from node.jobs.plan.protected import protected_in

EXAMPLE = """\
# Each task is a step with a copy of your tree, on whichever machine fits.
# Check this file:  hivemesh job file check FILE
# Run it:           hivemesh job start --file FILE
# All keys:         hivemesh help job-files

[[task]]
name = "change"
prompt = "Say here what an agent should do."
# budget_usd = 3.0
# timeout_min = 45
# protect = ["tests/**"]   # a result that changes these fails

  [[task.verify]]
  run = "true"             # put your tests here; the exit code is the verdict

[[task]]
name = "docs"
after = ["change"]         # starts from a tree that has this step's work
prompt = "Update the README for this change: {{change.message}}"

  [[task.verify]]
  agent = "Does the README say anything that the code does not do?"
"""


class PlanFile(NamedTuple):
    """A plan that was read.

    Attributes:
        folder: A folder of the repository in which it runs.
    """

    plan: Plan
    name: str
    folder: str


def read_file(path: str) -> bytes:
    """Read a file, or stdin for ``-``; of one that is too large for a plan, one byte more than that.

    Raises:
        Usage: It cannot be read.
    """
    try:
        if path == "-":
            return sys.stdin.buffer.read(DOCUMENT_BYTES_MAX + 1)
        with open(path, "rb") as file:
            return file.read(DOCUMENT_BYTES_MAX + 1)
    except OSError as error:
        hint = (
            ""
            if os.path.lexists(path)
            else 'for a goal in words: hivemesh job start "TEXT"'
            if " " in path
            else "write one: hivemesh job file init"
        )
        raise Usage(f"{path[:200]}: {error.strerror}", hint=hint) from None


def load_plan(data: bytes, path: str, console: Console) -> PlanFile:
    """Parse and check the plan of a new job. Its ``cwd`` values count from the current folder, and may choose another
    repository.

    Raises:
        PlanError: With all its problems.
    """
    folders = _Folders(current_folder())
    notes: list[str] = []
    name = "stdin" if path == "-" else path
    plan = parse_plan_untrusted(data, name, profile=Profile(), resolve=folders.resolve, notes=notes)
    for note in dict.fromkeys((*notes, *folders.notes)):
        console.note(shown(note), quotes=True)
    return PlanFile(plan, os.path.basename(name), folders.folder())


def load_change(data: bytes, path: str, known: Collection[str]) -> Plan:
    """Parse a new plan for a job that has these steps; its ``cwd`` values count from the top of the repository.

    Raises:
        PlanError: With all its problems.
    """
    return parse_plan_untrusted(data, "stdin" if path == "-" else path, known=known, is_change=True)


class _Folders:
    """The folders of a file's steps, which must all lie in one repository: that of the first."""

    def __init__(self, here: str) -> None:
        self.notes: list[str] = []
        self._here = here
        self._home = _top_of(here)
        self._top: str | None = None

    def folder(self) -> str:
        return self._here if self._top in (None, self._home) else str(self._top)

    def resolve(self, cwd: str) -> str:
        path = os.path.realpath(os.path.join(self._here, os.path.expanduser(cwd)))
        if self._home and not os.path.lexists(path) and os.path.isdir(from_top := os.path.join(self._home, cwd)):
            path = os.path.realpath(from_top)
        if os.path.lexists(path) and not os.path.isdir(path):
            raise Usage(f"the 'cwd' {quoted(cwd)} is a file, not a folder")
        top = _top_of(path)
        if top is None and self._home is None and (path + "/").startswith(self._here.rstrip("/") + "/"):
            # Outside of a repository a file can still be checked.
            return "" if path == self._here else os.path.relpath(path, self._here)
        if top is None:
            raise Usage(
                f"the 'cwd' {quoted(cwd)} "
                + (
                    "is in no git repository; run git init there"
                    if os.path.isdir(path)
                    else "does not exist on this machine"
                )
            )
        if self._top is None and top != self._home:
            self.notes.append(f"the job's repository is {top}")
        self._top = self._top or top
        if top != self._top:
            raise Usage(
                f"the 'cwd' {quoted(cwd)} is in another repository than the tasks before it; "
                "a job has one, so make two files"
            )
        if not os.path.isdir(path):
            self.notes.append(f"the folder {os.path.relpath(path, top)} does not exist yet")
        return "" if path == top else os.path.relpath(path, top)


def _top_of(folder: str) -> str | None:
    while not os.path.lexists(os.path.join(folder, ".git")):
        if folder == "/":
            return None
        folder = os.path.dirname(folder)
    return folder


def check(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job file check``."""
    found = load_plan(read_file(arguments.file), arguments.file, console)
    return console.show_line(_as_json(found), f"{shown(found.name)}: ok, {counted(len(found.plan.steps), 'step')}")


def show_dry_run(found: PlanFile, console: Console) -> int:
    """Print the steps in the order in which they can start, with every command that would run."""
    if console.as_json:
        console.json(_as_json(found))
        return 0
    plan = found.plan
    if plan.goal:
        console.text(f"goal: {shown(plan.goal)}")
    for key, value in plan.profile.items():
        console.text(f"profile: {shown(key)} = {shown(value)}")
    steps = {step.name: step for step in plan.steps}
    ordered = [
        steps[name]
        for name in TopologicalSorter({name: step.after for name, step in steps.items()}).static_order()
        if name in steps
    ]
    rows = [
        (step.name, list(step.after), step.cwd, step.budget_usd and f"${step.budget_usd:.2f}", _doer(step))
        for step in ordered
    ]
    print_table(
        console,
        ("STEP", "AFTER", "FOLDER", "BUDGET", "BY"),
        rows,
        empty="the plan has only parts",
        below=[_details(step) for step in ordered],
    )
    console.flush()
    console.note(f"{counted(len(steps), 'step')}; nothing was started")
    return 0


def _doer(step: StepPlan) -> str:
    doer = "command" if step.run else " ".join(filter(None, (step.agent or "agent", step.model)))
    return doer + (f" on {step.on}" if step.on != "any" else "")


def _details(step: StepPlan) -> list[str]:
    first, *more = step.prompt.strip().split("\n")
    lines = [f"run: {step.run}" if step.run else f"prompt: {first[:200]}{' ...' if more or len(first) > 200 else ''}"]
    lines += [f"may change the protected file {path}" for path in protected_in(step.owns)]
    return lines + [f"verify by {'command' if one.kind == 'run' else one.kind}: {one.text}" for one in step.verify]


def _as_json(found: PlanFile) -> dict[str, object]:
    steps = [
        {"step": step.name, "after": [], **{key: value for key, value in to_builtins(step).items() if key != "name"}}
        for step in found.plan.steps
    ]
    return {"file": found.name, "goal": found.plan.goal or None, "profile": found.plan.profile, "steps": steps}


def init(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job file init``."""
    named = quote(arguments.file)
    try:
        with open(arguments.file, "w" if arguments.force else "x", encoding="utf-8") as file:
            file.write(EXAMPLE.replace("FILE", shown(named)))
    except FileExistsError:
        raise Refused(
            f"{arguments.file} exists already", reason="exists", hint="name another file, or add --force"
        ) from None
    except OSError as error:
        raise OurFault(f"{arguments.file} cannot be written: {error.strerror}") from None
    if console.as_json:
        console.json({"file": os.path.abspath(arguments.file)})
    else:
        console.line(f"wrote {shown(arguments.file)}")
        console.flush()
        console.note(f"edit it, then: hivemesh job start --file {shown(named)}")
    return 0
