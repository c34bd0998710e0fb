"""``apply``: adds what a terminal, task or job changed to a work tree."""

from __future__ import annotations

import argparse
import os
import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from mesh.base.errors import OurFault, Usage
from mesh.base.printable import first_few
from node.base import replies
from node.cli.client import NodeError
from node.cli.console import Console, counted, shown
from node.cli.names.resolve import check_known_here, misfit, resolve, run_instead
from node.cli.names.targets import Target
from node.cli.questions import ask, call_and_ask
from node.cli.set_aside import print_losses, print_set_aside
from node.cli.shared.tasks.left_output import output_lines
from node.cli.shared.tasks.task_id import add_task_id, task_id

SHOWN_MAX = 20
"""Files that `apply` lists; of the others it prints the number."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``apply``."""
    add_task_id(parser)
    parser.add_argument(
        "--artifact",
        metavar="GLOB",
        action="append",
        default=[],
        help="write these files instead, even ignored ones, from the task's result or its machine; repeatable",
    )
    parser.add_argument("--branch", metavar="B", help="create a branch from the task's commits instead")
    parser.add_argument("--into", metavar="DIR", help="on the worker: copy the result and output to a new folder")
    parser.add_argument("--undo", action="store_true", help="remove the changes again")
    parser.add_argument("--markers", action="store_true", help="on a conflict, write conflict markers and exit with 1")
    parser.add_argument(
        "--yes-executes",
        action="store_true",
        help="also change files that run or configure programs, such as hooks, CI and build files",
    )
    parser.add_argument(
        "--ignore-claims", action="store_true", help="also change files that another has claimed exclusively"
    )
    parser.set_defaults(act=_apply)


def folder_argument() -> replies.ApplyArgs:
    """Return the current folder as the argument of an operation, unless it was deleted."""
    with suppress(FileNotFoundError):
        return {"cwd": os.getcwd()}
    return {}


def note_left(console: Console, target: Target) -> None:
    """Name the ignored files that an agent wrote, since its changes may not work without them."""
    if target.facts.get("agent") and target.facts.get("left") and not console.as_json:
        lines = output_lines({**target.task, "output_set_aside": [], "lost_in_home": None})
        console.note(f"ignored by git, and {'; '.join(lines)}")


def _apply_other(arguments: argparse.Namespace, console: Console, target: Target) -> int:
    """Apply a job's work, or say why a thing has nothing to apply."""
    if target.kind == "item":
        raise misfit(target, "changes no files", f"hivemesh show {target.short_name}")
    if target.kind == "session":
        raise misfit(
            target,
            f"changes its work tree on {target.machine} directly",
            f"to take it to another machine with its changes: hivemesh session move {target.short_name} MACHINE",
        )
    job = target.id[:12]
    if target.step:
        raise misfit(target, "is applied with the rest of its job", f"hivemesh apply {job}")
    if arguments.markers:
        raise misfit(target, "has no --markers", "leave it out")
    if arguments.undo:
        raise misfit(target, "has no --undo", "to see what can be put back: hivemesh undo")
    if arguments.branch is not None:
        raise misfit(target, "gets a branch when it is accepted", f"hivemesh job accept {job} --into BRANCH")
    options = ["--yes-executes"] * arguments.yes_executes + ["--ignore-claims"] * arguments.ignore_claims
    return run_instead(arguments, console, ("job", "apply", *options), target.id)


def _print_copied(console: Console, found: replies.CopiedWork) -> None:
    if later := found.get("later"):
        console.warn(f"not copied, since a later run has written it: {some_paths(later)}; copy that run for it")
    if left_out := found.get("left_out"):
        console.warn(f"not copied, since only plain files are: {some_paths(left_out)}")
    console.line(f"copied to {shown(found['folder'])}")
    if found["has_changes"]:
        console.line(f"for its changes: git -C {shown(shlex.quote(found['folder']))} diff sent result")


def _apply(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.into is not None:
        if arguments.artifact or arguments.undo or arguments.branch is not None:
            raise Usage("--into cannot be combined with --artifact, --branch or --undo")
        wanted = {"task": task_id(arguments, console), "folder": os.path.realpath(arguments.into)}
        return console.show(console.call(replies.APPLY_INTO, wanted, timeout_s=None), _print_copied)
    if arguments.artifact and (arguments.undo or arguments.branch is not None):
        raise Usage(
            "--artifact goes with neither --undo nor --branch", hint="for the files that it replaced: hivemesh undo"
        )
    if arguments.markers and (arguments.artifact or arguments.undo or arguments.branch is not None):
        raise Usage("--markers cannot be combined with --artifact, --branch or --undo")
    named = task_id(arguments, console, applied=arguments.undo)
    if target := resolve(console, named, tasks_first=True):
        if arguments.artifact and target.kind != "task":
            raise misfit(target, "has no artifacts", "leave out --artifact")
        if target.kind not in ("task", "terminal"):
            return _apply_other(arguments, console, target)
        check_known_here(target, "apply")
        if not target.facts and (sender := target.row.get("apply_on")):
            raise misfit(
                target, f"works on a copy; its changes go to {sender}", f"type there: hivemesh apply {target.id[:12]}"
            )
        named = target.id
        if not (arguments.artifact or arguments.undo):
            note_left(console, target)
    args: replies.ApplyArgs = {
        "task": named,
        "undo": arguments.undo,
        "yes": console.yes,
        "yes_executes": arguments.yes_executes,
        "markers": arguments.markers,
        **folder_argument(),
    }
    if arguments.ignore_claims:
        args["ignore_claims"] = True
    if arguments.branch is not None:
        args["branch"] = arguments.branch
    if arguments.artifact:
        return _fetch(console, {**args, "artifacts": arguments.artifact, "asks": console.asks_person()})
    applied = call_and_ask(console, replies.APPLY, args)
    console.show(applied, _print_applied)
    return 1 if applied.get("conflicts") else 0


def _fetch(console: Console, args: dict[str, object]) -> int:
    """Write artifacts. The files that need a question come last, so that a no costs no second transfer."""
    applied: Any = call_and_ask(console, "apply.artifacts", args)
    console.show(applied, _print_artifacts)
    while "question" in applied and ask(applied["question"], args, console):
        applied = call_and_ask(console, "apply.artifacts", args)
        _print_artifacts(console, applied | {"older": []})
    if not applied.get("missing"):
        return 0
    if console.as_json:
        return 1
    raise _missing_error(applied)


def _missing_error(applied: Mapping[str, Any], fetch_command: str = "") -> OurFault:
    """Return the error for the artifacts that did not arrive."""
    from node.tasks.state.missing_artifacts import ALL, describe_missing

    missing = {one["path"] or ALL: one["cause"] for one in applied["missing"]}
    hint = ""
    if fetch_command and (ALL in missing or "not_written" in missing.values()):
        hint = f"to fetch from the worker: {fetch_command}"
    return OurFault(describe_missing(missing), hint=hint, reason="missing_artifacts")


def some_paths(paths: Sequence[str]) -> str:
    """Name the first paths, and count the others."""
    return first_few(paths, SHOWN_MAX, shown)


def apply_after_run(console: Console, task: replies.Task, patterns: Sequence[str]) -> dict[str, Any]:
    """Apply the changes and artifacts of a task that has just succeeded; standard output stays the command's own.

    Returns:
        The answers of ``apply`` for both, or None where there was nothing to do.

    Raises:
        OurFault: An artifact or a change did not arrive; the others were applied.
    """
    args: replies.ApplyArgs = {"task": task["task"], "yes": console.yes, "after_run": True, **folder_argument()}
    result = task["result"] or {}
    applied: dict[str, Any] = {"changes": None, "artifacts": None}
    words = ["hivemesh", "apply", task["task"][:12]]
    of_artifacts = [*words, *(word for one in patterns for word in ("--artifact", one))]
    try:
        if task["result"] is None or result["files_changed"]:
            applied["changes"] = call_and_ask(console, replies.APPLY, args)
            _note_applied(console, applied["changes"])
        if patterns:
            words = of_artifacts
            applied["artifacts"] = call_and_ask(console, "apply.artifacts", {**args, "artifacts": list(patterns)})
            if applied["artifacts"]["files"] or not applied["artifacts"]["missing"]:
                _note_applied(console, applied["artifacts"])
    except NodeError as error:
        if error.reason == "disk":  # The node's hint says "the same command", which here would run the task again.
            rest = [words] if words == of_artifacts else [words, of_artifacts]
            error.hint = f"check the disk and the file permissions, then continue: {' && '.join(map(shlex.join, rest))}"
        console.note(f"the task is done, but this failed: {shown(shlex.join(words))}")
        raise
    if patterns and applied["artifacts"]["missing"]:
        raise _missing_error(applied["artifacts"], shlex.join(words))
    if task.get("has_missing_changes"):
        raise OurFault("some of the task's changes did not arrive", reason="missing_changes")
    return applied


def _note_applied(console: Console, found: Mapping[str, Any]) -> None:
    """Name the losses of ``run --apply``. Only ``-v`` lists the written files and the saved builds."""
    if console.as_json:
        return
    if not console.verbose:
        found = {**found, "files": []}
        if found.get("set_aside") and "replaced_non_builds" in found:
            names = found["replaced_non_builds"]
            found = {**found, "set_aside": {**found["set_aside"], "files": names} if names else None}
    list_files(console, found)
    _print_losses(console, found)
    _warn_of_artifacts(console, found)
    if console.verbose:
        console.note(f"applied: {counted(len(found['files']), 'file')} in {shown(found['top'])}")


def _print_losses(console: Console, found: Mapping[str, Any]) -> None:
    """Name what was deleted and saved. An edit of an uncommitted file is no loss, since ``--undo`` takes it back."""
    if "undone" in found and not (found.get("deleted") or found.get("conflicts")):  # Artifacts have no --undo.
        found = {**found, "set_aside": None}
    print_losses(console, found, found["files"][:SHOWN_MAX])


def _print_artifacts(console: Console, found: Any) -> None:
    list_files(console, found)
    print_set_aside(console, found)
    _warn_of_artifacts(console, found)
    if found["files"]:
        console.text(f"applied: {counted(len(found['files']), 'file')} in {shown(found['top'])}")
    elif not (found.get("kept") or found.get("missing") or (found.get("newer") and not found.get("unchanged"))):
        console.line("this work tree already has these files")


def _warn_of_artifacts(console: Console, found: Mapping[str, Any]) -> None:
    for note in found.get("notes", ()):
        console.warn(shown(note))
    if older := found.get("older"):
        console.warn(f"warning: older than this task, which did not write it: {some_paths(older)}")
    if paths := found.get("foreign"):
        more = f" and {len(paths) - 1} more" if paths[1:] else ""
        console.warn(f"built for another system: {shown(paths[0])}{more}")


def print_notes(console: Console, found: Mapping[str, Any]) -> None:
    """Say which tasks of a conversation a change has, and which it lacks."""
    for note in found.get("notes", ()):
        console.note(shown(note))


def _print_applied(console: Console, found: Any) -> None:
    print_notes(console, found)
    if "branch" in found:
        if later := found.get("runs_later"):
            console.note(
                f"check these files first, because programs run them later without asking: {some_paths(later)}",
                quotes=True,
            )
        if found.get("warning"):
            console.warn(f"warning: {shown(found['warning'])}")
        advice = f"; to add its changes to yours: {shown(found['command'])}" if found["command"] else ""
        console.text(f"created branch {shown(found['branch'])}{advice}")
        if held := found.get("held_back"):
            why = "based on uncommitted work, a possible secret, a git filter or a submodule"
            console.note(f"held back ({why}): {some_paths(held)}", quotes=True)
            console.note(
                f"to add them to your work tree, merge the branch, then: hivemesh apply {shown(found['task'])[:12]}"
            )
    else:
        list_files(console, found)
        _print_losses(console, found)
        _summarize(console, found)


def list_files(console: Console, plan: Mapping[str, Any]) -> None:
    """Print the changed files of a plan."""
    files = plan["files"]
    for one in files[:SHOWN_MAX]:
        console.note(f"  {shown(one['change'])} {shown(one['path'])}", quotes=True)
    if len(files) > SHOWN_MAX:
        console.note(f"  and {len(files) - SHOWN_MAX} more")


def _summarize(console: Console, found: Mapping[str, Any]) -> None:
    count = counted(len(found["files"]), "file")
    if found["undone"]:
        console.line(f"undone: {count} in {shown(found['top'])}")
    elif conflicts := found.get("conflicts"):
        console.text(f"applied with conflicts; resolve them in {some_paths(conflicts)}")
        console.note("as in git, a binary file, a link or a file that one side deleted has no markers")
        console.note(f"to undo: hivemesh apply {shown(found['task'])[:12]} --undo")
    elif not found["files"]:
        console.line("this work tree already has all changes of the task")
    else:
        console.text(f"applied: {count} in {shown(found['top'])}, not committed and not staged")
        if kept := found["not_deleted"]:
            names = some_paths(kept)
            console.note(
                f"deleted by the task, but left out of your sparse checkout, so not deleted here: {names}", quotes=True
            )
            console.note(f"a branch has these deletions too: hivemesh apply {shown(found['task'])[:12]} --branch NAME")
        if commits := found.get("commits"):
            console.note(
                f"it made {counted(commits, 'commit')}; to keep {'it' if commits == 1 else 'them'}: "
                f"hivemesh apply {shown(found['task'])[:12]} --branch NAME"
            )
        console.note(f"to undo: hivemesh apply {shown(found['task'])[:12]} --undo")
