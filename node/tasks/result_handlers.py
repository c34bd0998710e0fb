"""Handlers of ``diff`` and ``apply``."""

from __future__ import annotations

import os
import posixpath
import shlex
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import product
from pathlib import Path

import trio

from mesh.base.errors import Refused, Usage
from mesh.base.printable import escaped_exactly, first_few
from node.base.agents.registry import names_with
from node.base.git.repository import Repository, find_repository
from node.base.git.unpack import is_case_sensitive
from node.base.journal.journal import Journal
from node.base.messages.tasks import ARGUMENTS_MAX, ARGV_BYTES_MAX
from node.base.operations.call import Call
from node.base.operations.caller import RUN_IT_YOURSELF, CallingAgent
from node.base.operations.questions import Question, answers_of
from node.base.system.remove import remove_parts
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import read_compiled
from node.sessions.callers import sessions_of
from node.sessions.watcher import Watcher
from node.tasks.apply.apply import ApplyJob, left_out_hint, on_disk
from node.tasks.apply.artifacts import find_replaced_non_builds, gather_artifacts, plan_artifacts, write_artifacts
from node.tasks.apply.ignored_at_home import ignored_among, move_away
from node.tasks.apply.plan import LISTED_MAX, check_plan, name_some
from node.tasks.requester.receive_files import Received, confirm_written
from node.tasks.requester.resume import newest_task
from node.tasks.service import Tasks
from node.tasks.state.missing_artifacts import UNMATCHED
from node.tasks.state.set_aside import copy_json
from node.tasks.state.start_conditions import ResultCheck
from node.tasks.state.task import Task

_LATER = "changed on the worker after this task, so it may be another run's version"
_RECEIVED = "received"


@dataclass(frozen=True, slots=True)
class EditGate:
    """The gate for ``apply`` by an agent, which would else be a way around the rules for its edits."""

    gate_dir: str
    watcher: Watcher
    journal: Journal

    async def check(self, caller: CallingAgent, top: str, paths: list[str]) -> None:
        """Check each changed file as an edit by every session that the caller may be.

        Raises:
            Refused: The gate denies one of the edits, or asks about it.
        """
        sessions, compiled = sessions_of(self.watcher, caller), read_compiled(self.gate_dir)
        for (agent, session), tool, path in product(
            sessions or [(name, "") for name in names_with("hook")], ("Edit", "Write"), paths
        ):
            given = {"file_path": os.path.join(top, path)}
            check = partial(
                check_call,
                self.gate_dir,
                compiled,
                agent=agent,
                session=session,
                cwd=top,
                tool=tool,
                tool_input=given,
                remember=False,
            )
            decision = await trio.to_thread.run_sync(check)
            if decision["verdict"] in ("deny", "ask"):
                fields = {
                    name: decision[name]
                    for name in ("decision", "project", "tool", "subject", "verdict", "source", "because")
                }
                self.journal.record("gate.decided", agent=agent if session else None, session=session or None, **fields)
                message = (
                    f"nothing was applied, because an agent may not change {escaped_exactly(path)} by itself. "
                    f"{decision['reason']}"
                )
                raise Refused(message, reason="gate", hint=RUN_IT_YOURSELF)


def folder_of_call(call: Call) -> Path | None:
    """Return the caller's folder, if it sent one."""
    text = call.optional_text("cwd", bytes_max=8192)
    return None if text is None else Path(text)


async def show_change(tasks: Tasks, call: Call, task: Task) -> dict[str, object]:
    """Return the files that a task's chain changed, and a repository that has its commits."""
    results = tasks.results
    async with results.lock:
        task = await results.load(results.named_by(task).key, folder_of_call(call))
        chain = await results.join(task)
        files = await results.changes(chain)
    assert task.result is not None
    return {
        "task": task.text_id,
        "repository": str(results.repository_of(task)),
        "from": chain.commits[0],
        "to": chain.commits[-1],
        "ref": task.result.revision,
        "files": files,
        **replace(chain, later=_later_change(tasks, task)).json(),
    }


def _later_change(tasks: Tasks, task: Task) -> Task | None:
    """Return the last follow-up of a task that changed files, unless it is applied."""
    last = tasks.results.last_change(newest_task(tasks.context, task)) if task.spec.agent else None
    return None if last is None or last.key == task.key or tasks.results.applied_in(last) else last


def _check_no_follow_up(tasks: Tasks, task: Task) -> None:
    """Refuse an applied task with the id of its follow-up, since ``say`` takes either and ``apply`` does not."""
    if (last := _later_change(tasks, task)) and (top := tasks.results.applied_in(task)):
        hint = f"for those of its follow-up: hivemesh apply {last.text_id[:12]}"
        raise Refused(f"the changes of that task are already applied in {top}", reason="applied", hint=hint)


async def _check_clone(tasks: Tasks, call: Call, task: Task) -> None:
    """Keep an agent from taking a result into a clone of its own making, for which no rule or denial is written."""
    if call.agent is not None:
        await tasks.results.require_own_clone(task, folder_of_call(call), "an agent may apply a result")


async def apply_change(tasks: Tasks, call: Call, task: Task, gate: EditGate | None = None) -> dict[str, object]:
    """Apply a task's changes, undo them or create a branch."""
    answers_of(call).stop_at_no("nothing was changed")
    results, cwd, undo = tasks.results, folder_of_call(call), call.flag("undo")
    branch = call.optional_text("branch", bytes_max=256)
    if undo and branch is not None:
        raise Usage("--undo works on the work tree, not on a branch", hint="to delete the branch: git branch -D NAME")
    async with results.lock:
        task = await results.load(results.named_by(task).key, cwd)
        if branch is not None:
            made = await results.branch(task, cwd, branch)
            return {
                "task": task.text_id,
                "branch": made.name,
                "commit": made.commit,
                "command": None if made.warning else shlex.join(["git", "merge", "--no-edit", made.name]),
                "held_back": made.held,
                "runs_later": await results.find_run_later(made.chain, await results.find(task, cwd)),
                "warning": made.warning or None,
                **made.chain.json(),
            }
        if not undo:
            _check_no_follow_up(tasks, task)
            await _check_clone(tasks, call, task)
        job = await results.plan(task, cwd, undo=undo)
        # A work tree that is just as the chain began has the earlier changes, however they got there.
        chain = job.chain if job.plan.merged else replace(job.chain, left_out=())
        marked = list(map(os.fsdecode, job.plan.marked)) or job.note.marked
        if undo or job.plan.conflicts:
            marked = []
        shown: dict[str, object] = {
            "task": task.text_id,
            "top": job.note.top,
            "tree": job.plan.after,
            "conflicts": marked,
        }
        chain = replace(chain, later=None if undo else _later_change(tasks, task))
        shown |= job.plan.json() | chain.json()
        await _check_consent(tasks, call, job, chain.json()["notes"])
        paths = [os.fsdecode(change.path) for change in job.plan.changes]
        worked = (0, 0) if undo else (chain.tasks[0].created_ms, task.ended_ms or task.created_ms)
        await _check_edits(tasks, call, gate, job.repository, job.repository.top, paths, worked)
        written = await results.carry_out(job)
    commits = sum(one.result.commits - one.result.uncommitted for one in chain.tasks if one.result)
    return shown | written.json() | {"undone": undo, "commits": commits}


async def _check_consent(tasks: Tasks, call: Call, job: ApplyJob, notes: list[str]) -> None:
    """Refuse a change that has conflicts, or needs a yes that the call lacks."""
    answers = answers_of(call, is_applying=True)
    yes = call.flag("yes") or call.optional_text("seen", bytes_max=64) == job.plan.after
    task, undo = job.task, job.change.undo
    # The exit code of ``run --apply`` is that of its command, so it could not report markers.
    markers = None if call.flag("after_run") else call.flag("markers")
    try:
        check_plan(job.plan, task.text_id, answers, notes=notes, undo=undo, yes=yes, markers=markers)
    except Refused as refused:
        if refused.reason in ("conflict", "needs_yes"):
            refused.hint = left_out_hint(job.chain) + refused.hint
        if ignored := await ignored_among(tasks.context.own_git_of(task), job.repository, job.plan.conflicts):
            refused.hint = move_away(ignored)
        raise


async def _check_edits(
    tasks: Tasks,
    call: Call,
    gate: EditGate | None,
    repository: Repository | None,
    top: Path,
    paths: list[str],
    worked: tuple[int, int],
) -> None:
    """Refuse files that another has claimed, and for an agent those that the gate does not let it edit."""
    if repository:
        claimed = [posixpath.relpath(top / path, repository.top) for path in paths]
        await tasks.context.brakes.check_result(
            ResultCheck(repository.repository_id, repository.project, claimed, *worked, call)
        )
    if call.agent is not None:
        if gate is None:
            raise Refused("an agent cannot apply changes here", reason="gate", hint=RUN_IT_YOURSELF)
        await gate.check(call.agent, str(top), paths)


async def apply_artifacts(tasks: Tasks, call: Call, task: Task, gate: EditGate | None = None) -> object:
    """Write a task's files that match some patterns into the work tree."""
    answers_of(call).stop_at_no("nothing was changed")
    results, context = tasks.results, tasks.context
    patterns = call.texts("artifacts", count_max=ARGUMENTS_MAX, bytes_max=ARGV_BYTES_MAX)
    async with results.lock:
        task = await results.load_ended(task.key, folder_of_call(call), may_run=call.agent is None)
    cwd, folder = folder_of_call(call), context.folder_of(task.key)
    repository: Repository | None
    if task.origin:
        await _check_clone(tasks, call, task)
        repository = await results.find(task, cwd)
        top = repository.top
    elif cwd and not call.flag("after_run"):
        repository = await find_repository(context.own_git, cwd)
        top = cwd
    else:
        hint = "use hivemesh apply --artifact in the folder that is to get its files"
        raise Usage("that task was sent without files, so it has no work tree", hint=hint)
    # A person's workspace may have what an agent must not read.
    may_fetch = call.agent is None or task.agent_depth > 0
    async with results.fetching.hold(task.key):
        try:
            with on_disk():
                await remove_parts(folder, (_RECEIVED,))
                (folder / _RECEIVED).mkdir(mode=0o700, parents=True)
                received, notes = await gather_artifacts(
                    context, task, patterns, folder / _RECEIVED, may_fetch=may_fetch, after_run=call.flag("after_run")
                )
                fetched_count = len(received.files)
                async with results.lock:
                    reply = await _write_received(tasks, call, gate, task, repository, top, received)
                # A file that was dropped, to keep the person's version, is still only on the worker.
                if len(received.files) == fetched_count:
                    await confirm_written(context, task, received)
                return reply | {"notes": notes}
        finally:
            with trio.CancelScope(shield=True):
                await remove_parts(folder, (_RECEIVED,))


def _refuse_unless_kept(call: Call, doubt: str) -> None:
    """Refuse the call, unless its caller asks about such files, and then fetches them again."""
    if call.agent is not None or not call.flag("asks"):
        raise Refused(f"nothing was written; {doubt}", reason="needs_yes", hint="to take it all the same, add --yes")


def _replace_question(received: Received, kept: Sequence[str] = ()) -> Question:
    """Ask about the artifacts that were not written. It comes with the reply, so that a no costs no second transfer."""
    later = list(map(os.fsdecode, received.newer))
    doubts = []
    if kept:
        doubts.append(f"yours is newer, and was kept: {first_few(kept, LISTED_MAX, escaped_exactly)}")
    if later:
        doubts.append(f"{_LATER}: {first_few(later, LISTED_MAX, escaped_exactly)}")
    about = [sorted(later), sorted(map(os.fsdecode, received.older))]
    return Question("; ".join(doubts), "Take it anyway?" if later else "Replace it?", reason="needs_yes", about=about)


async def _write_received(
    tasks: Tasks,
    call: Call,
    gate: EditGate | None,
    task: Task,
    repository: Repository | None,
    top: Path,
    received: Received,
) -> dict[str, object]:
    context = tasks.context
    in_git: list[bytes] = []
    if call.flag("after_run") and received.files:
        # Files that git knows came with the changes, merged with what the user has edited meanwhile.
        in_git = await tasks.results.files_in_git(task)
        for path in in_git:
            received.files.pop(path, None)
    later = list(map(os.fsdecode, received.newer))
    may_replace = call.flag("yes") or answers_of(call).find(_replace_question(received)) is not None
    if later and may_replace:
        await call.warn(f"{_LATER}: {first_few(later, 1)}")
    elif later:
        _refuse_unless_kept(call, f"{_LATER}: {first_few(later, 1)}")
        received.files = {path: file for path, file in received.files.items() if path not in received.newer}
        # The links to these wait with them. The other links were checked against the patterns already.
        await trio.to_thread.run_sync(received.drop_stray_links, lambda path: True)
    known = []
    if repository:
        known = [
            posixpath.relpath(repository.top / path, top)
            for path in await tasks.results.known_run_later(task, repository)
        ]
    if not task.origin:  # The folder may be a home, whose hidden files and programs no list has.
        known += ["bin", "Library", *{os.fsdecode(path.split(b"/")[0]) for path in received.files if path[:1] == b"."}]
    case_sensitive = is_case_sensitive(context.folder_of(task.key))
    plan = await trio.to_thread.run_sync(
        partial(plan_artifacts, top, received.files, known, case_sensitive=case_sensitive)
    )
    if plan.builds and not call.flag("yes"):
        raise Refused(
            f"nothing was written, because the task's absolute paths would break your {name_some(plan.builds)}",
            reason="needs_yes",
            hint="name single files in it with --artifact; to replace it all the same, add --yes",
        )
    if plan.later and not call.flag("yes_executes"):
        raise Refused(
            f"nothing was written, because programs run these files later without asking: {name_some(plan.later)}",
            reason="runs_later",
            hint="if you trust them, add --yes-executes",
        )
    unchanged = len(received.files) - len(plan.seen)
    kept = []
    if not may_replace:
        for path, written_ms in received.older.items():
            if (stamp := plan.seen.get(path)) and stamp.changed_ns // 1_000_000 > written_ms:
                kept.append(os.fsdecode(path))
                del plan.seen[path], received.files[path]
    if kept:
        _refuse_unless_kept(call, f"yours is newer: {first_few(kept, 1)}")
    paths, worked = list(map(os.fsdecode, plan.seen)), (task.created_ms, task.ended_ms or task.created_ms)
    await _check_edits(tasks, call, gate, repository, top, paths, worked)
    non_builds = await trio.to_thread.run_sync(find_replaced_non_builds, top, plan, in_git)
    with on_disk(is_writing=True):
        copy = await write_artifacts(context, task, top, received.files, plan)
    reply: dict[str, object] = {
        "task": task.text_id,
        "top": str(top),
        "files": [{"path": os.fsdecode(path), "change": "M" if stamp else "A"} for path, stamp in plan.seen.items()],
        "unchanged": unchanged,
        "left_out": sum(cause not in UNMATCHED for cause in received.missing.values()),
        "missing": [{"path": path or None, "cause": cause} for path, cause in sorted(received.missing.items())],
        "newer": later,
        "older": list(map(os.fsdecode, received.older)),
        **({"kept": kept} if kept else {}),
        "foreign": list(map(os.fsdecode, plan.foreign)),
        "runs_later": list(map(os.fsdecode, plan.later)),
        "set_aside": copy_json(copy),
        "replaced_non_builds": non_builds,
    }
    if (kept or later) and not may_replace:
        reply["question"] = _replace_question(received, kept).question
    return reply
