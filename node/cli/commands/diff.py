"""``diff``: shows what a session, terminal, task or job changed."""

from __future__ import annotations

import argparse
import sys
from typing import Any

from mesh.base.errors import OurFault
from node.base.system.packages import install_advice
from node.cli.commands.apply import folder_argument, note_left, print_notes
from node.cli.console import Console, shown
from node.cli.diff_text import print_diff
from node.cli.foreground import run_in_foreground
from node.cli.names.resolve import check_known_here, misfit, resolve, run_instead
from node.cli.shared.tasks.task_id import add_task_id, task_id

DIFF_S = 600.0


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``diff``."""
    add_task_id(parser)
    parser.set_defaults(act=_diff)


def _diff(arguments: argparse.Namespace, console: Console) -> int:
    named = task_id(arguments, console)
    if target := resolve(console, named, tasks_first=True):
        if target.kind == "job":
            return run_instead(arguments, console, ("job", "diff"), target.whole_name)
        if target.kind == "item":
            raise misfit(target, "changes no files", f"hivemesh show {target.short_name}")
        check_known_here(target, "diff")
        if target.kind != "task" and target.session and not target.facts.get("tree"):
            return _diff_of_session(console, target.session)
        named = target.id
        note_left(console, target)
    found: Any = console.call("diff", {"task": named, **folder_argument()}, timeout_s=DIFF_S)
    if console.as_json:
        console.json(found)
        return 0
    print_notes(console, found)
    colour = [] if console.coloured else ["--no-color"]
    words = [
        "git",
        f"--git-dir={found['repository']}",
        "diff",
        *colour,
        "--no-ext-diff",
        "--no-textconv",
        found["from"],
        found["to"],
    ]
    # In a git hook or alias, GIT_* variables name another repository.
    environ = {
        name: value
        for name, value in console.environ.items()
        if not name.startswith("GIT_") or name.startswith(("GIT_PAGER", "GIT_CONFIG_"))
    }
    sys.stdout.flush()
    try:
        code = run_in_foreground(words, environ)
    except OSError as error:
        raise OurFault(
            f"git cannot be started: {error.strerror}", hint=install_advice("git") + "; or use --json"
        ) from None
    # If the reader closes the pipe, as ``head`` does, git ends with SIGPIPE.
    return 0 if code in (0, -13, 141) else 1


def _diff_of_session(console: Console, session: str) -> int:
    """Print the uncommitted changes in a session's work tree, and name its commits."""
    found: Any = console.call("session.changes", {"session": session, "exact": True}, timeout_s=DIFF_S)
    if console.as_json:
        console.json(found)
        return 0
    for commit in found.get("commits", ()):
        console.note(shown(f"committed {commit['commit'][:12]} {commit['subject']}"), quotes=True)
    if found["diff"]:
        print_diff(console, found["diff"])
        console.flush()
    else:
        console.note("its work tree has no uncommitted changes")
    for note in found["notes"]:
        console.note(shown(note), quotes=True)
    if found["cut"]:
        console.warn("the diff is cut off; all of it, in the session's folder: git diff HEAD")
    return 0
