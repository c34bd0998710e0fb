"""Chooses and words the notes of a command's run, above all those about ignored files that differ.

Names of unsent files go to no other machine.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import cast

import trio

from mesh.base.errors import MeshError
from mesh.base.printable import escaped_exactly
from node.base import replies
from node.base.git.repository import find_repository
from node.base.messages.ignored import IgnoredFiles
from node.base.operations.call import Call
from node.base.operations.protocol import NOTE
from node.tasks.requester.files.clone_answer import is_first_note
from node.tasks.requester.files.folder_notes import BY_RULE, is_worth_reporting, not_sent_notes
from node.tasks.requester.files.ignored_here import (
    artifact_test,
    find_unsent,
    list_ignored,
    looks_like_settings,
    settings_first,
)
from node.tasks.requester.files.whole_folder import is_build_folder
from node.tasks.requester.last_builds import find_missed_builds
from node.tasks.requester.place import place_notes
from node.tasks.requester.receive_packages import other_packages
from node.tasks.requester.request import SubmittedTask
from node.tasks.requester.told_notes import Told, ToldNotes, place_of
from node.tasks.state.builds import is_configured_build
from node.tasks.state.context import TaskContext
from node.tasks.state.differences import Difference, Files, OtherPackage, compare, compare_parts
from node.tasks.state.left_output import left_json, left_without_builds, parents
from node.tasks.state.task import Task

VARIABLES_MAX = 1_000
SEARCH_S_MAX = 3.0
"""Longest search of a project's files for the names of variables; after it, none is named."""
SEARCH_AGAIN_MS = 600_000
"""Time after which the files are searched for the same names again."""
_OF_SESSION = re.compile(
    r"(_|LC|XDG|SSH|TERM|TMUX|HIVEMESH|CONDA|VIRTUAL_ENV|DBUS|VSCODE|ITERM|KITTY|WEZTERM|GNOME|KDE|GTK|QT|WSL|XPC|DIRENV)"
    r"(_\w*)?|__\w*|PATH|HOME|USER|USERNAME|LOGNAME|SHELL|SHLVL|(OLD)?PWD|TMPDIR|TZ|LANG(UAGE)?|COLORTERM|COLUMNS|LINES|"
    r"(WAYLAND_)?DISPLAY|XAUTHORITY|WINDOWID|MAIL|PS1|STY|HOSTNAME|DESKTOP_SESSION|PYTHONUNBUFFERED|(?i:\w+_proxy)|."
)
"""Variables that a terminal, a desktop or an activated environment sets, and those that every task has."""

NAMED_MAX = 12
"""Paths in one note about ignored files; the others are counted, and ``-v`` lists them."""
NOTES_MAX = 3
_NAMES_CHARS = 100
"""Room for the paths in these notes together, beyond the first few of each and what looks like settings."""
LISTED_MAX = 1_000
"""Differences in a task's JSON; the others are counted."""
_ADVISED_MAX = 3
_WORDS = {
    "not_sent": "ignored, and not sent to {}",
    "different": "ignored, and different on {}",
    "not_compared": "ignored, not compared, and perhaps different on {}",
    "only_there": "ignored, and only on {}",
    "changed_there": "as an earlier run left it on {}, until your copy changes",
    "changed_elsewhere": "without the changes that runs made in another workspace on {}",
    "other": "ignored, and also not the same on {}",
}
_SENTENCE_END = re.compile(r"(?<=\.) ")


async def find_unsent_variables(context: TaskContext, task: Task, names: Sequence[str], told: Told) -> list[str]:
    """Choose those of some names that a fresh login shell lacks, and that the files of a task's tree mention."""
    given = {*task.spec.env, *re.findall(r"\b(\w+)=", os.fsdecode(b" ".join(task.spec.argv)))}
    wanted = [name for name in names if name.isidentifier() and name not in given and not _OF_SESSION.fullmatch(name)]
    period = context.now_ms() // SEARCH_AGAIN_MS
    wanted = [name for name in wanted if told.is_new(("searched", name, period))]
    with trio.move_on_after(SEARCH_S_MAX), suppress(MeshError):  # Git fails if it finds none.
        fresh = await trio.to_thread.run_sync(context.shell.fresh_names, abandon_on_cancel=True) if wanted else set()
        if own := set(wanted) - fresh:
            args = ["grep", "-IohwE", "--no-color", "--no-line-number", "--no-column", "--untracked", "|".join(own)]
            found = await context.own_git_of(task).run(args, cwd=Path(os.fsdecode(task.origin)))
            return sorted(own.intersection(os.fsdecode(found).split()))
    return []


@dataclass(frozen=True, slots=True)
class RunNotes:
    """The notes for one caller.

    With its argument ``compare``, the ignored files are compared. With ``once``, it gets a note only if that is new,
    or a command fails for the first time. A caller that shows no notes passes neither, so that none counts as told.
    """

    context: TaskContext
    memory: ToldNotes
    call: Call

    def at_start(self, begun: SubmittedTask) -> list[str]:
        """Remember the start of a new task, and return those of its notes that are to be shown."""
        task, unsent = begun.task, begun.unsent
        notes = [*begun.notes, *begun.left_out]
        if begun.not_in_folder is not None:
            self.memory.start_of(task.key).not_in_folder = begun.not_in_folder
        if task.spec.workspace and task.spec.workspace.is_fresh:
            self.memory.forget(task)
        if unsent is not None:
            self.memory.start_of(task.key).unsent = unsent
        due = [note for note in notes if self.is_due(task, note)]
        # The line may be the only sign of a skipped test. So it is left out only for unchanged files that a rule keeps.
        is_by_rule = all(row.why in BY_RULE for row in task.not_sent)
        if is_by_rule and not self._told(task).is_new((task.not_sent, repr(unsent))):
            self.memory.start_of(task.key).owes_not_sent = True
            return due
        return [*due, *not_sent_notes(task)]

    def is_due(self, task: Task, note: str) -> bool:
        """Check whether a note is to be shown now; if not, it is kept for the case that the task fails."""
        if not self._is_once(task) or self.memory.of(task).is_new(note):
            return True
        self.memory.start_of(task.key).held_back.append(note)
        return False

    async def of_variables(self, task: Task) -> list[str]:
        """Return a note about the caller's variables that a new task lacks and may miss, if that is news."""
        names = self.call.texts("variables", count_max=VARIABLES_MAX, bytes_max=VARIABLES_MAX * 64)
        if not (names and task.origin and self.call.flag("in_words")) or self.call.agent is not None:
            return []
        unsent = await find_unsent_variables(self.context, task, names, self.memory.of(task))
        new = [name for name in unsent if await self._is_first(task, f"variable {name}")]
        advice = "put NAME=VALUE before the command, or use --env"
        return [f"set here, but not for the task: {', '.join(new)}; {advice}"] if new else []

    async def while_running(self, task: Task) -> list[str]:
        """Return the notes about new differences, for a task that may never end."""
        differences = await self._differences(task, is_known=task.ignored is not None)
        new = await self._new_differences(task, self._told(task), differences or ())
        return list(self._sentences(task, [one for one in new if one.kind != "not_sent"]))

    async def at_end(self, task: Task, shown: replies.Task) -> replies.Task:
        """Add the differences and the last notes to the JSON of a task that has ended."""
        if not self._compares(task):
            return shown.copy()
        differences = await self._differences(task, is_known=task.started_ms is not None)
        start = self.memory.start_of(task.key)
        self.memory.end(task.key)
        is_complete = task.ignored is not None or not task.is_warm
        packages, of_packages = await self._packages(task)
        result = shown | {"differences": _differences_json(differences, packages, is_complete=is_complete)}
        missed = find_missed_builds(self.context, task)
        if result["differences"] is not None:
            result["differences"]["older_builds"] = list(map(escaped_exactly, missed.older))
        if not self.call.flag("in_words"):
            return result
        if task.left and self._is_once(task):
            result |= left_json(left_without_builds(task.left), task.spec.folder)
            live_tasks = {copy["id"]: copy["task"] for copy in shown["output_set_aside"]}
            for copy in result["output_set_aside"]:
                copy["task"] = live_tasks[copy["id"]]
        _offer_single_files(task, result["left"] or {})
        # The end of a cancelled run of a watch is not printed, so nothing may count as told.
        told = Told() if task.state == "cancelled" else self._told(task)
        has_failed = task.state in ("failed", "timed_out")
        # In an edit loop one command fails many times, and the same notes explain none but the first.
        is_first_failure = has_failed and told.is_new(("failed", task.spec.argv))
        notes = list(start.held_back) if is_first_failure else []
        is_brief = self.call.flag("once")
        has_seen_start = "cwd" in self.call.args
        if is_brief and (not has_seen_start or (has_failed and start.owes_not_sent)):
            notes += not_sent_notes(task)
        if differences is not None:
            if start.not_in_folder is not None:
                differences = [one for one in differences if is_worth_reporting(one, start.not_in_folder)]
            # What earlier parts have changed is named at the end of the whole run.
            new = [] if self.call.flag("later_part") else await self._new_differences(task, told, differences)
            due = differences if is_first_failure else new
            if is_brief:  # One line names them all.
                due = [one for one in due if one.kind != "not_sent"]
            notes += self._sentences(task, due)
        if has_failed or not is_brief:  # These need no action, but may explain a failure.
            unlike_home = [of_packages, *place_notes(task, self._name(task))]
            if not is_complete:
                unlike_home.append(f"ignored files on {self._name(task)} were not compared with yours, and may differ")
            notes += [note for note in unlike_home if note and told.is_new(note)]
        news = _without_told(result, told)
        if task.state == "done" and task.is_warm:  # The cause of a new checkout is news each time.
            result = news
        elif task.state == "done" and not task.spec.workspace:
            result["detail"] = news["detail"]
        return result | {"notes": [*notes, *missed.notes(task, self._name(task), told)]}

    def of_parts(self, tasks: Mapping[str, Task]) -> str:
        """Say in which ignored files the parts of a split run differed at their start; empty if that is not new.

        Args:
            tasks: The task of each part, by its shard, such as ``1/2``.
        """
        shards = [shard for shard, task in tasks.items() if task.started_ms is not None and self._compares(task)]
        started = [tasks[shard] for shard in shards]
        if len(started) < 2:
            return ""
        differing = compare_parts([task.ignored or IgnoredFiles() for task in started])
        for path in {name for task in started for name in _sent_names(task)}:
            if not all(path in _sent_names(task) for task in started):
                differing[path] = tuple(0 if path in _sent_names(task) else None for task in started)
        # The files of --with are read once for each part.
        extras = [task.spec.extra_files for task in started if task.spec.extra_files]
        if len({extra.commit for extra in extras}) > len({extra.paths for extra in extras}):
            differing["those of --with, which changed meanwhile"] = tuple(range(len(started)))
        if not differing:
            return ""
        labels = [f"{self._name(tasks[shard])} {shard}" for shard in shards]
        changed = {os.fsdecode(group.path) for task in started if task.ignored for group in task.ignored.changed}
        named = []
        for path, versions in differing.items():
            holders = [label for label, version in zip(labels, versions, strict=True) if version is not None]
            only = "changed only" if path in changed else "only"
            where = f" ({only} on {', '.join(holders)})" if len(holders) < len(started) else ""
            named.append(escaped_exactly(path) + where)
        is_new = self._told(started[0]).is_new(tuple(differing.items()))
        if not is_new and all(task.state == "done" for task in started):
            return ""
        return f"the parts did not start from the same ignored files: {', '.join(named)}"

    async def _new_differences(self, task: Task, told: Told, present: Sequence[Difference]) -> list[Difference]:
        """Return the differences that are news. After a restart of the node, a stored hash of all of them decides."""
        has_memory = told.has_compared
        new = told.new_differences(present)
        lasting = [(one.kind, one.path, one.stamp) for one in present if one.kind != "changed_elsewhere"]
        if not lasting or task.state == "cancelled":
            return new
        is_first = await self._is_first(task, repr((place_of(task), lasting)))
        if is_first or has_memory:
            return new
        return [one for one in new if one.kind == "changed_elsewhere"]

    async def _is_first(self, task: Task, note: str) -> bool:
        with suppress(MeshError):  # The task's own result must reach the person, also on a full disk.
            return not self._is_once(task) or await is_first_note(self.context.store, task.origin, note)
        return True

    async def _packages(self, task: Task) -> tuple[list[OtherPackage] | None, str]:
        """Return the packages that differ, and the note about them."""
        try:
            active = self.call.optional_text("python_environment") if self.call.agent is None else None
            others = await other_packages(self.context, task, self.memory.of(task), active or "")
        except (MeshError, OSError, trio.TooSlowError):
            return None, f"the packages on {self._name(task)} could not be compared with yours"
        if not others:
            return others, ""
        count = max(NAMED_MAX, sum(other.direct for other in others)) if self.call.flag("once") else len(others)
        named = ", ".join(map(_named_package, others[:count]))
        if len(others) > count:
            named += f" and {len(others) - count} indirect ones (-v lists them)"
        environments = [other.environment for other in others]
        if self.call.flag("once"):  # Poetry's path alone fills a line.
            environments = ["Python environment" if os.path.isabs(path) else path for path in environments]
        places = ", ".join(dict.fromkeys(environments))
        return others, escaped_exactly(f"packages on {self._name(task)} differ from your {places}: {named}")

    def _compares(self, task: Task) -> bool:
        # An agent that may read a person's task need not be allowed to list that work tree.
        is_own = self.call.agent is None or (bool(task.agent_caller) and task.spec.agent is None)
        return self.call.flag("compare") and is_own and task.spec.step is None

    def _is_once(self, task: Task) -> bool:
        return self.call.flag("once") and task.spec.agent is None

    def _told(self, task: Task) -> Told:
        return self.memory.of(task) if self._is_once(task) else Told()

    def _name(self, task: Task) -> str:
        worker = self.context.directory.member(task.worker)
        return task.spec.cluster or (worker.name if worker else "that machine")

    async def _differences(self, task: Task, *, is_known: bool) -> list[Difference] | None:
        """Compare the two ends of a task as they were at its start; None if it has no files, or never started."""
        if not (is_known and task.origin and self._compares(task)):
            return None
        unsent = self.memory.start_of(task.key).unsent
        if unsent is None:  # It is a retry, or this node was restarted.
            unsent = await self._unsent_now(task)
        return None if unsent is None else self._compare(task, unsent)

    def _compare(self, task: Task, unsent: Files) -> list[Difference]:
        is_artifact = artifact_test(unsent, task.spec.artifacts if self.call.flag("once") else (), task.spec.folder)
        differences = []
        for difference in compare(unsent, task.ignored or IgnoredFiles(), task.text_id.encode()):
            if task.spec.agent and difference.kind == "not_sent" and _is_in_build(task, difference.path):
                continue  # It was sent, or the note about builds names it.
            if difference.kind.startswith("changed") or not is_artifact(difference.path):
                differences.append(difference)
        return differences

    async def _unsent_now(self, task: Task) -> Files | None:
        git, top = self.context.own_git, Path(os.fsdecode(task.origin))
        with suppress(MeshError, OSError):  # The task's own result must reach the person all the same.
            repository = await find_repository(git, top)
            if repository is not None and repository.top == top:
                listed = await list_ignored(git, git, top)
                return await find_unsent(top, listed, self.context.ignored_hashes, _sent_names(task))
        return None

    def _may_advise(self, task: Task) -> bool:
        """Nobody is advised to give files to another person's machine, or to code that is not trusted."""
        return self.context.is_mine(task.worker) and not (task.spec.access.isolated or task.spec.cluster)

    def _sentences(self, task: Task, differences: Sequence[Difference]) -> Iterator[str]:
        is_brief = self.call.flag("once")
        kinds = _by_kind(differences, NOTES_MAX if is_brief else len(_WORDS))
        for kind, of_kind in kinds.items():
            is_cut = is_brief and kind != "changed_elsewhere"
            named = _first_few(of_kind, _NAMES_CHARS // len(kinds)) if is_cut else ", ".join(map(_named, of_kind))
            sentence = f"{_WORDS[kind].format(self._name(task))}: {named}"
            if kind == "changed_elsewhere":
                sentence += "; overlapping runs do not share files"
            elif kind in ("only_there", "changed_there"):
                sentence += "; --fresh starts anew"
            elif kind != "other" and self._may_advise(task) and self.call.agent is None:
                sentence += f"; to send yours, add {_with_options(task, of_kind)}"
            yield sentence


def _is_in_build(task: Task, path: str) -> bool:
    return any(is_build_folder(os.fsdecode(task.origin), f"{folder}/") for folder in parents(path))


def _by_kind(differences: Sequence[Difference], notes_max: int) -> dict[str, list[Difference]]:
    """Divide differences among notes, settings first. Changes that the run misses have a further one."""
    ordered = sorted(differences, key=lambda difference: settings_first(difference.path))
    present = list(dict.fromkeys(difference.kind for difference in ordered if difference.kind != "changed_elsewhere"))
    joined = present[notes_max - 1 :] if len(present) > notes_max else []
    kinds: dict[str, list[Difference]] = {}
    for difference in ordered:
        kinds.setdefault("other" if difference.kind in joined else difference.kind, []).append(difference)
    return kinds


def _first_few(differences: Sequence[Difference], chars: int) -> str:
    names: list[str] = []
    for difference in differences[:NAMED_MAX]:
        chars -= len(_named(difference)) + 2
        if chars < 0 and len(names) >= _ADVISED_MAX and not looks_like_settings(difference.path):
            break
        names.append(_named(difference))
    more = len(differences) - len(names)
    return ", ".join(names) + (f" and {more:,} more (-v lists them)" if more else "")


def _without_told(task: replies.Task, told: Told) -> replies.Task:
    """Leave out of a task's JSON the worker's notes that were told before. Sizes and ids are no news."""
    news = task.copy()
    detail, _, remarks = str(task["detail"] or "").partition(NOTE)
    # All versions join their remarks into one field, as whole sentences.
    if new := [sentence for sentence in _SENTENCE_END.split(remarks) if sentence and told.is_new(sentence)]:
        detail += NOTE + " ".join(new)
    news["detail"] = detail.strip() or None
    for field in ("left", "lost_in_home"):
        if task[field] and not _has_new_path(field, task[field] or {}, told):
            news[field] = None
    # Other copies may be the only ones, so each is named.
    news["output_set_aside"] = [
        copy
        for copy in task["output_set_aside"]
        if copy["reason"] not in ("returned", "outside") or _has_new_path("copy", copy, told)
    ]
    return news


def _offer_single_files(task: Task, left: replies.OutputPaths) -> None:
    """Keep a run from offering a whole build that would break the one here."""
    if task.origin:
        for row in left.get("paths", ()):
            if is_configured_build(Path(os.fsdecode(task.origin), row["path"])):
                row["pattern"] += "/FILE"


def _has_new_path(kind: str, listed: replies.OutputPaths, told: Told) -> bool:
    new = [row for row in listed.get("paths") or [{"path": ""}] if told.is_new((kind, row["path"]))]
    return bool(new)


def _sent_names(task: Task) -> list[str]:
    extra = task.spec.extra_files
    if extra is None:
        return []
    is_partial = extra.is_plain_folder or (extra.is_whole and task.spec.agent is not None)
    return [name for name in extra.names if not (name == "." and is_partial)]


def _named(difference: Difference) -> str:
    path = escaped_exactly(difference.path)
    return f"{path} ({difference.files:,} files)" if difference.files > 1 else path


def _named_package(other: OtherPackage) -> str:
    if other.here and other.there:
        return f"{other.name} ({other.there}, here {other.here})"
    return f"{other.name} ({'missing' if other.here else 'only'} there)"


def _with_options(task: Task, differences: Sequence[Difference]) -> str:
    if len(differences) > _ADVISED_MAX:
        return "--with PATH"
    start = "/" + os.fsdecode(task.spec.folder)
    paths = [os.path.relpath("/" + difference.path.replace("\0", ""), start) for difference in differences]
    typed = [f"./{path}" if path.startswith("-") else path for path in paths]
    return " ".join(f"--with {escaped_exactly(shlex.quote(path))}" for path in typed)


def _differences_json(
    differences: Sequence[Difference] | None, packages: Sequence[OtherPackage] | None, *, is_complete: bool
) -> replies.Differences | None:
    if differences is None:
        return None
    rows: list[replies.Difference] = [
        {
            "path": os.fsencode(difference.path).decode(errors="replace"),
            "kind": difference.kind,
            "files": difference.files,
        }
        for difference in differences[:LISTED_MAX]
    ]
    others = None if packages is None else [cast("replies.PackageDifference", asdict(other)) for other in packages]
    return {"paths": rows, "more": len(differences) - len(rows), "complete": is_complete, "packages": others}
