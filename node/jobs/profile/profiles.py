"""The profiles of this machine: detection, review, edits, and the jobs that wait for one."""

from __future__ import annotations

import logging
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Protocol

import trio
from msgspec.structs import replace

from mesh.base.errors import MeshError, Refused, Usage
from node.base import replies
from node.base.git.repository import Repository
from node.base.messages.tasks import SETUP_PATH
from node.base.peers.approvals import job_effect
from node.base.supervisor import Supervisor, contained
from node.base.wakeup import Wakeup
from node.inbox.items.choices import Asked, Choice, as_lines
from node.inbox.sources.questions import NodeQuestions, Question
from node.jobs.plan.profile import AUTO, ModelRow, Profile
from node.jobs.plan.profile_keys import KEYS, override, with_value
from node.jobs.plan.profile_keys import key_of as key_named
from node.jobs.profile.detect.candidates import Candidates, find_candidates_untrusted, one_tests_for, sample_for
from node.jobs.profile.detect.files import Files, is_ci_file, read_files
from node.jobs.profile.detect.lost_meaning import lost_meaning, lost_without_yaml
from node.jobs.profile.detection import Detection
from node.jobs.profile.proof import Prover
from node.jobs.profile.record import (
    SET_CHECK,
    SET_SETUP,
    Checked,
    Record,
    Version,
    card_text,
    changed_files,
    changed_keys,
    lost_text,
    record_json,
    runs_script,
    state_of,
    with_edit,
    with_proof,
)
from node.jobs.profile.store import ProfileStore, key_of

_REJECTED = "the proposal was rejected"
OUTPUT_LINES = 12
"""Lines of a failed setup's output in the inbox, the last."""

_log = logging.getLogger(__name__)


class Surroundings(Protocol):
    """The parts of the node that profiles need."""

    def now_ms(self) -> int:
        """Return the time."""

    def models(self) -> dict[str, ModelRow]:
        """Return the rows of the settings."""

    async def find(self, cwd: Path) -> Repository:
        """Find the repository of a folder, or raise ``Refused``."""

    def open_prover(
        self, name: str, repository: Repository, by_agent: bool = False
    ) -> AbstractAsyncContextManager[Prover]:
        """Record the work tree and find the machines, or raise ``Refused``."""

    async def copy(self, repository_id: bytes) -> tuple[Version, bool] | None:
        """Return another machine's profile, and whether that machine may decide for this one."""

    async def agree_setup(self, repository: Repository, script: bytes) -> None:
        """Record a person's yes to the content of a setup script."""


@dataclass(slots=True)
class _Live:
    """The state of a repository that does not outlive the node.

    Attributes:
        detecting: Held while a detection or a later proof runs; ``scope`` ends that.
        progress: The present step of the detection; empty if none runs.
        waiting: The work tree of each job that waits.
        running: Returns the keys that its plan overrides, by each job that has a profile.
    """

    writing: trio.Lock = field(default_factory=trio.Lock)
    detecting: trio.Lock = field(default_factory=trio.Lock)
    editing: trio.Lock = field(default_factory=trio.Lock)
    changed: Wakeup = field(default_factory=Wakeup)
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    progress: str = ""
    rejections: int = 0
    waiting: list[Path] = field(default_factory=list)
    running: dict[str, Callable[[], Mapping[str, object]]] = field(default_factory=dict)

    def tell(self, progress: str) -> None:
        self.progress = progress
        self.changed.set()

    def stop(self) -> None:
        self.scope.cancel()
        self.tell("")


class Profiles:
    """Keeps one profile for each repository. Only a person's yes or edit changes the one in use."""

    def __init__(
        self, store: ProfileStore, around: Surroundings, decisions: NodeQuestions, nursery: Supervisor
    ) -> None:
        self._store = store
        self._around = around
        self._decisions = decisions
        self._nursery = nursery
        self._live: dict[str, _Live] = {}

    async def open_cards(self) -> None:
        """Put the stored proposals, and the checks that have lost their meaning, into the inbox."""
        for key, stored in self._store.records().items():
            if stored.is_proposed or stored.used.lost:
                await self._change(key, lambda record: record)
            if await trio.to_thread.run_sync(os.path.isdir, stored.top):
                await self._examine(key, Path(stored.top))

    async def _examine(self, key: str, top: Path) -> None:
        """Compare a check that an older version took from a CI file with that file, once."""
        used = self._store.read(key).used
        is_examined = used.lost or (used.lost is not None and used.is_read_as_yaml)
        if is_examined or not any(map(is_ci_file, used.source.split(" and "))):
            return
        find_loss = lost_meaning if used.lost is None else lost_without_yaml
        lost = await trio.to_thread.run_sync(lambda: find_loss(used.profile.check, read_files(top)))
        await self._change(key, partial(_with_lost, used, lost))

    async def find(self, cwd: Path) -> Repository:
        """Find the repository of a folder.

        Raises:
            Refused: There is none.
        """
        repository = await self._around.find(cwd)
        await self._store.follow_first_commit(repository)
        await self._examine(key_of(repository), repository.top)
        return repository

    def record(self, repository: Repository) -> Record:
        """Return the stored state of a repository."""
        return replace(
            self._store.read(key_of(repository)),
            project=repository.project,
            top=str(repository.top).encode(errors="replace").decode(),
        )

    async def show(self, repository: Repository) -> dict[str, Any]:
        """Return the JSON of ``job profile show``."""
        files, key = await trio.to_thread.run_sync(read_files, repository.top), key_of(repository)
        return record_json(self.record(repository), files.digests(), self._of(key).progress) | {
            "inbox": self._decisions.id_of(f"profile/{key}")
        }

    async def warnings(self, top: Path) -> list[str]:
        """List what somebody who starts a job should know about the profile in use. Raises as :meth:`find`."""
        used = self.record(await self.find(top)).used
        return [f"warning: {lost_text(used)}; to fix it: hivemesh job profile detect"] if used.lost else []

    async def for_task_file(self, top: Path, overrides: Mapping[str, object]) -> Profile:
        """Return the profile in use, else an empty one, with all models and a plan's overrides.

        Raises:
            Usage, Refused: The overrides are invalid, or there is no repository.
        """
        return self._complete(await self.find(top), overrides)

    async def current(self, top: Path, overrides: Mapping[str, object]) -> Profile | None:
        """Return the profile of a planned job if it need not wait for one. Raises as :meth:`for_task_file`."""
        await self.copy(repository := await self.find(top))
        return profile if (profile := self._complete(repository, overrides)).check else None

    async def wait(self, top: Path, overrides: Mapping[str, object], *, by_agent: bool = False) -> Profile:
        """Return the profile of a planned job, after a detection and a person's yes if there is none.

        Raises:
            Refused: The person rejected it, or there is no repository.
            Usage: The overrides are invalid.
        """
        if profile := await self.current(top, overrides):
            return profile
        live = self._of(key := key_of(repository := await self.find(top)))
        rejections = live.rejections
        live.waiting.append(top)
        try:
            if not (self.record(repository).is_proposed or self.record(repository).is_in_use):
                self.detect(repository, by_agent=by_agent)
            while not (profile := self._complete(repository, overrides)).check:
                if live.rejections != rejections:
                    raise Refused("the repository's profile was rejected", reason="no_profile", hint=SET_CHECK)
                await live.changed.wait()
            return profile
        finally:
            live.waiting.remove(top)
            if not (live.waiting or self._store.read(key).is_proposed or self._store.read(key).used.lost):
                self._decisions.withdraw(f"profile/{key}")

    async def supply(
        self,
        job: str,
        top: Path,
        overrides: Callable[[], Mapping[str, object]],
        take: Callable[[Profile], Awaitable[None]],
    ) -> None:
        """Pass on the profile in use with a job's overrides, now and whenever it may have changed, until cancelled or
        the repository is gone.
        """
        try:
            live = self._of(key_of(repository := await self.find(top)))
        except MeshError:
            return
        live.running[job] = overrides
        try:
            while True:
                changed = live.changed.next()
                await take(self._complete(repository, overrides()))
                await changed.wait()
        finally:
            live.running.pop(job, None)

    def takers(self, repository: Repository, key: str) -> list[str]:
        """List the unfinished jobs that take a new value of a key, because their plans do not set it."""
        return [
            job
            for job, overrides in self._of(key_of(repository)).running.items()
            if KEYS[key].kind not in ("delivery", "remote")
            and (key == "protected" or all(name == "models" or key_named(name) != key for name in overrides()))
        ]

    def describe_wait(self, top: Path) -> replies.Job:
        """Return the fields that say why the jobs of a work tree wait, and how they can go on."""
        key = next((key for key, live in self._live.items() if top in live.waiting), None)
        state, why = (
            ("detecting", "starting") if key is None else state_of(self._store.read(key), {}, self._of(key).progress)
        )
        takes, advice = "check", ""
        if state == "proposed":
            cause = "the repository's profile waits for your review"
            advice = ": hivemesh job profile show, then hivemesh job profile use"
        elif state != "none":
            cause = f"finding out how the repository is tested: {why}"
        else:
            cause = f"the repository has no profile: {why}"
            advice = f"; name its check: {SET_CHECK}"
            if key is not None and self._store.read(key).failed_setup:
                takes = "setup"
                advice = "" if "profile edit setup" in why else f"; to use another setup: {SET_SETUP}"
        item = self._decisions.id_of(f"profile/{key}")
        return {"reason": cause + advice, "cause": cause, "profile_wait": {"takes": takes, "inbox": item}}

    async def copy(self, repository: Repository) -> None:
        """Copy the profile of another machine, unless there is something here."""

        def is_empty(record: Record) -> bool:
            return not (
                record.is_in_use
                or record.is_proposed
                or record.used.edited
                or record.trouble == _REJECTED
                or self._of(key_of(repository)).progress
            )

        def take(version: Version, is_trusted: bool, record: Record) -> Record:
            version = _with_models(version, version.profile.models | record.used.profile.models)
            if version.lost:  # This machine finds its own words for it.
                version = replace(version, lost=None)
            return (
                Record(
                    record.project, record.top, version if is_trusted else record.used, None if is_trusted else version
                )
                if is_empty(record)
                else record
            )

        if (
            repository.repository_id
            and is_empty(self.record(repository))
            and (found := await self._around.copy(repository.repository_id))
        ):
            await self._change(repository, partial(take, *found))
            await self._examine(key_of(repository), repository.top)

    def detect(self, repository: Repository, agreed: tuple[str, ...] = (), *, by_agent: bool = False) -> None:
        """Start a detection unless one runs."""
        if not (live := self._of(key_of(repository))).progress:
            self._start(live, partial(self._detect, repository, agreed, by_agent=by_agent))
            live.tell("reading CI files and manifests")

    async def follow(self, repository: Repository, tell: Callable[[str], Awaitable[None]]) -> None:
        """Pass on the steps of a detection until none runs."""
        live, told = self._of(key_of(repository)), ""
        while live.progress:
            changed = live.changed.next()
            if live.progress != told:
                await tell(told := live.progress)
            await changed.wait()

    async def use(self, repository: Repository, digest: str = "") -> None:
        """Say yes to the proposal; without one, confirm the profile for the manifests as they are.

        Raises:
            Refused: There is nothing to use, or the proposal is not the one with this digest.
        """
        files, seen = await trio.to_thread.run_sync(read_files, repository.top), self.record(repository)
        manifests, agreed = files.digests(), list[str]()
        is_script_named = SETUP_PATH in seen.unproved or (
            seen.proposal is not None
            and runs_script(seen.proposal)
            and seen.proposal.manifests.get(SETUP_PATH) == manifests.get(SETUP_PATH)
        )
        # First, since the jobs that wait start as soon as the profile is in use.
        if is_script_named and digest in ("", seen.digest) and SETUP_PATH in files.contents:
            await self._around.agree_setup(repository, files.contents[SETUP_PATH])

        def accept(record: Record) -> Record:
            if digest not in ("", record.digest):
                raise Refused("the proposal has changed meanwhile", reason="changed", hint="hivemesh job profile show")
            if not (record.is_proposed or record.is_in_use):
                raise Refused(
                    f"there is no profile to use: {record.trouble or 'none was proposed'}",
                    reason="no_profile",
                    hint=f"hivemesh job profile detect, or {SET_CHECK}",
                )
            agreed.extend(record.unproved)
            if record.proposal:
                return replace(record, used=record.proposal, proposal=None)
            return (
                replace(record, unproved=())
                if record.unproved
                else replace(record, used=replace(record.used, manifests=manifests, lost=""), trouble="", tried={})
            )

        checked = (await self._change(repository, accept)).used.checked.get("check")
        if agreed:
            self.detect(repository, tuple(agreed))
        elif checked and checked.not_run_on and not self._of(key_of(repository)).progress:
            self._start(self._of(key_of(repository)), partial(self._prove_everywhere, repository))

    async def reject(self, subject: Repository | str, *, by_agent: bool = False) -> None:
        """Drop the proposal, and end a detection and the jobs that wait for it; a profile in use stays.

        Raises:
            Refused: There is nothing to reject, or an agent would end jobs.
        """
        live = self._of(key := subject if isinstance(subject, str) else key_of(subject))
        if not (self._store.read(key).is_proposed or live.progress or live.waiting):
            raise Refused(
                "no profile is proposed for this repository", reason="no_proposal", hint="hivemesh job profile show"
            )
        if by_agent and live.waiting:
            raise Refused(
                "a job waits for this profile, and an agent may not end it", reason="agent_caller", hint="ask your user"
            )
        live.stop()
        live.rejections += 1
        await self._change(
            key,
            lambda record: replace(record, proposal=None, unproved=(), trouble="" if record.is_in_use else _REJECTED),
        )

    async def prove_edit(self, repository: Repository, key: str, value: object, *, of_proposal: bool) -> Checked | None:
        """Run the command that an edit concerns; None if there is none, or no test's name is known for it.

        Raises:
            Refused: No machine takes tasks, or git cannot read the tree.
        """
        record, files = self.record(repository), await trio.to_thread.run_sync(read_files, repository.top)
        profile = with_value(((of_proposal and record.proposal) or record.used).profile, key, value)
        command = "test_one" if key == "test_passed" else key
        sample = (
            sample_for(profile.test_one, files)
            if command == "test_one"
            else next((name for name in files.names if not name.endswith("/")), "")
        )
        if (
            KEYS[command].kind not in ("command", "setup")
            or not value
            or not getattr(profile, command)
            or (command == "test_one" and (not sample or "{test}" in profile.test_passed))
        ):
            return None
        async with self._of(key_of(repository)).editing, self._around.open_prover("profile-edit", repository) as prover:
            is_agreed = not of_proposal or (
                key == command and (key == "setup" or profile.setup == record.used.profile.setup)
            )
            is_first = key == "check" and not (of_proposal or record.is_in_use or profile.setup)
            if is_first and prover.installs and prover.usual_setup:
                installed = replace(
                    await prover.prove(command, replace(profile, setup=AUTO), is_agreed=True), setup=AUTO
                )
                if installed.on or installed.has_failed_tests(profile.check):
                    return installed
                # The check may need only what the machines have.
                plain = await prover.prove(command, profile, is_agreed=True)
                return plain if plain.on else installed
            return await prover.prove(command, profile, is_agreed=is_agreed, sample=sample)

    async def edit(
        self,
        repository: Repository,
        key: str,
        value: object,
        checked: Checked | None,
        *,
        of_proposal: bool = False,
        completes: bool = False,
    ) -> None:
        """Store a validated value, also in the proposal; a check takes the proposal's place. With ``completes``, it
        also takes the place of a detection that never began.

        Raises:
            Usage: Only the proposal should change, and there is none or it would lose its check.
        """
        files, now_ms = await trio.to_thread.run_sync(read_files, repository.top), self._around.now_ms()

        def change(record: Record) -> Record:
            proposal = record.proposal and with_edit(record.proposal, key, value, checked, now_ms)
            if of_proposal and not (proposal and proposal.profile.check):
                raise Usage("there is no proposal, or it would have no check", hint="hivemesh job profile show")
            used = record.used if of_proposal else with_edit(record.used, key, value, checked, now_ms)
            if key == "check" and not of_proposal:
                profile = replace(used.profile, setup=used.profile.setup or (checked.setup if checked else ""))
                if completes:
                    source = profile.source or candidates.paths.source
                    profile = replace(profile, source=source, generated=profile.generated or candidates.paths.generated)
                return Record(record.project, record.top, replace(used, profile=profile, manifests=files.digests()))
            return _settled(replace(record, used=used, proposal=proposal))

        candidates = await trio.to_thread.run_sync(find_candidates_untrusted, files)
        live = self._of(key_of(repository))
        was_detected = bool(completes or live.progress or self.record(repository).proposal)
        record = await self._change(repository, change)
        if key == "check" and not of_proposal:
            live.stop()
            ways = one_tests_for(record.used.profile.check, candidates)
            if was_detected and checked and ways and not record.used.profile.test_one:
                self._start(live, partial(self._find_one_test, repository, files, candidates._replace(one_tests=ways)))
                live.tell("looking for a way to run one test")
        elif key == "setup" and not of_proposal and not record.is_in_use and (live.waiting or live.progress):
            live.stop()
            self.detect(repository)
        elif key == "setup" and not of_proposal and record.is_in_use and checked and not live.progress:
            # The check may pass on further machines now.
            self._start(live, partial(self._prove_everywhere, repository))

    @asynccontextmanager
    async def accepting(self, top: Path) -> AsyncIterator[None]:
        """Surround the merge of a job whose work has passed the check, so that its changes of manifests do not make
        the profile stale. A new setup script still does, since nobody has agreed to it.
        """
        before = (await trio.to_thread.run_sync(read_files, top)).digests()
        yield

        def follow(after: Mapping[str, str], record: Record) -> Record:
            known = record.used.manifests
            stale = {SETUP_PATH, *changed_files(record.used, before)}
            manifests = {path: one for path, one in after.items() if path not in stale}
            manifests |= {path: one for path, one in known.items() if path in stale}
            return replace(record, used=replace(record.used, manifests=manifests))

        # The merge is done, so nothing here may fail it.
        with trio.CancelScope(shield=True), suppress(MeshError):
            if self.record(repository := await self.find(top)).is_in_use:
                after = (await trio.to_thread.run_sync(read_files, top)).digests()
                await self._change(repository, partial(follow, after))

    async def set_row(self, repository: Repository, role: str, row: ModelRow | None) -> None:
        """Store or remove a repository's row of models."""

        def with_row(version: Version) -> Version:
            return _with_models(
                version, {name: one for name, one in (version.profile.models | {role: row}).items() if one is not None}
            )

        await self._change(
            repository,
            lambda record: replace(
                record, used=with_row(record.used), proposal=record.proposal and with_row(record.proposal)
            ),
        )

    def _of(self, key: str) -> _Live:
        return self._live.setdefault(key, _Live())

    def _complete(self, repository: Repository, overrides: Mapping[str, object]) -> Profile:
        profile = self.record(repository).used.profile
        return override(replace(profile, models=self._around.models() | profile.models), overrides)

    async def _change(self, subject: Repository | str, change: Callable[[Record], Record]) -> Record:
        """Change a record, and make the inbox and those who wait follow it."""
        live = self._of(key := subject if isinstance(subject, str) else key_of(subject))
        async with live.writing:
            with trio.CancelScope(shield=True):
                before = self._store.read(key) if isinstance(subject, str) else self.record(subject)
                if (record := change(before)) != before:
                    await self._store.write(key, record)
                await self._show_card(key, record)
                live.tell(live.progress)
        return record

    async def _show_card(self, key: str, record: Record) -> None:
        name, settle = f"profile/{key}", partial(self._settle, key, record)
        question = partial(Question, name, project=record.project, effect=job_effect)
        if record.is_proposed:
            what = f"Use this {'changed ' * record.is_in_use}profile for the jobs in {record.project}?"
            await self._decisions.ask_person(question("proposal", what, card_text(record), settle, ("use", "reject")))
        elif record.trouble and not record.is_in_use and self._of(key).waiting and record.trouble != _REJECTED:
            what, text, mend = f"A job in {record.project} needs a check", f"{record.trouble}.", SET_CHECK
            if failed := record.failed_setup:
                lines = [f"| {line}" for line in failed.tail.splitlines() if line.strip()][-OUTPUT_LINES:]
                what, text, mend = (
                    f"The setup of a job in {record.project} fails",
                    "\n".join([text, "", *lines]),
                    SET_SETUP,
                )
            hints = (f"In {record.top}:", "  hivemesh job profile show", *f"  {mend}".split("\n"))
            choices = (Choice("detect", "Look for the setup and the check again."), Choice("reject", "End the job."))
            text, spans = as_lines([Asked("\n".join([text, "", *hints]), choices)])
            card = question("problem", what, text, settle, ("detect", "reject"), hints=hints, spans=spans)
            await self._decisions.ask_person(card)
        elif record.used.lost:
            what = f"The check of the jobs in {record.project} can miss failures"
            text = (
                f"  {record.used.profile.check}\n\nAn older HiveMesh misread the CI file: {lost_text(record.used)}.\n\n"
                "Allow looks for the right check and proposes it. Deny keeps this one."
            )
            if record.trouble:
                text += f"\n\nThe last detection failed: {record.trouble}."
            await self._decisions.ask_person(question("problem", what, text, settle, ("detect", "keep")))
        else:
            self._decisions.withdraw(name)

    async def _settle(self, key: str, shown: Record, option: str, words: str) -> str:
        if option == "reject":
            await self.reject(key)
            return "the profile is rejected"
        if option == "keep":
            await self._change(key, partial(_with_lost, shown.used, ""))
            return "the check stays"
        if not option:
            raise Usage(
                "this item takes only its choices; in the dashboard, the job's page takes a command",
                hint="to change a row: hivemesh job profile edit KEY VALUE",
            )
        repository = await self.find(Path(shown.top))
        if option == "detect":
            self.detect(repository)
            return "the detection runs again"
        await self.use(repository, shown.digest)
        return "the commands are being tried" if shown.unproved else "the profile is in use"

    def _start(self, live: _Live, work: Callable[[], Awaitable[None]]) -> None:
        async def run(scope: trio.CancelScope) -> None:
            with scope, contained("the detection of a profile"):
                async with live.detecting:
                    await work()
            if live.scope is scope:
                live.tell("")

        live.scope.cancel()
        live.scope = trio.CancelScope()
        self._nursery.start_soon(run, live.scope)

    async def _detect(self, repository: Repository, agreed: tuple[str, ...], *, by_agent: bool) -> None:
        live, version = self._of(key_of(repository)), None
        unproved, tried = tuple[str, ...](), dict[str, Checked]()
        helper = self._complete(repository, {}).models.get("helper", ModelRow())
        scope = live.scope

        def tell(text: str) -> None:
            if not scope.cancel_called:
                live.tell(text)

        try:
            async with self._around.open_prover("profile-detect", repository, by_agent) as prover:
                folders = [one.folder for one in prover.installs]
                files = await trio.to_thread.run_sync(read_files, repository.top, folders)
                candidates = await trio.to_thread.run_sync(find_candidates_untrusted, files)
                detection = Detection(
                    prover, files, candidates, self.record(repository).used, agreed, helper, tell, by_agent
                )
                # Then other commands can pass too, which nobody has seen.
                agreed = () if prover.has_sandbox else agreed
                if not (unproved := detection.needs_yes()):
                    version, tried = await detection.run(self._around.now_ms), detection.tried
            trouble = detection.why_none()
        except MeshError as fault:
            trouble = fault.message_and_hint

        def finish(record: Record) -> Record:
            found = version and _with_edits_of(record.used, version)
            record = replace(
                record, proposal=found, unproved=unproved, trouble="" if found or unproved else trouble, tried=tried
            )
            return replace(record, used=found, proposal=None) if found and agreed else _settled(record)

        await self._change(repository, finish)

    async def _find_one_test(self, repository: Repository, files: Files, candidates: Candidates) -> None:
        """Do the last part of a detection whose place a person's check has taken."""
        used = self.record(repository).used

        def finish(found: Version, record: Record) -> Record:
            if record.used.profile != used.profile or not found.profile.test_one:
                return record
            proved = with_proof(record.used, "test_one", found.checked.get("test_one"), 0)
            return replace(record, used=replace(proved, profile=found.profile))

        with suppress(Refused):
            async with self._around.open_prover("profile-detect", repository) as prover:
                detection = Detection(prover, files, candidates, used, (), ModelRow(), lambda _: None)
                await self._change(repository, partial(finish, await detection.with_one_test(used, [])))

    async def _prove_everywhere(self, repository: Repository) -> None:
        """Prove a check that was agreed to on the machines without a sandbox too."""
        profile = self.record(repository).used.profile

        def finish(checked: Checked, record: Record) -> Record:
            is_news = checked.on and record.used.profile.check == profile.check
            return (
                replace(record, used=with_proof(record.used, "check", checked, self._around.now_ms()))
                if is_news
                else record
            )

        with suppress(Refused):
            async with self._around.open_prover("profile-detect", repository) as prover:
                await self._change(repository, partial(finish, await prover.prove("check", profile, is_agreed=True)))


def _with_lost(seen: Version, lost: str, record: Record) -> Record:
    if record.used.profile.check != seen.profile.check:
        return record
    return replace(record, used=replace(record.used, lost=lost, is_read_as_yaml=True))


def _with_models(version: Version, rows: dict[str, ModelRow]) -> Version:
    return replace(version, profile=replace(version.profile, models=rows))


def _settled(record: Record) -> Record:
    """Take a proposal that changes no row without a review."""
    if record.proposal is None or changed_keys(record):
        return record
    return replace(record, used=record.proposal, proposal=None)


def _with_edits_of(used: Version, found: Version) -> Version:
    """Add what a person changed while the detection ran."""
    profile = replace(found.profile, models=used.profile.models)
    for key in used.edited:
        profile = with_value(profile, key, getattr(used.profile, key, ""))
    return replace(found, profile=profile, edited=used.edited)
