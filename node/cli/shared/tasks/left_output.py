"""Names the files that a task left on its worker, lost there, or had set aside."""

from __future__ import annotations

import time
from datetime import datetime
from shlex import quote

from node.base import replies
from node.base.storage.disk_budget import REASON_WORDS
from node.cli.console import shown, size

SHOWN_MAX = 3
"""Paths in one line; JSON has more."""
_CAUSES = {
    "agent": "since they are outside the project or look secret",
    "outside": "as outside the project or secret",
    "artifact": "since --artifact starts without old files",
    "returned": "from the last run",
    "fresh": "because of --fresh",
    "outdated": "since it is not your latest build",
    "changed": "since it does not fit the sent files or their .gitignore",
    "replaced": "since a run changed it there, and now your copy has changed or is not sent",
    "detached": "since nobody has fetched it from a detached run",
    "unusable": "since the workspace was replaced",
    "killed": "since a killed task may leave half-written files",
    "declined": "since you declined to send a file that the workspace had",
    "evicted": "since the workspace was cleaned up",
}


def output_lines(task: replies.Task) -> list[str]:
    """Return a line for each kind of such files, with the command that gets or keeps them."""
    machine, lines = shown(task.get("name")), []
    for copy in task.get("output_set_aside") or ():
        cause = _CAUSES.get(copy["reason"], shown(copy["reason"]))
        if copy.get("until") and not until(copy["until"]):  # Its commands are dead.
            continue
        lines.append(f"saved for undo on {machine}, {cause}: {_some(copy)}{until(copy.get('until'))}")
        if copy["reason"] in ("returned", "outside"):  # Each run may repeat these, so they get one line.
            lines[-1] += f"; there: hivemesh undo {shown(copy['id'])}"
            continue
        if copy["reason"] == "detached" and copy["task"]:  # The file itself has stayed in place.
            lines[-1] += f"; {_apply_command(copy['task'], copy)}"
            continue
        if copy["task"] and not (copy["task"] == task["task"] and task.get("left")):
            lines.append(f"  to get it here: {_apply_command(copy['task'], copy)}")
        lines.append(f"  to put it back, there: hivemesh undo {shown(copy['id'])}")
        if older_id := copy.get("older_id"):
            lines.append(f"  an earlier run's version stays while there is room, as the copy {shown(older_id)}")
    if lost := task.get("lost_in_home"):
        lines.append(f"deleted with the task's temporary home: {_some(lost, '~/')}")
        folders = [one["path"].rstrip("/") for one in lost["paths"] if one["path"].endswith("/")]
        if folders:
            lines.append(
                f"  to keep it on {machine}, there: hivemesh config add tasks.keep {shown(quote('~/' + folders[0]))}"
            )
        elif not task.get("agent"):
            lines.append("  to use your real home there, add --as-me")
    if (left := task.get("left")) and not _is_all_deleted(task, left, task.get("output_deleted")):
        term = until(task.get("output_goes_at") or task.get("left_until"))
        lines.append(f"left on {machine}: {_some(left)}{term}; {_apply_command(task['task'], left)}")
    return lines + _space_lines(task, machine)


def until(stamp: str | None) -> str:
    """Return the words for the end of a term; none if that is over or unknown."""
    if not stamp or datetime.fromisoformat(stamp).timestamp() < time.time():
        return ""
    return f", until {_local_time(stamp)}"


def _space_lines(task: replies.Task, machine: str) -> list[str]:
    if deleted := task.get("output_deleted"):
        why = REASON_WORDS.get(deleted["reason"], "early")
        return [f"since deleted on {machine}, {why}, at {_local_time(deleted['at'])}: {_some(deleted)}"]
    lines = []
    if task.get("older_output_goes"):
        lines.append(f"{machine} lacks the space for all older versions of output, so the oldest will go")
    if goes_at := task.get("output_goes_at"):
        lines.append(f"warning: {machine} lacks the space to keep this output; fetch it before {_local_time(goes_at)}")
    return lines


def _is_all_deleted(task: replies.Task, left: replies.OutputPaths, deleted: replies.OutputDeleted | None) -> bool:
    if deleted is None or left["more"]:
        return False
    if deleted["more"] and not task.get("workspace"):  # Only its own files are counted.
        return len(deleted["paths"]) + int(deleted["more"]) >= sum(int(group["files"]) for group in left["paths"])
    for group in left["paths"]:
        sizes = [file["bytes"] for file in deleted["paths"] if file["path"].startswith(group["path"])]
        if (len(sizes), sum(sizes)) != (group["files"], group["bytes"]):
            return False
    return True


def _local_time(stamp: str) -> str:
    return f"{datetime.fromisoformat(stamp).astimezone():%Y-%m-%d %H:%M}"


def _apply_command(task: str, found: replies.OutputPaths) -> str:
    patterns = [one["pattern"] for one in found.get("paths", [])]
    if not patterns or len(patterns) > SHOWN_MAX:  # The first few alone would bring half of a build.
        return shown(f"hivemesh apply {quote(task[:12])} --artifact PATH (. for all)")
    return shown(f"hivemesh apply {quote(task[:12])} " + " ".join(f"--artifact {quote(one)}" for one in patterns))


def _some(found: replies.OutputPaths, prefix: str = "") -> str:
    paths = found.get("paths", [])
    named = ", ".join(f"{prefix}{shown(one['path'])} ({size(one['bytes'])}B)" for one in paths[:SHOWN_MAX])
    more = len(paths[SHOWN_MAX:]) + found.get("more", 0)
    if not named:
        return "files with long names"
    return f"{named} and {more} more" if more else named
