"""``job diff``, ``job accept`` and ``job apply``: show a job's work, and bring it into a branch or a work tree."""

from __future__ import annotations

from node.base import replies
from node.cli.commands.apply import SHOWN_MAX, folder_argument, list_files, some_paths
from node.cli.commands.job.text import accept_warnings, caution_lines
from node.cli.console import Console, counted, shown
from node.cli.diff_text import print_diff
from node.cli.questions import call_and_ask
from node.cli.set_aside import print_losses

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

GIT_S = 600.0
_EXECUTES = "also change files that run or configure programs, such as hooks, CI and build files"


def register_diff(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``job diff``."""
    parser.add_argument(
        "id", metavar="JOB[/STEP]", help="id of the job, or the start of the id, and the name of a step"
    )
    parser.set_defaults(act=lambda arguments, console: show_diff(console, *arguments.id.partition("/")[::2]))


def _register_shared(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("id", metavar="JOB", help="id of the job, or the start of the id")
    parser.add_argument("--yes-executes", action="store_true", help=_EXECUTES)
    parser.add_argument(
        "--ignore-claims", action="store_true", help="also change files that another has claimed exclusively"
    )
    parser.add_argument("--others", metavar="COMMIT", help="also take what others pushed; the refusal names COMMIT")


def _shared_args(arguments: argparse.Namespace) -> dict[str, object]:
    stated = {name: getattr(arguments, name) for name in ("yes_executes", "ignore_claims", "others")}
    return {"job": arguments.id, **stated, **folder_argument()}


def register_accept(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``job accept``."""
    _register_shared(parser)
    parser.add_argument(
        "--into",
        metavar="BRANCH",
        help="this branch, which is made if it is new; default: the one on which the job started",
    )
    parser.add_argument("--base", metavar="COMMIT", help="only if that branch is still at this commit")
    parser.add_argument(
        "--no-check", action="store_true", help="if the branch has moved, merge without checking the merge"
    )
    parser.add_argument(
        "--update",
        action="store_true",
        help="have an agent resolve a conflict or fix the check; you see its change first",
    )
    parser.add_argument("--updated", metavar="COMMIT", help="also merge an agent's update; accept prints COMMIT")
    parser.set_defaults(act=_accept)


def register_apply(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``job apply``."""
    _register_shared(parser)
    parser.set_defaults(act=_apply)


def show_diff(console: Console, job: str, step: str = "") -> int:
    """Print the change of a job or of one of its steps."""
    found: Any = console.call(
        "job.diff", {"job": job, **({"step": step} if step else {}), **folder_argument()}, timeout_s=GIT_S
    )
    console.show(found, _print_diff, step)
    if found["cut"]:
        console.warn(
            "the diff is cut off; all of it, in the job's repository: "
            f"git diff {shown(found['from'])[:12]} {shown(found['to'])[:12]}"
        )
    return 0


def _print_diff(console: Console, found: Any, step: str) -> None:
    _list_cautions(console, found)
    if not found["files"]:
        console.note("that step has changed nothing" if step else "no change is merged in that job")
    else:
        print_diff(console, str(found["diff"]))


def _accept(arguments: argparse.Namespace, console: Console) -> int:
    args = _shared_args(arguments)
    args |= {name: value for name in ("into", "base", "updated") if (value := getattr(arguments, name)) is not None}
    args["no_check"] = arguments.no_check
    found = _running_update(arguments, console) or call_and_ask(
        console, "job.accept", args | {"update": arguments.update}
    )
    if found["state"] != "accepted":
        from node.cli.commands.job.follow import follow, report_end

        job = follow(console, found["job"])
        update = job["update"] or {}
        if update["state"] != "done":
            return report_end(job, console) or 1
        found = call_and_ask(console, "job.accept", args)
    accepted: Any = found
    if not (accepted["files"] or console.as_json):
        job = console.call(replies.JOB_SHOW, {"job": found["job"]})
        if job.get("plan_only"):
            from node.cli.commands.job.start import offer_plan

            return offer_plan(arguments, console, job)
    return console.show(found, _print_accepted)


def _running_update(arguments: argparse.Namespace, console: Console) -> replies.Job | None:
    """Return a job whose update still runs, for ``--update``."""
    if not arguments.update:
        return None
    job = console.call(replies.JOB_SHOW, {"job": arguments.id}, timeout_s=GIT_S)
    update = job.get("update")
    return job if update and update["state"] not in ("done", "cancelled") else None


def _print_accepted(console: Console, found: Any) -> None:
    _list_cautions(console, found)
    list_files(console, found)
    print_losses(console, found, found["files"][:SHOWN_MAX])
    branch = shown(found["branch"] or "the detached HEAD")
    if found["files"]:
        console.text(
            f"accepted: {counted(len(found['files']), 'file')} into {branch}, commit {shown(found['commit'])[:12]}"
        )
    else:
        console.text(
            f"accepted: nothing was committed to {branch}"
            if found["uncommitted"]
            else f"accepted: {branch} has all changes of the job already"
        )
    if found["uncommitted"]:
        console.warn(
            "changed in the work tree but not committed, because the change builds on uncommitted work, "
            "may contain a secret from a private file, "
            f"or is in a submodule or under a filter such as LFS: {some_paths(found['uncommitted'])}"
        )
    if found["runs_later"]:
        console.note(f"programs run these changed files later: {some_paths(found['runs_later'])}")
    for line in accept_warnings(found):
        console.warn(shown(line))
    if not found["top"]:
        console.note(f"no work tree was changed, because {branch} is not checked out")
    for line in found["next"]:
        console.line(shown(line))


def _apply(arguments: argparse.Namespace, console: Console) -> int:
    args = _shared_args(arguments) | {"yes": console.yes}
    return console.show(call_and_ask(console, "job.apply", args), _print_applied)


def _print_applied(console: Console, found: Any) -> None:
    _list_cautions(console, found)
    list_files(console, found)
    print_losses(console, found, found["files"][:SHOWN_MAX])
    count = counted(len(found["files"]), "file")
    console.text(
        f"applied: {count} in {shown(found['top'])}, not committed and not staged"
        if found["files"]
        else "this work tree already has all changes of the job"
    )
    if found["state"] not in ("ready", "accepted"):
        console.warn(f"the job is {shown(found['state'])}, so these are only the steps that are merged so far")
    if found["not_deleted"]:
        console.warn(
            "deleted by the job, but left out of your sparse checkout, so not deleted here: "
            f"{some_paths(found['not_deleted'])}"
        )


def _list_cautions(console: Console, found: Any) -> None:
    for line in caution_lines(found)[1:]:
        console.note(line, quotes=True)
