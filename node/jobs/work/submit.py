"""Records the task of an action. Its id follows from the action's, so an action that is carried out again finds its
task.
"""

from __future__ import annotations

import os
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from mesh.base.codec import encode
from mesh.base.crypto import digest
from mesh.base.errors import Refused, Usage
from mesh.base.names import TaskId
from mesh.base.printable import truncate
from mesh.base.recent import put_newest
from node.base.agents.catalog import JOB_AGENTS, keeps_budget
from node.base.agents.registry import title_of
from node.base.git.bare import make_bare
from node.base.git.repository import Repository, find_repository
from node.base.git.snapshot import setup_in, take_snapshot
from node.base.git.tree_refs import STORED, stored_tree_refs, storing_tree_refs
from node.base.git.unpack import list_tree
from node.base.messages.access import Access
from node.base.messages.agents import BUDGET_CENTS_MAX, AgentSpec
from node.base.messages.auto_setup import AutoSetup, Install
from node.base.messages.private_paths import USUAL_UMASK
from node.base.messages.steps import SecondSandbox, StepSpec
from node.base.messages.tasks import FOLDER_BYTES_MAX, KIND_AGENT, KIND_RUN, STATES, Hop, TaskSpec
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.open_at import inode_of
from node.base.system.remove import remove_folder
from node.jobs.plan.patterns import is_in_tree
from node.jobs.plan.profile import AUTO, NONE
from node.jobs.state.actions import RunAgent, RunCommand
from node.jobs.work.choose_machine import Slot
from node.jobs.work.content import Content
from node.jobs.work.ports import JobSite
from node.tasks.environment.installers import INSTALLERS
from node.tasks.requester.auto_setup import local_python, plan_setup
from node.tasks.requester.files.agent_config import ConfigSource, collect_config, with_agent_config
from node.tasks.requester.files.clone_answer import load_answer
from node.tasks.requester.files.tree_layout import with_private_paths
from node.tasks.requester.submit import make_folder
from node.tasks.requester.validate import checked_seconds
from node.tasks.state.agent_spec import AgentRequest, checked_agent_request
from node.tasks.state.context import TaskContext
from node.tasks.state.ref_store import locate_store
from node.tasks.state.repository_identity import with_identity
from node.tasks.state.store import EARLY_CANCEL_SPEC
from node.tasks.state.task import REQUESTED, STEP_MARK, Key, Task, with_end
from node.tasks.step import step_files

KEPT_MAX = 64
"""Jobs whose repository is remembered, and commits whose setup script and installs are."""
UNPROVED_NOTE = "this version of .hivemesh/setup is new, so it runs only in a sandbox and without carried files"

_EACH_ITS_OWN = (
    "a job may use every installed agent, each with its own instructions, permissions and model; but a deny "
    "rule of one applies to all. To choose the agents: hivemesh job models"
)


def key_of(context: TaskContext, action: str, part: str) -> Key:
    """Return the key of an action's task by its number, or of a mark by its name."""
    hashed = digest(context.me, action.encode(), b"\0" + part.encode(), person=b"hivemesh-action")
    return Key(REQUESTED, context.me, TaskId(hashed[: 16 - len(STEP_MARK)] + STEP_MARK), 1)


async def put_mark(context: TaskContext, key: Key) -> None:
    """Record a cancellation, as a worker records one that comes before its offer: no list shows it, and it expires with
    the tasks.
    """
    now_ms = context.now_ms()
    await context.store.put(with_end(Task(key, context.me, EARLY_CANCEL_SPEC, "queued", now_ms), "cancelled", now_ms))


@dataclass(slots=True)
class _Known:
    repository: Repository
    refs: bytes = b""


class StepSubmitter:
    """Builds and records the tasks of actions, without a new snapshot."""

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self._known: dict[tuple[str, Path], _Known] = {}
        self._setups: dict[str, bytes] = {}
        self._installs: dict[tuple[str, str], tuple[Install, ...]] = {}
        self._finding = trio.Lock()

    async def repository(self, site: JobSite) -> Repository:
        """Find the repository of a job.

        Raises:
            Refused: It is gone.
        """
        return (await self._find(site)).repository

    async def _find(self, site: JobSite) -> _Known:
        async with self._finding:
            known = self._known.pop((site.job, site.top), None)
            if known is None or not known.repository.objects.is_dir():
                repository = await find_repository(self._context.own_git, site.top) if site.top.is_dir() else None
                if repository is None:
                    raise Refused(f"the repository of this job is no longer at {site.top}", reason="no_repository")
                known = _Known(repository)
            put_newest(self._known, (site.job, site.top), known, KEPT_MAX)
            return known

    async def setup_of(self, repository: Repository, commit: str) -> bytes:
        """Return git's id of a commit's setup script; empty if it has none.

        Raises:
            Refused: The commit is missing.
        """
        if (setup := self._setups.get(commit)) is None:
            setup = await setup_in(self._context.own_git, repository.git_dir, commit)
            put_newest(self._setups, commit, setup, KEPT_MAX)
        return setup

    async def installs_of(self, repository: Repository, commit: str, folder: str) -> tuple[Install, ...]:
        """Return the installs that follow from the manifests of a commit, for a task that starts in a folder.

        Raises:
            Refused: The commit is missing.
        """
        if (installs := self._installs.get((commit, folder))) is None:
            installs, _ = await plan_setup(self._context, commit, repository.git_dir, folder, with_linters=True)
            put_newest(self._installs, (commit, folder), installs, KEPT_MAX)
        return installs

    async def _environment(self, site: JobSite, commit: str, folder: str) -> tuple[bytes, AutoSetup | None]:
        """Return the setup script and the automatic setup of a task, by the profile and the task's own commit."""
        repository = await self.repository(site)
        if site.setup not in ("", NONE, AUTO):
            own = (_own_install(site.setup),)
            return b"", AutoSetup(own, local_python(repository.top, own))
        script = await self.setup_of(repository, commit)
        if site.setup != AUTO:
            return script, None
        installs = () if script else await self.installs_of(repository, commit, folder)
        return script, AutoSetup(installs, local_python(repository.top, installs))

    async def draft(self, site: JobSite, action: RunAgent | RunCommand, stall_s: int) -> TaskSpec:
        """Build the specification of an action's task, without its content and what depends on its machine.

        Raises:
            Usage, Refused: The action is invalid, or its commit is missing.
        """
        context, repository = self._context, await self.repository(site)
        folder = "/".join(part for part in action.cwd.split("/") if part not in ("", "."))
        if folder and (not is_in_tree(action.cwd) or len(os.fsencode(folder)) > FOLDER_BYTES_MAX):
            raise Usage(f"{folder[:80]!r} is not a folder of the repository")
        step = StepSpec(
            site.job,
            truncate(action.step, 100),
            truncate(action.id, 300),
            truncate(site.title, 80),
            is_begun=action.is_begun,
            without_cache=action.without_cache,
            setups_of=action.setups_of,
            commands=site.commands,
        )
        if isinstance(action, RunAgent):
            step = replace(
                step,
                letters=action.letters,
                read_only=action.read_only,
                drops_changes=action.read_only,
                tool_calls=min(action.tool_calls or 0, 1 << 20),
                polite_s=min(action.polite_s or 0, 1 << 22),
                stall_s=stall_s,
                setup_may_fail=action.setup_may_fail,
                names_test=action.names_test,
            )
        else:
            step = replace(step, is_unproved=action.is_unproved, drops_changes=action.is_check)
        setup, auto_setup = (b"", None) if step.read_only else await self._environment(site, action.commit, folder)
        if isinstance(action, RunAgent) and action.may_run_code:
            step = replace(step, second_sandbox=SecondSandbox(*await self._environment(site, action.commit, folder)))
        if setup and not step.is_unproved and not context.store.has_agreed_setup(setup):
            step = replace(step, is_unproved=True, note=UNPROVED_NOTE)
        step = replace(step, shares_setup=action.commit == site.base and not (step.is_unproved or step.read_only))
        settings, kind = context.settings, KIND_AGENT if isinstance(action, RunAgent) else KIND_RUN
        return TaskSpec(
            kind,
            (),
            repository.project,
            repository.repository_id,
            action.commit,
            checked_seconds(action.timeout_s, settings.timeout_s),
            folder=os.fsencode(folder),
            partition_s=settings.partition_wait_s if settings.partition == "kill" else 0,
            setup=setup,
            step=step,
            auto_setup=auto_setup,
        )

    async def record(self, site: JobSite, key: Key, spec: TaskSpec, slot: Slot, content: Content) -> Task:
        """Record a task with its tree and files.

        Raises:
            Refused, OurFault, OSError: Nothing was recorded.
        """
        context, known = self._context, await self._find(site)
        if context.free_bytes(context.folder) < DISK_FREE_BYTES_MIN:
            await context.space.make_room()
        if context.free_bytes(context.folder) < DISK_FREE_BYTES_MIN:
            raise Refused(
                f"less than {DISK_FREE_BYTES_MIN // 1_000_000} MB of disk space are free on this machine",
                reason="disk_full",
            )
        spec = await with_identity(spec, known.repository.top, context, slot.node, site.identity)
        async with _new_folder(context, key) as folder:
            spec, now_ms = (
                replace(spec, tree=await self._prepare_tree(known, site, str(spec.tree), folder / "sent")),
                context.now_ms(),
            )
            files = await list_tree(context.isolated_git, folder / "sent", str(spec.tree), ["."])
            paths = list(map(os.fsencode, files))
            spec, _ = await with_private_paths(spec, known.repository.top, paths, USUAL_UMASK)
            task = Task(
                key,
                slot.node,
                context.with_fleet_use(spec, slot.node),
                "queued",
                now_ms,
                until_ms=now_ms + int(context.times.reach_s * 1000),
                inode=inode_of(folder),
                hops=(Hop(STATES.index("queued"), now_ms),),
                origin=os.fsencode(known.repository.top),
                agent_depth=int(site.by_agent),
            )
            task = await with_step_config(context, site, known.repository, task)
            await step_files.store(context, task, step_files.FILES, content.files)
            await context.store.put(task)
        return task

    async def _prepare_tree(self, known: _Known, site: JobSite, commit: str, sent: Path) -> str:
        git, repository = self._context.own_git, known.repository
        if not site.is_snapshot:
            return (await take_snapshot(git, repository, sent, yes=True, ref=commit)).commit
        store = locate_store(self._context, repository.top)
        make_bare(sent, sha256=repository.sha256, alternates=[repository.objects, store.git_dir / "objects"])
        if known.refs:
            (sent / STORED).write_bytes(known.refs)
        else:
            async with storing_tree_refs(git, repository, commit, sent):
                await trio.lowlevel.checkpoint()
            known.refs = encode(stored_tree_refs(sent))
        return commit


def _own_install(command: str) -> Install:
    """Return the install for a profile's command; one of the table with further options is treated as that one."""
    is_plain = re.fullmatch(r"[\w =.,/-]+", command)
    known = (tool for tool, one in INSTALLERS.items() if is_plain and one.command and command.startswith(one.command))
    tool = next(known, "sh")
    return Install(tool, "", command, is_locked=tool != "sh")


def spec_for_slot(
    spec: TaskSpec,
    action: RunAgent | RunCommand,
    content: Content,
    slot: Slot,
    continues: Task | None,
    caller: str = "",
) -> TaskSpec:
    """Complete a specification with the content, the machine's platform and the agent; a writer also gets its
    ``caller``.

    Raises:
        Usage: The agent, its model or its effort is invalid.
    """
    assert spec.step is not None, "a draft has its step"
    notes, agent, choice = [spec.step.note, slot.note], None, slot.option.choice
    if isinstance(action, RunAgent):
        agent = checked_agent_request(AgentRequest(content.prompt, choice.agent, choice.model, choice.effort))
        cents = 0 if action.budget_usd is None else max(1, min(BUDGET_CENTS_MAX, round(action.budget_usd * 100)))
        if cents and not keeps_budget(choice.agent):
            notes.append(
                f"{choice.agent} reports its cost only at the end, so its budget is not enforced while it works"
            )
        agent = AgentSpec(
            agent.agent,
            agent.prompt,
            agent.model,
            agent.effort,
            cents if keeps_budget(choice.agent) else 0,
            (),
            continues.key.task if continues else None,
        )
        agent = replace(agent, caller=caller if action.role.startswith("writer") else "")
    return replace(
        spec,
        argv=content.argv,
        agent=agent,
        # A task with installs goes to no other machine; one without them does as well with the tools that are there.
        auto_setup=spec.auto_setup if slot.capacity.has_auto_setup else None,
        step=replace(
            spec.step,
            platform=slot.capacity.platform,
            has_carry=slot.capacity.has_carry,
            note=truncate("; ".join(filter(None, notes)), 400),
        ),
    )


@asynccontextmanager
async def _new_folder(context: TaskContext, key: Key) -> AsyncIterator[Path]:
    """Make a task's directory, in place of one that a crash left without a record, and remove it if the block does not
    record the task.
    """
    folder = context.folder_of(key)
    context.orphans.discard(folder.name)
    if os.path.lexists(folder):  # noqa: ASYNC240 - one look is quicker than a thread
        await remove_folder(folder)
    make_folder(folder)
    try:
        yield folder
    except BaseException:
        if context.store.get(key) is None:
            with trio.CancelScope(shield=True):
                await remove_folder(folder)
        raise


def _is_auto(context: TaskContext, site: JobSite, repository: Repository) -> bool:
    """Check for ``--auto``, or for the clone's answer, which holds only for the person's own tree."""
    return not site.by_agent and (site.is_auto or bool(site.base and load_answer(context.store, repository).auto))


async def with_step_config(context: TaskContext, site: JobSite, repository: Repository, task: Task) -> Task:
    """Store the configuration for the new task of a step, whose note then names what its agent lacks."""
    spec, step = task.spec, task.spec.step
    # A check runs what the writers wrote, so it has the internet only if they do.
    if step and not step.read_only and _is_auto(context, site, repository):
        task = replace(task, spec=replace(spec, access=Access(optional_auto=True)))
    if site.is_offline:
        task = replace(task, spec=replace(spec, access=Access(offline=True)))
    if spec.agent is None or step is None:
        return task
    task, lines = await with_agent_config(context, task, repository, site.first_commit or str(spec.tree))
    lines = tuple(f"for {title_of(spec.agent.agent)}, {line}" for line in lines)
    note = truncate("; ".join(filter(None, (step.note, *lines))), 400)
    return replace(task, spec=replace(task.spec, step=replace(step, note=note)))


async def left_out_notes(context: TaskContext, site: JobSite) -> list[str]:
    """Name what each agent lacks as a writer of a new job; raises Refused if its files cannot be read."""
    if (repository := await find_repository(context.own_git, site.top)) is None:
        return []
    is_auto, notes = _is_auto(context, site, repository), []
    source = ConfigSource(repository, commit=site.first_commit, is_auto=is_auto, by_agent=site.by_agent, is_job=True)
    has_settings = False
    for agent in JOB_AGENTS:
        config, line = await collect_config(context, agent, source)
        has_settings = has_settings or bool(config.files or config.deny or config.model)
        if line:
            notes.append(f"for {title_of(agent)}, {line}")
    if has_settings:
        notes.append(_EACH_ITS_OWN)
    return notes
