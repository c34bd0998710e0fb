"""Continuation of an agent task (`hivemesh say`): the same conversation on the same machine.

The agent continues in the tree as it left it, or, once its changes are applied, in the user's tree as it is now.
"""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import trio

from mesh.base.errors import OurFault, Refused, Usage
from mesh.base.names import TaskId, base32
from node.base.agents.prompt_text import Author, prompt_for
from node.base.git.bare import copy_objects, cut_history, make_bare
from node.base.git.command import GitFailed
from node.base.git.history import History
from node.base.git.repository import find_repository
from node.base.git.snapshot import setup_in
from node.base.git.split_files import drop_whole_files
from node.base.git.state_commit import continue_state
from node.base.git.tree_refs import copy_tree_refs
from node.base.git.unpack import list_tree
from node.base.messages.extra_files import some_paths
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.base.messages.tasks import STATES, Hop, TaskSpec
from node.base.operations.caller import CallingAgent
from node.base.operations.questions import NO_ANSWERS, Answers
from node.base.system.open_at import inode_of
from node.base.system.remove import remove_folder, removed_on_failure
from node.tasks.requester.agent_limits import limited_task
from node.tasks.requester.auto_setup import FurtherFiles, plan_setup
from node.tasks.requester.files.agent_config import with_earlier_config
from node.tasks.requester.files.clone_options import usable_paths
from node.tasks.requester.files.declined_files import check_files
from node.tasks.requester.files.extra_files import list_again
from node.tasks.requester.files.recipients import origin_of, require_recipient
from node.tasks.requester.files.tree_consent import confirm_other_owners
from node.tasks.requester.request import RunRequest
from node.tasks.requester.retry import check_variables_given
from node.tasks.requester.send_pack import sent_tree
from node.tasks.requester.submit import TaskSubmitter, make_folder
from node.tasks.requester.tracker import TaskTracker
from node.tasks.requester.workspace import with_workspace
from node.tasks.state.agent_spec import AgentRequest, check_prompt, checked_agent_request
from node.tasks.state.context import TaskContext
from node.tasks.state.ref_store import locate_store
from node.tasks.state.task import REQUESTED, Key, Task

_OWN_TREE = "the agent continues on its own files, without your later edits"


@dataclass(frozen=True, slots=True)
class FollowUp:
    """The next request in a conversation.

    Attributes:
        prompt: New prompt for the agent.
        env: Environment variables of the earlier task, with their present values.
        rules: Permissions that the agent has from now on without asking, in addition to those of the earlier task.
        calling_agent: Agent that makes the request, whose limits apply; None for a user.
        workspace: ``warm``, ``fresh``, or empty to keep a workspace if the earlier task did.
        applied_in: The work tree that has the agent's last changes, or None.
        yes: That tree is sent without a question.
        answers: The caller's answers. Unless a person is there, the agent continues in its own tree after a refusal.
        note: Gets a line for the user about the tree.
        detach: Wait for the machine for days instead of ten seconds.
    """

    prompt: str
    env: Mapping[str, bytes] = field(default_factory=dict)
    rules: Sequence[str] = ()
    calling_agent: CallingAgent | None = None
    workspace: str = ""
    applied_in: Path | None = None
    yes: bool = False
    answers: Answers = NO_ANSWERS
    note: Callable[[str], None] = field(default=lambda _: None)
    detach: bool = False


def newest_task(context: TaskContext, task: Task) -> Task:
    """Return the newest task that continues a conversation; the given one if there is none.

    Tasks that ended without a conversation are skipped, for example those that never started.
    """
    if task.spec.agent is None:
        return task
    seen, newest = {task.key.task}, task
    for later in context.store.of_agent(task.spec.agent.agent, task.created_ms):
        if later.spec.agent is None or later.spec.agent.continues not in seen:
            continue
        seen.add(later.key.task)
        if not later.final or (later.agent is not None and later.agent.session):
            newest = later
    return newest


async def continue_conversation(
    context: TaskContext, submitter: TaskSubmitter, tracker: TaskTracker, task: Task, follow_up: FollowUp
) -> Task:
    """Submit a task that continues the conversation of an agent whose task has ended.

    The new task has its own output, cost and result; its changes are counted from the end of the conversation's newest
    task.

    Args:
        context: Shared dependencies of the task code.
        submitter: Checks whether another task may be submitted.
        tracker: Tracks the tasks of this requester.
        task: Newest attempt of any task of the conversation.
        follow_up: The user's request.

    Returns:
        The new task, recorded and being sent.

    Raises:
        Usage: The earlier task has no agent, or the prompt or a rule is invalid.
        Refused: The earlier task has not ended, its conversation was not kept, or its tree is not on this machine.
        OurFault: The disk cannot be written.

    If cancelled: nothing is recorded, or the task is and continues.
    """
    if task.key.side != REQUESTED or task.spec.agent is None:
        raise Usage("only an agent task that this machine requested can be continued", hint="see hivemesh task list")
    if (step := task.spec.step) is not None:
        raise Refused(
            "this task is a step of a job", reason="job", hint=f'hivemesh job say {step.job[:12]}/{step.step} "TEXT"'
        )
    author = Author.OTHER if follow_up.calling_agent else Author.PERSON
    follow_up = dataclasses.replace(follow_up, prompt=prompt_for(task.spec.agent.agent, follow_up.prompt, author))
    check_prompt(follow_up.prompt)
    before = newest_task(context, task)
    async with context.locks.hold(before.key):
        # Another command may have continued the conversation meanwhile.
        return await _continue(context, submitter, tracker, newest_task(context, before), follow_up)


async def _continue(
    context: TaskContext, submitter: TaskSubmitter, tracker: TaskTracker, before: Task, follow_up: FollowUp
) -> Task:
    agent_request = before.spec.agent
    assert agent_request is not None, "only agents have conversations"
    _check(before)
    rules = tuple(dict.fromkeys((*agent_request.rules, *follow_up.rules)))
    if follow_up.rules:
        checked_agent_request(AgentRequest(follow_up.prompt, agent_request.agent, rules=rules))
    check_variables_given(follow_up.env, before.spec)
    submitter.check_can_submit(before.worker, before.spec.cluster)
    await require_recipient(context, before.worker, origin_of(before), follow_up.answers)
    key = Key(REQUESTED, context.me, TaskId(context.entropy(16)), 1)
    folder = context.folder_of(key)
    make_folder(folder)
    mark_checked = context.space.begin_check(key)
    async with removed_on_failure(folder):
        earlier = await _with_present_tree(context, submitter, before, follow_up, folder)
        origin = os.fsencode(follow_up.applied_in) if earlier and follow_up.applied_in else before.origin
        prompt = follow_up.prompt
        if earlier is not None:
            note = await _edits_note(context, before, str(earlier.tree), folder / "sent")
            prompt += prompt_for(agent_request.agent, note, Author.OTHER)
            if len(prompt.encode()) > PROMPT_BYTES_MAX:
                prompt = follow_up.prompt
        earlier = earlier or await _with_agents_tree(
            context, await _without_declined(context, before, follow_up), folder
        )
        tree = earlier.tree
        auto_setup = before.spec.auto_setup
        if tree and auto_setup is not None and not before.spec.setup:  # The agent may have added a lock file.
            top = Path(os.fsdecode(origin))
            further = FurtherFiles(top, await list_again(context, top, earlier.extra_files))
            installs, _ = await plan_setup(context, tree, folder / "sent", os.fsdecode(before.spec.folder), further)
            auto_setup = dataclasses.replace(auto_setup, installs=installs)
        earlier = context.with_fleet_use(earlier, before.worker)
        spec = dataclasses.replace(
            earlier,
            lessons="",
            auto_setup=auto_setup,
            agent=dataclasses.replace(
                earlier.agent or agent_request, prompt=prompt, rules=rules, continues=before.key.task
            ),
        )
        now_ms = context.now_ms()
        until_ms = now_ms + context.times.wait_ms(is_detached=follow_up.detach)
        hops = (Hop(STATES.index("queued"), now_ms),)
        new_task = Task(
            key,
            before.worker,
            spec,
            "queued",
            now_ms,
            until_ms=until_ms,
            inode=inode_of(folder),
            hops=hops,
            origin=origin,
            is_detached=follow_up.detach,
        )
        new_task, _ = with_workspace(context, new_task, follow_up.workspace, is_agreed=spec.workspace is not None)
        async with limited_task(context, new_task, follow_up.calling_agent) as limited:
            task = await with_earlier_config(context, limited, before)
            await trio.to_thread.run_sync(drop_whole_files, folder / "sent")
            await context.store.put(task)
    mark_checked()
    context.env_values.put(key, follow_up.env)
    await tracker.track(key)
    return task


async def _with_present_tree(
    context: TaskContext, submitter: TaskSubmitter, before: Task, follow_up: FollowUp, folder: Path
) -> TaskSpec | None:
    """Record the work tree that has the agent's changes; None if the agent continues in its own tree."""
    top, spec = follow_up.applied_in, before.spec
    if top is None:
        if spec.tree is not None:
            follow_up.note(f"{_OWN_TREE}; it gets yours once you have applied its changes")
        return None
    names, lasting = (spec.extra_files.names, spec.extra_files.lasting_names) if spec.extra_files else ([], [])
    if spec.extra_files and spec.extra_files.is_whole:  # It stands for the builds, which are chosen anew.
        names.remove(".")
        lasting.remove(".")
    paths, link_notes = usable_paths(top, names)
    agreed, _ = usable_paths(top, lasting)
    request = RunRequest(
        before.worker,
        (),
        cwd=top,
        agent=spec.agent,
        access=spec.access,
        calling_agent=follow_up.calling_agent,
        ignored=None,
        answers=dataclasses.replace(follow_up.answers, asks=False),
        yes=follow_up.yes,
        setup_yes=follow_up.yes,
        history=await _history_as_before(context, before, top),
        with_paths=tuple(path for path in paths if path not in agreed),
        keep_dirty=bool(spec.git_state),
        setup=spec.auto_setup is not None,
        auto_setup=True,
    )
    try:
        worker = context.directory.member(before.worker)
        if worker is not None and not follow_up.yes:
            confirm_other_owners([worker], follow_up.answers, "to confirm, add --yes")
        present, snapshot = await submitter.with_present_tree(spec, request, folder, agreed)
    except (Refused, Usage) as refusal:
        if follow_up.answers.asks:
            raise
        await remove_folder(folder)
        make_folder(folder)
        follow_up.note("; ".join(filter(None, (f"{_OWN_TREE}: {refusal.message.rstrip('.')}", refusal.hint))))
        return None
    for note in ("the agent continues on your files as they are now", *snapshot.notes, *link_notes):
        follow_up.note(note)
    return present


async def _edits_note(context: TaskContext, before: Task, tree: str, sent: Path) -> str:
    """Tell the agent which files differ from those that it left, or it would write them again from memory."""
    git = context.isolated_git
    try:
        if before.result and before.result.tip:
            old = await list_tree(git, context.folder_of(before.key) / "back", before.result.tip, ["."])
        else:
            old = await list_tree(git, sent_tree(context, before), str(before.spec.tree), ["."])
        changed = sorted({path for path, _ in old.items() ^ (await list_tree(git, sent, tree, ["."])).items()})
    except (GitFailed, OSError):
        changed = ["any file"]
    if not changed:
        return ""
    return f"\n\nHiveMesh: your user applied your work and edited it. Read again before you edit: {some_paths(changed)}"


async def _history_as_before(context: TaskContext, before: Task, top: Path) -> History:
    """Return a value of ``--history`` that reaches no further back than the earlier task's."""
    git, sent, tree = context.isolated_git, sent_tree(context, before), str(before.spec.tree)
    try:
        if before.spec.boundary:
            return int(await git.run(["rev-list", "--count", "--first-parent", tree], env={"GIT_DIR": str(sent)}))
        head = await context.own_git_of(before).run(["rev-parse", "HEAD"], cwd=top)
        await git.run(["merge-base", tree, head.decode().strip()], env={"GIT_DIR": str(sent)})
    except (GitFailed, OSError):
        return "none"
    return "auto"


async def _with_agents_tree(context: TaskContext, before: Task, folder: Path) -> TaskSpec:
    tree = await _prepare_tree(context, before, folder)
    setup = await setup_in(context.isolated_git, folder / "sent", tree) if tree and before.spec.setup else b""
    git_state = await _next_git_state(context, before, folder / "sent")
    pieces = before.spec.pieces if tree == before.spec.tree else ""
    return dataclasses.replace(before.spec, tree=tree, setup=setup, git_state=git_state, pieces=pieces)


async def _without_declined(context: TaskContext, before: Task, follow_up: FollowUp) -> Task:
    """Take away the files that only the clone's answer sent, if they cannot all go again; raises Refused for others."""
    spec, extra = before.spec, before.spec.extra_files
    try:
        await check_files(context, before, before.worker)
    except Refused as refusal:
        if extra is None or spec.agent is None or extra.names != extra.lasting_names:
            hint = f"apply its changes, so that it continues on your files: hivemesh apply {before.text_id[:12]}"
            raise Refused(refusal.message, reason=refusal.reason, hint=hint) from None
        agent = dataclasses.replace(spec.agent, lacking="all of them") if extra.is_whole else spec.agent
        without = dataclasses.replace(before, spec=dataclasses.replace(spec, extra_files=None, agent=agent))
        follow_up.note(f"the agent continues without ignored files, since {refusal.message}")
        return await _without_declined(context, without, follow_up)
    return before


async def _prepare_tree(context: TaskContext, before: Task, folder: Path) -> str | None:
    """Prepare the tree to continue from: the agent's result, or the tree that was sent if it changed nothing.

    Raises:
        Refused: The tree is not on this machine.
        OurFault: The disk cannot be written.
    """
    sent = before.spec.tree
    tip = before.result.tip if before.result else ""
    if sent is None:
        return None
    repository = await find_repository(context.own_git_of(before), Path(os.fsdecode(before.origin)))
    if repository is None:
        raise Refused(
            "the repository of that task is no longer on this machine",
            reason="no_repository",
            hint="start a new task with hivemesh delegate",
        )
    try:
        if tip:  # The clone has no ref to it, so `git gc` may have deleted it there.
            await locate_store(context, repository.top, context.own_git_of(before)).lend([tip])
        make_bare(folder / "sent", sha256=repository.sha256, alternates=[repository.objects])
        cut_history(folder / "sent", before.spec.boundary)
        copy_objects(sent_tree(context, before), folder / "sent")
        copy_tree_refs(sent_tree(context, before), folder / "sent")
        await context.isolated_git.run(["cat-file", "-e", f"{tip or sent}^{{tree}}"], git_dir=folder / "sent")
    except GitFailed as failed:
        raise Refused(
            "the agent's changes are no longer in the repository",
            reason="no_tree",
            hint="start a new task with hivemesh delegate",
        ) from failed
    except OSError as error:
        raise OurFault(f"the tree of that task cannot be copied: {error.strerror}", hint="check the disk") from error
    return tip or sent


async def _next_git_state(context: TaskContext, before: Task, sent: Path) -> str:
    spec, result = before.spec, before.result
    if not (spec.git_state and spec.tree and result and result.tip):
        return spec.git_state
    return await continue_state(
        context.isolated_git,
        sent,
        spec.git_state,
        spec.tree,
        result.tip,
        is_committed=not result.uncommitted,
        pieces=spec.pieces,
    )


def _check(before: Task) -> None:
    """Refuse to continue a conversation whose task cannot be continued.

    Raises:
        Refused: The message gives the reason.
    """
    name = base32(before.key.task)[:12]
    if not before.final:
        raise Refused(
            f"the agent is still working ({before.state})",
            reason="not_over",
            hint=f"wait until it has ended: hivemesh wait {name}",
        )
    if before.agent is None or not before.agent.session:
        raise Refused(
            "the conversation of that agent was not kept",
            reason="no_conversation",
            hint="start a new one with hivemesh delegate",
        )
    if before.spec.tree is not None and before.result is None:
        raise Refused(
            "the agent's changes are not on this machine, so it cannot continue from them",
            reason="no_tree",
            hint=f"see the reason: hivemesh show {name}",
        )
    if before.result is not None and before.result.tip and not before.result.ref:
        raise Refused(
            "the agent's changes are not in the repository yet",
            reason="no_tree",
            hint=f"import them with: hivemesh diff {name}",
        )
