"""``job start --on``: a job goes to another machine with its tree, and its branch comes back for ``accept``.

The other machine keeps the tree in a private repository without a checkout, which later jobs on the same repository
share.
"""

from __future__ import annotations

import math
import os
import re
import tempfile
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import cast

import msgspec
import trio
from msgspec import Struct

from mesh.base.codec import Malformed
from mesh.base.crypto import digest
from mesh.base.errors import MeshError, OurFault, Refused, Unreachable
from mesh.base.names import base32
from mesh.base.ports import Channel, Member
from node.base import replies
from node.base.agents.catalog import JOB_AGENTS
from node.base.config.policy_rules import NO_CAPS
from node.base.git.bare import make_bare
from node.base.git.command import GitFailed
from node.base.git.tree_check import is_commit_id
from node.base.git.unpack import count_tree, index_pack, read_chunks
from node.base.messages.agents import AgentSpec
from node.base.messages.jobs import GIVE, JOB_MESSAGES, JobEnd
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.base.messages.tasks import KIND_AGENT, KIND_RUN, TaskSpec
from node.base.peers.purposes import PURPOSE_JOBS
from node.base.peers.remote_calls import NoJobs, open_call, receive_parts, receive_reply, send_document, send_parts
from node.base.system.remove import remove_folder
from node.jobs.branch.base import Base, updated_base
from node.jobs.branch.inspection import PATHS_MAX
from node.jobs.branch.refs import JobRefs
from node.jobs.plan.checks import check_graph
from node.jobs.plan.render import to_toml
from node.jobs.service.jobs import Jobs
from node.jobs.service.start import PARALLEL_MAX, Brief, StartRequest
from node.jobs.service.store import Change, Json, Origin
from node.jobs.state.events import Order
from node.jobs.state.job import Job
from node.jobs.state.update import Update
from node.tasks import policy as policy
from node.tasks.apply.objects import open_scratch
from node.tasks.requester.files.recipients import require_recipient
from node.tasks.requester.received_objects import check_origin, copy_missing
from node.tasks.requester.send_pack import write_pack
from node.tasks.state.context import TaskContext
from node.tasks.state.result import REFS
from node.undo.store import list_copies

FETCH, UPDATE = "job.fetch", "job.update"
KNOWN_MAX = 16
"""Bases of earlier jobs that the receiver names, so that their objects are not sent again."""
_ID = re.compile(r"[a-z2-7]{26}")


class JobTransfer(Struct, frozen=True):
    """A job on its way to another machine; the paths of its base are empty."""

    job: str
    brief: Brief
    base: Base


def parse_job_transfer_untrusted(args: Json) -> JobTransfer:
    """Check the arguments of ``job.give``; raises Malformed."""
    try:
        transfer = msgspec.convert(args, JobTransfer)
    except (msgspec.MsgspecError, RecursionError):
        raise Malformed("this is no job") from None
    base, plan = transfer.base, transfer.brief.plan
    is_named = (
        base.project.isprintable()
        and len(base.project.encode()) <= 200
        and len(base.identity) <= 32
        and re.fullmatch(r"([0-9a-f]{32})?", base.repository_id)
    )
    is_bounded = (
        len(transfer.brief.text) <= PROMPT_BYTES_MAX
        and 0 < (transfer.brief.parallel or 1) <= PARALLEL_MAX
        and 0 < (transfer.brief.budget_usd or 1) < math.inf
    )
    if not (is_bounded and _ID.fullmatch(transfer.job) and is_commit_id(base.commit) and is_named) or (
        plan is not None and check_graph(plan)
    ):
        raise Malformed("this job is not valid")
    return transfer


@dataclass(slots=True)
class Handover:
    """Both ends.

    Attributes:
        folder: Holds the private repositories.
    """

    jobs: Jobs
    folder: Path
    _taking: trio.Lock = field(default_factory=trio.Lock)

    @property
    def _context(self) -> TaskContext:
        return self.jobs.ports.context

    # The machine of the repository -----------------------------------------------------------------------------

    async def give(self, request: StartRequest, member: Member) -> replies.Job:
        """Start a job on another machine; returns it with ``notes`` for the person."""
        id_, base, notes = await self.jobs.prepare(request)
        if request.plan is None or any(step.prompt for step in request.plan.steps):
            there = f"the agents get your personal files and permissions of {member.label}, not those of this machine"
            notes = (*notes, there)
        brief, is_sent = request.brief(), False
        transfer = JobTransfer(id_, brief, msgspec.structs.replace(base, top="", objects=""))
        try:
            async with open_call(
                self._context.channels, member, PURPOSE_JOBS, GIVE, msgspec.to_builtins(transfer)
            ) as channel:
                known = (await receive_reply(channel, member.name)).get("known")
                await self._keep(
                    self.jobs.new_job(id_, brief, base), Origin(base, given_to=base32(member.node)), member
                )
                await self._send_pack(
                    channel,
                    base,
                    base.commit,
                    [one for one in known[:KNOWN_MAX] if isinstance(one, str) and is_commit_id(one)]
                    if isinstance(known, list)
                    else [],
                )
                is_sent = True
                return cast("replies.Job", await receive_reply(channel, member.name)) | {"notes": list(notes)}
        except (MeshError, trio.Cancelled) as error:
            if is_sent and isinstance(error, Unreachable):
                raise Unreachable(
                    f"{member.label} has not confirmed job {id_[:12]}, and may run it",
                    hint=f"hivemesh job show {id_[:12]}",
                ) from None
            if not is_sent or isinstance(error, MeshError):
                with trio.CancelScope(shield=True):
                    await self.jobs.ports.store.delete(id_)
                    await self.jobs.forget_base(id_, base)
            raise

    async def _keep(self, job: Job, origin: Origin, member: Member) -> None:
        summary = self.jobs.summary(job, origin) | {
            "node": base32(member.node),
            "name": member.name,
            "given_to": origin.given_to,
            "reachable": False,
        }
        await self.jobs.ports.store.put(
            Change(
                job.id,
                int(job.created * 1000),
                origin,
                msgspec.json.encode(job),
                summary,
                ended_ms=self._context.now_ms(),
            )
        )

    async def fetch(self, id_: str, origin: Origin, member: Member) -> Job:
        """Bring the branch of a job that was given away into its repository, and return the job."""
        base = origin.base
        refs = JobRefs(self._context, Path(base.top), id_)
        await refs.lend()
        async with open_call(self._context.channels, member, PURPOSE_JOBS, FETCH, {"job": id_}) as channel:
            try:
                job = msgspec.convert(await receive_reply(channel, member.name), Job)
            except msgspec.MsgspecError:
                raise Malformed(f"the job from {member.label} cannot be read") from None
            # Only a base that this machine has sent counts, or the other could name any commit of the repository.
            if f"sent/{job.head}-{job.base}" in await refs.own("sent"):
                base = updated_base(base, job)
            if (job.id, job.base, job.head or base.head) != (id_, base.commit, base.head) or not is_commit_id(job.line):
                raise Malformed(f"{member.label} has sent another job")
            await self._take_pack(receive_parts(channel), base, job.line, sent=base.commit)
        await refs.change([f"update {refs.prefix}line {job.line}", f"update {refs.prefix}base {job.base}"])
        await self._keep(job, msgspec.structs.replace(origin, base=base), member)
        return job

    async def send_update(self, id_: str, base: Base, update: Update, member: Member) -> replies.Job:
        """Send a job that was given away its rebased branch; returns the job."""
        await require_recipient(self._context, member.node, Path(base.top))
        refs = JobRefs(self._context, Path(base.top), id_)
        await refs.change([f"update {refs.prefix}sent/{update.head}-{update.base} {update.base}"])
        await refs.lend()
        args = {"job": id_, "update": msgspec.to_builtins(update)}
        async with open_call(self._context.channels, member, PURPOSE_JOBS, UPDATE, args) as channel:
            await receive_reply(channel, member.name)
            await self._send_pack(channel, base, update.commit, [update.line])
            return cast("replies.Job", await receive_reply(channel, member.name))

    # The machine that runs the job -----------------------------------------------------------------------------

    async def take(self, channel: Channel, sender: Member, args: Json) -> replies.Job:
        """Receive a job, and start it or ask a person, as this machine's policy says for the sender's tasks."""
        transfer, jobs = parse_job_transfer_untrusted(args), self.jobs
        is_asked = self._is_asked(transfer, sender)
        jobs.check_room()
        jobs.check_not_held(transfer.brief, transfer.base.project)
        async with self._taking:
            if jobs.ports.store.find(transfer.job):
                raise Refused("this job is here already", reason="exists")
            base = await self._repository(transfer.base, sender)
            refs = JobRefs(self._context, Path(base.top), transfer.job)
            bases = [commit for ref, commit in (await refs.read(f"{REFS}job")).items() if ref.endswith("/base")]
            await send_document(channel, {"result": {"known": list(dict.fromkeys(bases))[:KNOWN_MAX]}})
            await self._take_pack(receive_parts(channel), base, base.commit)
            try:
                await refs.change(
                    [
                        *(f"update {refs.prefix}{name} {base.commit}" for name in ("base", "line")),
                        f"update HEAD {base.commit}",
                    ]
                )
                if not is_asked:  # The sender's user has agreed, as for a task.
                    await jobs.ports.work.agree_setup(Path(base.top), base.commit)
                text = to_toml(transfer.brief.plan) if transfer.brief.plan else transfer.brief.text
                return await jobs.create(
                    transfer.job,
                    transfer.brief,
                    Origin(
                        base, given_by=base32(sender.node), approval=text if is_asked else "", is_unasked=not is_asked
                    ),
                )
            except BaseException:
                with trio.CancelScope(shield=True):
                    await jobs.forget_base(transfer.job, base)
                raise

    async def take_update(self, channel: Channel, sender: Member, id_: str, args: Json) -> replies.Job:
        """Receive the rebased branch of a job from the machine that gave it, and have the job take it in."""
        try:
            update = msgspec.convert(args.get("update"), Update)
        except msgspec.MsgspecError:
            raise Malformed("this is no update of a job") from None
        commits = (update.line, update.head, update.base, update.start, update.commit)
        if not all(map(is_commit_id, commits)) or len(update.conflicts) > PATHS_MAX:
            raise Malformed("this update of a job is not valid")
        with self.jobs.using(id_) as run:
            base = run.origin.base
            if run.origin.given_by != base32(sender.node):
                raise Refused("only the machine that gave a job can update it", reason="not_given")
        # The yes to the job covered neither these files nor, perhaps, an agent.
        if self._is_asked(JobTransfer(id_, Brief("an update"), base), sender):
            raise Refused(
                f"{self._context.directory.me.name} runs no new files of {sender.label} without asking",
                reason="policy",
                hint=f"to merge it yourself, put it on a branch: hivemesh job accept {id_[:12]} --into NEW-BRANCH",
            )
        await send_document(channel, {"result": {}})
        await self._take_pack(receive_parts(channel), base, update.commit)
        await JobRefs(self._context, Path(base.top), id_).keep(update.commit)
        return await self.jobs.order(id_, Order(verb="update", update=update))

    def may_start_agents(self, sender: Member, base: Base) -> bool:
        """Tell whether a machine could start any job on a repository here without a question."""
        try:
            return not self._is_asked(JobTransfer("", Brief("a goal"), base), sender)
        except Refused:
            return False

    def _is_asked(self, transfer: JobTransfer, sender: Member) -> bool:
        """Apply the policy to each kind of task that a job may have; raises Refused."""
        context, base, plan = self._context, transfer.base, transfer.brief.plan
        steps = plan.steps if plan else ()
        has_agents = transfer.brief.is_planned or any(
            step.prompt or any(one.kind == "agent" for one in step.verify) for step in steps
        )
        agents = [
            None,
            *(
                AgentSpec(name, "-")
                for name in sorted({*JOB_AGENTS, *(step.agent for step in steps if step.agent)})
                if has_agents
            ),
        ]
        repository, me, is_asked = bytes.fromhex(base.repository_id) or None, context.directory.me, False
        for agent in agents:
            spec = TaskSpec(
                KIND_AGENT if agent else KIND_RUN,
                (),
                base.project,
                repository,
                base.commit,
                context.settings.timeout_s,
                agent=agent,
            )
            verdict = policy.decide(context.settings, me, sender, spec, sandbox=context.sandbox != "none")
            if isinstance(verdict, policy.Deny):
                raise Refused(verdict.detail, reason=verdict.reason)
            if verdict.caps != NO_CAPS:
                raise Refused(
                    f"the policy of {me.name} limits the tasks of {sender.label}, and a whole job would escape that",
                    reason="policy",
                    hint="run it without --on",
                )
            is_asked |= isinstance(verdict, policy.Ask)
        return is_asked

    async def _repository(self, base: Base, sender: Member) -> Base:
        """Return a base with the paths of its private repository, whose folder has the project's name."""
        key = digest(
            sender.node, base.repository_id.encode(), base.project.encode(), b"%d" % len(base.commit), size=8
        ).hex()
        top = self.folder / key / (base.project.replace("/", "_").lstrip(".") or "project")
        try:
            top.mkdir(mode=0o700, parents=True, exist_ok=True)
        except OSError as error:
            raise OurFault(f"the repository of the job cannot be created: {error.strerror}") from None
        await self._context.isolated_git.run(
            ["init", "-q", "--template=", f"--object-format={'sha256' if len(base.commit) == 64 else 'sha1'}"], cwd=top
        )
        return msgspec.structs.replace(
            base, top=str(top), objects=str(top / ".git" / "objects"), branch="", head=base.commit
        )

    async def send_branch(self, channel: Channel, sender: Member, id_: str) -> None:
        """Send a job and its branch to the machine that gave it."""
        with self.jobs.using(id_) as run:
            job, origin = run.job, run.origin
        if origin.given_by != base32(sender.node):
            raise Refused("only the machine that gave a job can fetch it", reason="not_given")
        if job.state == "discarded":
            raise Refused(f"job {id_[:12]} was discarded", reason="discarded")
        await send_document(channel, {"result": msgspec.to_builtins(job)})
        await self._send_pack(channel, origin.base, job.line, [job.base])

    async def sweep(self) -> None:
        """Delete the private repositories without jobs, unless a set-aside job needs one to come back."""
        async with self._taking:
            needed = {copy.path for copy in await trio.to_thread.run_sync(list_copies, str(self._context.undo_dir))}
            for top in await trio.to_thread.run_sync(lambda: list(self.folder.glob("*/*"))):
                with suppress(GitFailed):
                    if str(top.resolve()) not in needed and not await JobRefs(self._context, top, "").read(
                        f"{REFS}job"
                    ):
                        await remove_folder(top.parent)

    # Packs -----------------------------------------------------------------------------------------------------

    async def _send_pack(self, channel: Channel, base: Base, commit: str, known: Sequence[str]) -> None:
        async with open_scratch(self._context) as scratch:
            make_bare(scratch / "out", sha256=len(commit) == 64, alternates=[Path(base.objects)])
            with tempfile.TemporaryFile(dir=scratch) as pack:
                if commit not in known:
                    await write_pack(
                        self._context.isolated_git, scratch / "out", commit, pack.fileno(), map(bytes.fromhex, known)
                    )
                async with aclosing(read_chunks(pack.fileno(), 0)) as chunks:
                    async for chunk in chunks:
                        await send_parts(channel, chunk)
        await channel.send(JOB_MESSAGES.encode(JobEnd()))

    async def _take_pack(self, parts: AsyncGenerator[bytes, None], base: Base, commit: str, *, sent: str = "") -> None:
        """Check a pack apart from the repository, and add its objects; with ``sent`` they may only build on that
        commit.
        """
        context, git, size = self._context, self._context.isolated_git, 0

        async def counted() -> AsyncGenerator[bytes, None]:
            nonlocal size
            async for part in parts:
                size += len(part)
                yield part

        try:
            async with open_scratch(context) as scratch, aclosing(parts), aclosing(counted()) as chunks:
                back = scratch / "in"
                make_bare(back, sha256=len(commit) == 64, alternates=[Path(base.objects)])
                await index_pack(git, back, chunks)
                if sent:
                    await check_origin(git, back, sent, [commit], size)
                await count_tree(git, back, commit)
                await copy_missing(
                    git, context.own_git, back, Path(base.top), [commit, *(("--not", sent) if sent else ())]
                )
        except NoJobs:
            raise Malformed("the tree of the job has not arrived") from None
        except GitFailed as failed:
            raise Refused(f"the tree of the job is not valid: {failed.message}", reason="bad_tree") from None
        except OSError as error:
            raise OurFault(
                f"the tree of the job cannot be stored: {os.strerror(error.errno or 0)}", hint="check the disk"
            ) from None
