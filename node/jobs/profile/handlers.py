"""Handlers of ``job profile``, and the connection of profiles to tasks, the inbox and other machines."""

from __future__ import annotations

import os
import secrets
import shlex
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import Refused, Usage
from node.base.features import Node
from node.base.git.repository import Repository, find_repository
from node.base.git.snapshot import setup_in
from node.base.messages.tasks import KIND_RUN, KIND_TTY
from node.base.operations.call import Call
from node.base.supervisor import Supervisor
from node.inbox.check_answer import may_answer
from node.inbox.feature import INBOX
from node.jobs.branch.base import take_base
from node.jobs.branch.branch import JobBranch
from node.jobs.plan.profile import ModelRow
from node.jobs.plan.profile_keys import check_value, key_of, model_rows, read_typed
from node.jobs.profile.detect.ci import commands_of, in_folder
from node.jobs.profile.detect.ci_script import Shell
from node.jobs.profile.detect.instructions import is_example
from node.jobs.profile.model_handlers import ModelHandlers
from node.jobs.profile.profiles import Profiles
from node.jobs.profile.proof import CANCEL_S, Prover
from node.jobs.profile.record import Version, checked_json
from node.jobs.profile.remote import ask_for_copies
from node.jobs.profile.store import ProfileStore
from node.jobs.rights import may_give_commands
from node.jobs.state.actions import Cancel, RunAgent, RunCommand
from node.jobs.state.events import Event
from node.jobs.work.ports import JobSite
from node.jobs.work.work import Work
from node.tasks.feature import TASKS
from node.tasks.requester.caller_rights import check_caller
from node.tasks.state.context import TaskContext
from node.tasks.state.task import REQUESTED, Task
from node.tasks.worker.setup_script import blob_id

PATH_BYTES_MAX = 4_096
VALUE_BYTES_MAX = 16 << 10
"""Bytes of a value of ``job profile edit``; a longer one is a usage error."""


@dataclass(frozen=True, slots=True)
class _Surroundings:
    node: Node
    context: TaskContext
    work: Work

    def now_ms(self) -> int:
        return self.context.now_ms()

    def models(self) -> dict[str, ModelRow]:
        return model_rows(self.node.live.current.models)

    async def find(self, cwd: Path) -> Repository:
        if not cwd.is_absolute() or "\0" in str(cwd):
            raise Usage("cwd must be an absolute path")
        try:
            repository = await find_repository(self.context.own_git, cwd)
        except Refused as refused:
            raise Refused(
                refused.message, reason=refused.reason, hint=refused.hint.partition("or run without")[0].rstrip(",; ")
            ) from None
        if repository is None:
            raise Refused(
                "a profile belongs to a git repository, and the current directory is in none",
                reason="no_repository",
                hint="change to one",
            )
        return repository

    @asynccontextmanager
    async def open_prover(self, name: str, repository: Repository, by_agent: bool = False) -> AsyncIterator[Prover]:
        found = await self.work.machines(repository.top, widely=True)
        # A machine that asks a person first is troubled only if there is no other.
        if not (machines := [one for one in found if not one.asks] or found[:1]):
            raise Refused(
                "no machine takes tasks, so no command can be proved",
                reason="no_machine",
                hint="on one that should: hivemesh config set runs mine",
            )
        try:
            base, has_branch = (await take_base(self.context, name, repository.top, setup_yes=None)).base, True
            commit = base.commit
        except Refused as refused:
            # Files that may be secret stay here.
            if refused.reason != "untracked" or repository.head is None:
                raise
            commit, has_branch = repository.head, False
        site = JobSite(
            f"profile-{secrets.token_hex(8)}",
            repository.top,
            f"prove the profile of {repository.project}",
            is_snapshot=has_branch,
            base=commit,
            is_auto=not by_agent,  # A person's own commands have the internet, as in a run.
            is_offline=by_agent,
        )

        async def perform(action: RunAgent | RunCommand | Cancel, setup: str) -> Event:
            nonlocal site
            if isinstance(action, RunAgent):  # The commands that follow are its proposals.
                site = replace(site, is_auto=False)
            return await self.work.perform(action, replace(site, setup=setup))

        try:
            yield Prover(
                site.job,
                commit,
                machines,
                perform,
                await self.work.installs(repository.top, commit),
                bool(await setup_in(self.context.own_git, repository.git_dir, commit)),
            )
        finally:
            with trio.move_on_after(CANCEL_S, shield=True):
                if has_branch:
                    await JobBranch(self.context, name, base).remove()

    async def agree_setup(self, repository: Repository, script: bytes) -> None:
        await self.context.store.agree_setup(blob_id(script, sha256=repository.sha256))

    async def copy(self, repository_id: bytes) -> tuple[Version, bool] | None:
        me, named = self.node.replica.me, self.context.settings.answer_from
        others = [
            one
            for one in self.node.replica.members()
            if one.mine and one.is_in and "member" in one.roles and (one.linked or one.state == "live")
        ]
        copies = await ask_for_copies(self.node.channels, others, repository_id)
        found = [
            (version, may_answer(me, member, me.node, named) is None and may_give_commands(self.node, member))
            for member, version in copies
        ]
        return max(found, key=lambda one: one[1], default=None)


@dataclass(frozen=True, slots=True)
class ProfileHandlers:
    """Handlers of the operations on the profile of the repository of ``cwd``; each answers as ``job.profile.show``."""

    profiles: Profiles
    models: ModelHandlers
    recent_tasks: Callable[[], Iterable[Task]]
    context: TaskContext

    async def show(self, call: Call) -> object:
        """Show the profile, after copying one from another machine if there is none."""
        await self.profiles.copy(repository := await self._repository(call))
        profile = await self.profiles.show(repository)
        if profile["state"] == "none":
            profile["last_passed"] = last_passed(self.recent_tasks(), repository.top)
        return profile

    async def detect(self, call: Call) -> object:
        """Start a detection, and unless ``detach`` is given send a note for each step until its end."""
        if call.agent is not None:
            await check_caller(self.context, call.agent, "")
        self.profiles.detect(repository := await self._repository(call), by_agent=call.agent is not None)
        return await self._follow(call, repository)

    async def use(self, call: Call) -> object:
        """Say yes to the proposal, which must have the ``digest`` if one is given."""
        await self.profiles.use(
            repository := await self._repository(call), call.optional_text("digest", bytes_max=64) or ""
        )
        return await self._follow(call, repository)

    async def reject(self, call: Call) -> object:
        """Drop the proposal."""
        await self.profiles.reject(repository := await self._repository(call), by_agent=call.agent is not None)
        return await self.profiles.show(repository)

    async def edit(self, call: Call) -> object:
        """Set ``key`` to ``value`` if its command passes, or ``anyway``; with ``proposal`` only there. The answer has
        ``stored``, ``checked`` and the unfinished ``jobs`` that take the value. With ``complete``, a check need only
        run, and gets the other keys that a detection would find.
        """
        key, of_proposal = key_of(call.text("key", bytes_max=64)), call.flag("proposal")
        value, repository = (
            check_value(key, read_typed(key, call.text("value", bytes_max=VALUE_BYTES_MAX))),
            await self._repository(call),
        )
        checked = (
            None
            if call.flag("anyway")
            else await self.profiles.prove_edit(repository, key, value, of_proposal=of_proposal)
        )
        completes = call.flag("complete")
        is_stored = checked is None or bool(checked.on) or (completes and checked.has_run)
        if is_stored:
            await self.profiles.edit(repository, key, value, checked, of_proposal=of_proposal, completes=completes)
            if completes:
                await self._follow(call, repository)
        return await self.profiles.show(repository) | {
            "key": key,
            "stored": is_stored,
            "checked": checked_json(checked),
            "jobs": self.profiles.takers(repository, key) if is_stored and not of_proposal else [],
        }

    async def _repository(self, call: Call) -> Repository:
        repository = await self.profiles.find(Path(call.text("cwd", bytes_max=PATH_BYTES_MAX)))
        call.check_read(repository.project, "this profile")
        return repository

    async def _follow(self, call: Call, repository: Repository) -> object:
        if not call.flag("detach"):
            await self.profiles.follow(repository, call.note)
        return await self.profiles.show(repository)


def open_profiles(node: Node, nursery: Supervisor, work: Work) -> ProfileHandlers:
    """Open the profiles of this machine, and put their proposals into the inbox."""
    around = _Surroundings(node, node.get(TASKS).context, work)
    profiles = Profiles(ProfileStore(os.fspath(node.home.profiles_file)), around, node.get(INBOX).questions, nursery)
    nursery.keep_running("profiles", profiles.open_cards)
    tasks = node.get(TASKS)
    return ProfileHandlers(profiles, ModelHandlers(node, profiles), partial(tasks.listed, all_=True), tasks.context)


def last_passed(newest_first: Iterable[Task], top: Path) -> str | None:
    """Return the last command that a person ran with this work tree, that runs all its tests, and that passed."""
    for task in newest_first:
        is_from_here = task.key.side == REQUESTED and task.origin == os.fsencode(top)
        is_persons = task.spec.kind in (KIND_RUN, KIND_TTY) and task.spec.step is None and not task.agent_depth
        if is_from_here and is_persons and task.exit_code == 0 and (command := check_of(task.spec.argv)):
            return in_folder(os.fsdecode(task.spec.folder), command)
    return None


def check_of(argv: Iterable[bytes]) -> str | None:
    """Return a task's command as a line of shell if it is a known way to run tests, and does not select some."""
    words = [word.decode(errors="replace") for word in argv]
    is_script = len(words) == 3 and words[0] in ("sh", "bash") and words[1] == "-c"
    line = words[2] if is_script else shlex.join(words)
    # A line that the reader changes does more than test, or can pass although a test fails.
    is_test = any(rank < 2 and command == line for rank, command in commands_of(line, Shell(), ""))
    return line if is_test and not is_example(line) else None
