"""Task submission: validates a user's request, takes a snapshot of the tree, records the task and hands it to the
tracker.
"""

from __future__ import annotations

import dataclasses
import os
import re
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import OurFault, Refused, Usage
from mesh.base.names import NodeId, TaskId
from mesh.base.recent import put_newest
from node.base.agents.prompt_text import Author, prompt_for
from node.base.git.bare import copy_bare
from node.base.git.caller_index import find_caller_index
from node.base.git.repository import Repository, find_repository
from node.base.git.snapshot import Snapshot, take_snapshot, withheld_notes
from node.base.git.split_files import drop_whole_files
from node.base.git.untracked import check_new_untracked
from node.base.messages.agents import AgentSpec
from node.base.messages.auto_setup import AutoSetup
from node.base.messages.extra_files import some_paths
from node.base.messages.place import IN_TOP, Place
from node.base.messages.tasks import (
    FOLDER_BYTES_MAX,
    KIND_AGENT,
    KIND_INPUT,
    KIND_RUN,
    KIND_TERMINAL,
    KIND_TTY,
    STATES,
    TIMEOUT_S_MAX,
    Hop,
    TaskSpec,
    is_from_plain_folder,
    is_trusted_command,
)
from node.base.peers.machine_names import expiry_of
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.open_at import inode_of
from node.base.system.remove import remove_folder, removed_on_failure
from node.tasks.environment.needs import fit_to_command
from node.tasks.requester.agent_limits import limited_task, limits_note
from node.tasks.requester.any_machine import with_any_machine
from node.tasks.requester.auto_setup import auto_setup_for, with_own_package
from node.tasks.requester.files.agent_builds import choose_builds, with_missing_builds
from node.tasks.requester.files.agent_config import with_agent_config
from node.tasks.requester.files.agent_files import with_unreadable
from node.tasks.requester.files.choose_files import Draft, choose_ignored, extra_files_for, take_attached, with_not_sent
from node.tasks.requester.files.clone_answer import CloneAnswer, load_answer
from node.tasks.requester.files.clone_options import agreed_paths, base_scope, with_answer
from node.tasks.requester.files.clone_question import CloneQuestions
from node.tasks.requester.files.extra_files import beyond_tree, checked_names, git_for, open_plain_folder
from node.tasks.requester.files.file_consent import consent_for
from node.tasks.requester.files.folder_notes import record_new_sent_paths
from node.tasks.requester.files.recipients import check_recipient
from node.tasks.requester.files.sent_files import SentFiles, last_sent_history
from node.tasks.requester.files.tree_consent import agreed_snapshot, check_setup
from node.tasks.requester.files.tree_layout import with_private_paths, with_tree_layout
from node.tasks.requester.last_builds import with_cutoffs
from node.tasks.requester.place import own_place, start_rule, zoned_place
from node.tasks.requester.request import RunRequest, SubmittedTask, folder_in
from node.tasks.requester.send_pack import keep_snapshot
from node.tasks.requester.tracker import TaskTracker
from node.tasks.requester.validate import (
    check_variables,
    checked_command,
    checked_patterns,
    checked_seconds,
    with_assignments,
    with_shard,
)
from node.tasks.requester.workspace import with_workspace
from node.tasks.state.agent_spec import check_prompt
from node.tasks.state.context import TaskContext
from node.tasks.state.events import OfferSending
from node.tasks.state.ignored_files import is_environment
from node.tasks.state.repository_identity import with_identity
from node.tasks.state.state_machine import apply_requester_event
from node.tasks.state.task import REQUESTED, STEP_MARK, Key, Task

REQUESTED_MAX = 256
"""Number of unfinished tasks that this machine may have requested; the next one is refused."""
REPOSITORIES_MAX = 64
"""Number of repositories whose last snapshot is remembered. Large files that did not change since are stored only once.
"""
_ASKS_GIT = re.compile(r"\bgit (diff|status|describe)|--(changed|onlyChanged|affected|staged)\b|pre-commit|lint-staged")
"""Common commands whose result depends on what is uncommitted."""


def _with_plain_prompt(request: RunRequest) -> RunRequest:
    """Prepare the prompt of a task or terminal according to its author; raises Usage if it becomes too long."""
    spec = request.agent or request.terminal
    if spec is None or not spec.prompt:
        return request
    prompt = prompt_for(spec.agent, spec.prompt, Author.OTHER if request.calling_agent else Author.PERSON)
    check_prompt(prompt)
    if isinstance(spec, AgentSpec):
        return dataclasses.replace(request, agent=dataclasses.replace(spec, prompt=prompt))
    return dataclasses.replace(request, terminal=dataclasses.replace(spec, prompt=prompt))


class TaskSubmitter:
    """Creates tasks from users' requests.

    Args:
        context: Shared dependencies of the task code.
        tracker: Tracks the tasks of this requester.

    Attributes:
        lessons: Returns the lessons that go with a task, given the top of its tree.
    """

    def __init__(self, context: TaskContext, tracker: TaskTracker) -> None:
        self._context = context
        self._tracker = tracker
        self.lessons: Callable[[TaskSpec, Path], Awaitable[str]] | None = None
        self._sent: dict[Path, Path] = {}

    async def start(self, run_request: RunRequest) -> SubmittedTask:
        """Submit a task to another machine.

        Args:
            run_request: User's request.

        Returns:
            The task, recorded on disk, with the untracked files that are sent.

        Raises:
            Usage: The command or the machine is invalid.
            Refused: The tree cannot be sent or a question is open; an agent has no tree (``no_repository``); too
                many tasks; the disk is full.
            OurFault: The disk cannot be written.

        If cancelled: nothing is recorded, or the task is and continues.
        """
        return (await self.start_together([run_request]))[0]

    async def start_together(self, requests: Sequence[RunRequest]) -> list[SubmittedTask]:
        """Submit requests that differ only in their machine and shard, with one snapshot; see :meth:`start`.

        All are checked before the first is recorded.
        """
        with self._context.mirrors.submitting():
            return await self.start_prepared(await self.prepare_together(requests))

    async def prepare_together(self, requests: Sequence[RunRequest]) -> list[Draft]:
        """Check such requests and take their snapshot; the caller starts the drafts, or deletes their folders."""
        context = self._context
        if context.free_bytes(context.folder) < DISK_FREE_BYTES_MIN:
            await context.space.make_room()
        for request in requests:
            self.check_can_submit(request.node, request.cluster, is_terminal=request.terminal is not None)
        repository = await self._find_repository(requests[0])
        drafts = [await self._draft(request, repository) for request in requests]
        if len({draft.request.keep_dirty for draft in drafts}) > 1:  # All parts get the same tree.
            for draft in drafts:
                draft.request = dataclasses.replace(draft.request, keep_dirty=False)
        for draft in drafts:
            if draft.request.tree or draft.request.terminal is None:
                check_recipient(context, draft.request.node, repository)
            context.space.begin_check(draft.key)()  # Its files are chosen by the present answer.
        folders = [context.folder_of(draft.key) for draft in drafts]
        async with removed_on_failure(*folders):
            for folder in folders:
                make_folder(folder)
            snapshot = await self._snapshot([draft.request for draft in drafts], repository, folders[0])
            for folder in folders[1:] if snapshot else ():
                await copy_snapshot(folders[0], folder)
            await self._prepare_all(drafts, snapshot)
        return drafts

    async def prepare_like(self, request: RunRequest, first: Draft) -> Draft:
        """Prepare a request for a further machine, with the snapshot of an earlier draft."""
        context, snapshot = self._context, first.snapshot
        self.check_can_submit(request.node, request.cluster)
        if snapshot and snapshot.has_other_branches and base_scope(context, [request]) != "all":
            raise Refused("the parts have commits of other branches, which a worker does not get", reason="branches")
        draft = await self._draft(request, snapshot.repository if snapshot else None)
        folder = context.folder_of(draft.key)
        async with removed_on_failure(folder):
            make_folder(folder)
            if snapshot is not None:
                await copy_snapshot(context.folder_of(first.key), folder)
            if snapshot is not None and not request.yes:
                sent_files = SentFiles(context, request.node, request.cluster, snapshot.repository.top)
                await check_new_untracked(snapshot.untracked, sent_files.in_trees, request.answers)
                await consent_for(context, snapshot.repository, [request]).confirm(snapshot.private)
            await self._prepare_all([draft], snapshot)
        return draft

    async def start_prepared(self, drafts: Sequence[Draft]) -> list[SubmittedTask]:
        """Record the tasks of some drafts and send them. After an error, those that were recorded are cancelled."""
        context = self._context
        submitted: list[SubmittedTask] = []
        try:
            for draft in drafts:
                assert draft.task is not None, "only prepared drafts are started"
                submitted.append(await self._record(draft, draft.task, draft.snapshot))
        except BaseException:
            with trio.CancelScope(shield=True):
                for draft in drafts[len(submitted) :]:
                    await remove_folder(context.folder_of(draft.key))
                for one in submitted:
                    await self._tracker.cancel(one.task.key)
                    await self._tracker.track(one.task.key)
            raise
        with trio.CancelScope(shield=True):
            for draft in drafts:
                context.env_values.put(draft.key, draft.request.env)
                await self._tracker.track(draft.key)
        # The folder in which the snapshot was taken may be deleted before this one.
        if (snapshot := drafts[0].snapshot) and snapshot.repository.top in self._sent:
            self._sent[snapshot.repository.top] = context.folder_of(drafts[0].key) / "sent"
        return submitted

    async def _prepare_all(self, drafts: Sequence[Draft], snapshot: Snapshot | None) -> None:
        for draft in drafts:
            draft.snapshot = snapshot
            task = await self._prepare(draft, snapshot)
            if snapshot is not None:
                task = await with_not_sent(self._context, draft, task, snapshot)
                task = await with_cutoffs(self._context, draft, task, snapshot)
            draft.task = await with_any_machine(self._context, draft, task)

    async def sources_of(self, requests: Sequence[RunRequest]) -> tuple[Repository | None, list[str]]:
        """Find the work tree that such requests send, and the further paths from its top."""
        repository, cwd = await self._find_repository(requests[0]), requests[0].cwd
        if repository is None or cwd is None:
            return None, []
        paths: list[str] = []
        for request in requests:
            agreed, _ = agreed_paths(self._context, request, self._answer(repository), repository.top)
            paths += (*request.with_paths, *agreed)
        names = checked_names(self._context, repository.top, cwd, paths)
        return repository, beyond_tree(self._context, repository, names)

    def _answer(self, repository: Repository | None) -> CloneAnswer:
        return load_answer(self._context.store, repository) if repository else CloneAnswer()

    def _installs(self, request: RunRequest, repository: Repository) -> bool:
        return request.setup and bool(request.auto_setup or self._answer(repository).install)

    async def _set_up(self, draft: Draft, snapshot: Snapshot, further: Collection[str]) -> AutoSetup | None:
        """Check the consent to a setup script, and plan the automatic setup if the task gets it."""
        context, request, top = self._context, draft.request, snapshot.repository.top
        if request.setup:
            await check_setup(context, snapshot.setup, request.answers, yes=request.setup_yes)
        if not self._installs(request, snapshot.repository):
            return None
        start = os.fsdecode(folder_in(top, request.cwd or top))
        sent = context.folder_of(draft.key) / "sent"
        auto_setup, notes = await auto_setup_for(context, snapshot, sent, start, list(further))
        draft.notes = (*notes, *draft.notes)
        if request.agent or request.terminal:
            return auto_setup
        installs = [with_own_package(top, one) for one in auto_setup.installs]
        path = request.shell.get("PATH") or context.environment.get("PATH", "")
        fitted = await trio.to_thread.run_sync(fit_to_command, installs, draft.command, top, start, path)
        return dataclasses.replace(auto_setup, installs=fitted)

    async def _draft(self, request: RunRequest, repository: Repository | None) -> Draft:
        context = self._context
        request = _with_plain_prompt(request)
        command = () if request.agent else checked_command(request.argv)
        request = dataclasses.replace(request, artifacts=checked_patterns(request.artifacts))
        default_s = context.settings.timeout_s
        if context.is_mine(request.node) and not (request.agent or request.terminal or request.cluster):
            default_s = min(context.settings.own_timeout_s, TIMEOUT_S_MAX)  # An agent's run is cut when it is recorded.
        timeout_s = checked_seconds(request.timeout_s, default_s)
        request, attached = await take_attached(context, request, repository)
        if (request.auto_setup or request.asks_again) and not (repository and request.setup):
            raise Usage(
                "there is nothing to set up, because no files are sent",
                hint="--auto-setup and --ask-setup need a git repository whose files go along",
            )
        notes: tuple[str, ...] = ()
        if repository is not None:
            request = await with_unreadable(context, repository, request)
            await CloneQuestions(context, request, repository).before_snapshot()
            request, notes = with_answer(context, request, self._answer(repository))
        check_variables(request.env, as_me=request.access.as_me)
        command = with_assignments(command, as_me=request.access.as_me)
        if request.shard is not None:
            command = with_shard(command, *request.shard)
        mark = STEP_MARK if request.node == context.me and request.terminal else b""
        key = Key(REQUESTED, context.me, TaskId(context.entropy(16 - len(mark)) + mark), 1)
        return Draft(request, key, command, timeout_s, attached, notes)

    async def _prepare(self, draft: Draft, snapshot: Snapshot | None) -> Task:
        """Make the task of a draft, and add to the draft's notes."""
        context = self._context
        folder, repository = context.folder_of(draft.key), snapshot.repository if snapshot else None
        # These come first, since a lock file among them decides the install.
        if snapshot is not None:
            await choose_ignored(context, draft, snapshot)
        request = draft.request
        of_folder = draft.whole.files if draft.whole else draft.builds.files
        extra_files, further, extra_notes, choice = await extra_files_for(context, request, snapshot, folder, of_folder)
        draft.private = choice.private
        draft.withheld = choice.withheld
        auto_setup = await self._set_up(draft, snapshot, further) if snapshot else None
        if snapshot and request.detach and not self._is_linked(request.node):
            await keep_snapshot(context, folder / "sent", snapshot.git_state or snapshot.pieces or snapshot.commit)
        spec = dataclasses.replace(
            self._spec(request, draft.command, snapshot, draft.timeout_s),
            artifacts=request.artifacts,
            cluster=request.cluster,
            auto_setup=auto_setup,
            access=request.access,
            extra_files=extra_files,
            has_chosen_timeout=request.timeout_s is not None,
        )
        if request.takes_input:
            spec = dataclasses.replace(spec, kind=KIND_TTY if request.tty else KIND_INPUT, tty=request.tty)
        if request.terminal is not None:
            spec = await self._for_terminal(spec, request)
        spec = await with_identity(spec, request.cwd, context, request.node)
        spec = with_missing_builds(_for_agent(spec, request.agent), draft.builds)
        spec = context.with_fleet_use(spec, request.node)
        if self.lessons is not None and context.needs_briefing(request.node):
            spec = dataclasses.replace(spec, lessons=await self.lessons(spec, repository.top if repository else folder))
        if snapshot is not None:
            spec = await self._with_place(request, spec, snapshot, folder)
            spec, layout_notes = await self._with_layout(request, spec, snapshot, further)
            draft.notes += tuple(layout_notes)
        answer = self._answer(repository)
        task, workspace_notes = with_workspace(
            context,
            self._new_task(draft.key, request, spec, snapshot),
            request.workspace,
            is_agreed=bool(repository and (request.access.as_me or request.is_repeated or answer.install)),
            # A run of another commit must leave no code for the runs that get files and ports.
            is_apart=bool(request.ref and (answer.paths or answer.ports)),
        )
        draft.notes = (*snapshot.notes, *extra_notes, *draft.notes, *workspace_notes) if snapshot else ()
        return task

    async def _record(self, draft: Draft, task: Task, snapshot: Snapshot | None) -> SubmittedTask:
        context, request, notes = self._context, draft.request, draft.notes
        async with limited_task(context, task, request.calling_agent) as limited:
            commit = snapshot.commit if snapshot and request.ref else ""
            repository = snapshot.repository if snapshot else None
            task, left_out = await with_agent_config(
                context, limited, repository, commit, draft.attached, request.calling_agent
            )
            task = self._offered_at_once(task)
            if task.spec.pieces:  # Nothing more reads the files here.
                await trio.to_thread.run_sync(drop_whole_files, context.folder_of(task.key) / "sent")
            await context.store.put(task)
        if request.agent is not None and not (snapshot or request.artifacts or draft.attached):
            notes = ("no files are sent to the agent, and files that it writes do not come back",)
        if snapshot and _misleads_about_changes(request, snapshot):
            notes = (*notes, "git there shows your changes as committed; to keep them uncommitted, add --keep-dirty")
        if task.agent_depth and task.spec.agent:
            notes = (*notes, limits_note(task))
        if snapshot is None:
            return SubmittedTask(task, (), notes, left_out, draft.unsent)
        sent_parts = draft.whole.parts if draft.whole and not request.calling_agent else []
        if sent_parts and (sent := await record_new_sent_paths(context.store, snapshot.repository, sent_parts)):
            notes = (*notes, f"ignored, and sent from now on: {some_paths(sent)}; to choose: hivemesh task files")
        not_in_folder = draft.whole.left_out if draft.whole else None
        return SubmittedTask(task, snapshot.untracked, notes, left_out, draft.unsent, not_in_folder)

    async def with_present_tree(
        self, spec: TaskSpec, request: RunRequest, folder: Path, agreed: Collection[str]
    ) -> tuple[TaskSpec, Snapshot]:
        """Give the specification of an earlier task the files of its work tree as they are now.

        Of the paths that were ``agreed`` for it, it gets those that still are.

        Raises:
            Refused, Usage: They cannot be sent, or need a yes.
        """
        snapshot = await self._snapshot([request], await self._find_repository(request), folder)
        if snapshot is None or snapshot.repository.repository_id != spec.repository:
            raise Refused(f"the repository of that task is no longer at {request.cwd}", reason="no_repository")
        setup = snapshot.setup if spec.setup else b""
        await check_setup(self._context, setup, request.answers, yes=request.setup_yes)
        present_paths, _ = agreed_paths(
            self._context, request, self._answer(snapshot.repository), snapshot.repository.top
        )
        request = dataclasses.replace(request, agreed_paths=tuple(path for path in present_paths if path in agreed))
        builds = await choose_builds(self._context, request, snapshot)
        extra_files, further, _, _ = await extra_files_for(self._context, request, snapshot, folder, builds.files)
        present = dataclasses.replace(
            with_missing_builds(spec, builds),
            tree=snapshot.commit,
            boundary=snapshot.boundary,
            git_state=snapshot.git_state,
            pieces=snapshot.pieces,
            setup=setup,
            extra_files=extra_files,
        )
        present, layout_notes = await self._with_layout(request, present, snapshot, further)
        if lacking := [*snapshot.dropped, *builds.lacking]:
            layout_notes.append(f"not sent: {some_paths(lacking)}")
        layout_notes += withheld_notes({}, snapshot.reverted)
        return present, dataclasses.replace(snapshot, notes=(*snapshot.notes, *layout_notes))

    async def _with_place(self, request: RunRequest, spec: TaskSpec, snapshot: Snapshot, folder: Path) -> TaskSpec:
        context, top = self._context, snapshot.repository.top
        if spec.folder:
            rule = await start_rule(context, request.without_folder, spec.folder, snapshot, folder / "sent")
            spec = dataclasses.replace(spec, place=Place(rule))
        elif request.without_folder != IN_TOP and request.cwd and top in request.cwd.parents:
            raise Usage(f"a task cannot start in a folder whose path has over {FOLDER_BYTES_MAX} bytes")
        if not is_trusted_command(spec) or not context.is_mine(request.node):
            return spec
        if request.calling_agent:
            return dataclasses.replace(spec, place=await trio.to_thread.run_sync(zoned_place, spec, request.shell))
        place = await trio.to_thread.run_sync(own_place, context, spec, top, request.shell)
        return dataclasses.replace(spec, place=dataclasses.replace(place, is_detached=request.detach))

    async def _with_layout(
        self, request: RunRequest, spec: TaskSpec, snapshot: Snapshot, further: Mapping[str, os.stat_result]
    ) -> tuple[TaskSpec, list[str]]:
        spec = dataclasses.replace(spec, place=dataclasses.replace(spec.place, environments=snapshot.environments))
        spec, notes = with_tree_layout(spec, snapshot)
        top = snapshot.repository.top
        spec, of_modes = await with_private_paths(spec, top, snapshot.paths, request.umask, further)
        return spec, notes + of_modes

    def check_can_submit(self, node: NodeId, cluster: str = "", *, is_terminal: bool = False) -> None:
        """Check that another task may be submitted to a machine, or to one of its clusters.

        Raises:
            Usage: There is no such machine, or its certificate has expired.
            Refused: There are too many unfinished tasks, or too little disk space is free.
        """
        context = self._context
        if node == context.me and not (cluster or is_terminal):
            raise Usage(
                "a task cannot be sent to this machine itself",
                hint="run the command directly, or name another machine: hivemesh machine list",
            )
        member = context.directory.me if node == context.me else context.directory.member(node)
        if member is None:
            raise Usage("no such machine in this mesh", hint="see hivemesh machine list")
        if member.state == "expelled":
            raise Usage(f"{member.name} was removed from this mesh", hint="send a new task to another machine")
        if member.state == "expired":
            cause, mend = expiry_of(member.name)
            raise Usage(cause, hint=mend)
        if cluster and cluster not in (context.clusters.named if node == context.me else member.clusters):
            raise Usage(
                f"{member.label} is not running as the gateway of {cluster}", hint="see hivemesh machine cluster list"
            )
        if len(context.store.live(REQUESTED)) >= REQUESTED_MAX:
            raise Refused(
                f"this machine already has {REQUESTED_MAX} unfinished tasks, which is the limit",
                reason="limit",
                hint="wait for one or cancel one: hivemesh task list",
            )
        if context.free_bytes(context.folder) < DISK_FREE_BYTES_MIN:
            raise Refused(
                f"less than {DISK_FREE_BYTES_MIN // 1_000_000} MB of disk space are free on this machine",
                reason="disk_full",
                hint="free some disk space; for HiveMesh's part of it: hivemesh self disk"
                + context.space.ways_to_free(),
            )

    async def _find_repository(self, request: RunRequest) -> Repository | None:
        if not request.tree or request.cwd is None:
            return None
        repository = await find_repository(self._context.own_git, request.cwd)
        if repository is None and request.with_paths:

            async def list_needing_consent(folder: Repository, paths: list[str]) -> set[str]:
                return await consent_for(self._context, folder, [request]).list_needing_consent(paths)

            return await open_plain_folder(self._context, request.cwd, request.with_paths, list_needing_consent)
        return repository

    async def _for_terminal(self, spec: TaskSpec, run_request: RunRequest) -> TaskSpec:
        if (
            spec.tree is None
            and run_request.cwd
            and (repository := await find_repository(self._context.own_git, run_request.cwd))
        ):
            folder = folder_in(repository.top, run_request.cwd)
            spec = dataclasses.replace(
                spec, project=repository.project, repository=repository.repository_id, folder=folder
            )
        return dataclasses.replace(
            spec, kind=KIND_TERMINAL, partition_s=0, tty=run_request.tty, terminal=run_request.terminal
        )

    async def _snapshot(
        self, requests: Sequence[RunRequest], repository: Repository | None, folder: Path
    ) -> Snapshot | None:
        run_request = requests[0]
        if not run_request.tree or run_request.cwd is None:
            return None
        if repository is None:
            if run_request.agent is not None:
                # An agent would work in an empty directory, and cost money, for changes that cannot come back.
                hint = "--with . sends this folder; with --no-tree the agent works without files"
                raise Refused(
                    "the current directory is not in a git repository, so the agent gets no files and its changes "
                    "cannot come back",
                    reason="no_repository",
                    hint=hint,
                )
            return None
        sent, earlier = folder / "sent", self._sent.pop(repository.top, None)
        # A task that waits for its machine keeps all its objects, which must fit as a whole.
        is_copied = run_request.detach and not self._is_linked(run_request.node)
        find_known = partial(last_sent_history, self._context, run_request.node, repository.top)

        async def find_received(paths: Collection[str]) -> set[str]:
            received = set(paths)
            for one in requests:
                received &= await SentFiles(self._context, one.node, one.cluster, repository.top).in_trees(paths)
            return received

        take = partial(
            take_snapshot,
            git_for(self._context, repository),
            repository,
            sent,
            ref=run_request.ref,
            earlier=earlier,
            history=run_request.history,
            find_known=None if is_copied or len(requests) > 1 else find_known,
            find_received=find_received,
            keep_dirty=run_request.keep_dirty,
            caller_index=find_caller_index(repository, run_request.git_variables) if run_request.keep_dirty else None,
            base_scope=base_scope(self._context, requests),
            with_layout=True,
            in_pieces=run_request.terminal is None,  # A terminal's copy lasts, and its changes are fetched often.
            is_environment=is_environment if self._installs(run_request, repository) else None,
        )
        snapshot = await agreed_snapshot(consent_for(self._context, repository, requests), sent, take)
        put_newest(self._sent, repository.top, sent, REPOSITORIES_MAX)
        return snapshot

    def _spec(
        self, run_request: RunRequest, argv: tuple[bytes, ...], snapshot: Snapshot | None, timeout_s: int
    ) -> TaskSpec:
        settings = self._context.settings
        partition_s = settings.partition_wait_s if settings.partition == "kill" else 0
        if snapshot is None or run_request.cwd is None:
            return TaskSpec(KIND_RUN, argv, "", None, None, timeout_s, tuple(run_request.env), partition_s=partition_s)
        repository = snapshot.repository
        folder = folder_in(repository.top, run_request.cwd)
        setup = snapshot.setup if run_request.setup else b""
        return TaskSpec(
            KIND_RUN,
            argv,
            repository.project,
            repository.repository_id,
            snapshot.commit,
            timeout_s,
            tuple(run_request.env),
            folder,
            partition_s,
            setup=setup,
            boundary=snapshot.boundary,
            git_state=snapshot.git_state,
            pieces=snapshot.pieces,
        )

    def _new_task(self, key: Key, run_request: RunRequest, spec: TaskSpec, snapshot: Snapshot | None) -> Task:
        context = self._context
        now_ms = context.now_ms()
        wait_ms = context.times.wait_ms(is_detached=run_request.detach, typed_timeout_s=run_request.timeout_s)
        is_persons_run = not (spec.agent or spec.terminal or run_request.calling_agent)
        return Task(
            key=key,
            worker=run_request.node,
            spec=spec,
            state="queued",
            created_ms=now_ms,
            until_ms=now_ms + wait_ms,
            agent_depth=int(run_request.calling_agent is not None),
            is_detached=run_request.detach,
            has_typed_timeout=run_request.timeout_s is not None,
            inode=inode_of(context.folder_of(key)),
            origin=os.fsencode(snapshot.repository.top) if snapshot else b"",
            hops=(Hop(STATES.index("queued"), now_ms),),
            keeps_result=is_persons_run and spec.tree is not None and not is_from_plain_folder(spec),
        )

    def _offered_at_once(self, task: Task) -> Task:
        """Return a task without a tree for a connected worker as offered already, which saves a write to the disk; any
        other one unchanged.
        """
        if task.spec.tree or task.spec.env or not self._is_linked(task.worker):
            return task
        return apply_requester_event(task, OfferSending(self._tracker.signed_offer(task)), task.created_ms).task

    def _is_linked(self, node: NodeId) -> bool:
        member = self._context.directory.member(node)
        return member is not None and member.linked and not member.is_other_revision


async def copy_snapshot(source: Path, folder: Path) -> None:
    """Copy the snapshot from the folder of one task into that of another; raises OurFault."""
    try:
        await trio.to_thread.run_sync(copy_bare, source / "sent", folder / "sent")
    except OSError as error:
        raise OurFault("the snapshot of the work tree cannot be copied", hint="check the disk") from error


def _misleads_about_changes(request: RunRequest, snapshot: Snapshot) -> bool:
    if request.keep_dirty or request.ref or snapshot.commit == snapshot.repository.head:
        return False
    return _ASKS_GIT.search(" ".join(request.argv)) is not None


def _for_agent(spec: TaskSpec, agent: AgentSpec | None) -> TaskSpec:
    return spec if agent is None else dataclasses.replace(spec, kind=KIND_AGENT, agent=agent)


def make_folder(folder: Path) -> None:
    """Create a directory that only this user can enter, with its parents; an existing one stays as it is.

    Raises:
        OurFault: The directory cannot be created.
    """
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise OurFault(
            f"{folder} cannot be created: {error.strerror}",
            hint="check the disk and the permissions of the parent directory",
        ) from error
