"""Declaration and handlers of ``lesson sync`` and ``lesson export --claude``."""

from __future__ import annotations

import os
import shlex
from collections.abc import Collection
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import NOT_FOUND, Refused, Usage
from mesh.base.ids import find_by_id
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from node.base import replies
from node.base.agents.extras import LIBRARY_AGENT
from node.base.features import Feature, Node
from node.base.home.paths import EXPORTS_FOLDER
from node.base.operations.call import Call
from node.base.operations.checks import Check
from node.base.operations.operation import Operation
from node.base.operations.server import HandlerOf
from node.base.peers.machine_names import find_machine
from node.base.peers.purposes import PURPOSE_SYNC
from node.base.peers.serving import serve
from node.base.supervisor import Supervisor
from node.base.system.files import read_plain
from node.inbox.feature import INBOX
from node.learning.feature import HIVE
from node.learning.prompts.feature import TEACHER
from node.learning.prompts.same_repository import RepositoryLessons
from node.learning.sync.export import COPIES_MAX, NOTE, Copy, Edit, Exports, Plan
from node.learning.sync.files import FILE_BYTES_MAX, fingerprint
from node.learning.sync.hidden_instructions import can_import, hidden_in, not_imported
from node.learning.sync.offer import OFFERS_MAX, collect
from node.learning.sync.propose_offers import OfferProposer
from node.learning.sync.received import Received
from node.learning.sync.remote import receive_offer, send_offers
from node.sessions.transcripts.workspace import read_identified_place
from node.tasks.feature import TASKS
from node.tasks.state.context import MEMBERSHIP_KINDS


class SyncHandlers:
    """Handlers of the commands that change Claude Code's files; each shows a plan, and writes when it gets that plan's
    hash back.
    """

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._node = node
        self._teacher = node.get(TEACHER)
        self._git = node.get(TASKS).context.own_git
        self._curator = node.get(HIVE)
        self._replica = node.replica
        self._lock = trio.Lock()
        folder = Path(node.home.data_dir, EXPORTS_FOLDER)
        self._exports = Exports(folder)
        self._received = Received(folder, self._agent_dir)
        self._proposer = OfferProposer(self._received, node.get(INBOX).questions, node.replica, self._lock)
        self._curator.on_forget.append(self.remove_ended)
        node.wrap(replies.LESSON_REMOVE, self.forget)
        node.warnings.append(self.warnings)
        nursery.keep_running("learning", self.run)

    def _agent_dir(self) -> Path:
        return self._node.live.current.agent_folders[LIBRARY_AGENT][0]

    async def run(self) -> None:
        """Receive offers, and remove exported lessons that have ended, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._proposer.run)
            nursery.start_soon(
                serve, self._node.channels, self._replica, PURPOSE_SYNC, partial(receive_offer, self._proposer.take)
            )
            nursery.start_soon(self._follow_members)
            changes = self._curator.changes()
            await self.remove_ended()
            async for _ in changes:
                await self.remove_ended()

    async def _follow_members(self) -> None:
        async for _ in self._replica.changes(MEMBERSHIP_KINDS):
            self._proposer.wake()

    def _has_ended(self, copy: Copy) -> bool:
        view, author = self._curator.view, self._replica.member(NodeId(copy.author))
        deciding = {self._replica.me.node}
        if copy.form == NOTE:
            deciding |= self._teacher.speakers()
        accepting = self._curator.accepting_machines(copy.key, copy.accepted)
        is_withdrawn = bool(copy.accepted) and deciding.isdisjoint(accepting)
        is_expelled = author is not None and author.state == "expelled" and view.lesson(copy.key) is None
        return self._curator.is_forgotten(copy.key) or is_withdrawn or is_expelled

    async def remove_ended(self, forgotten: Collection[bytes] = (), named_here: Collection[str] = ()) -> None:
        """Remove the copies of lessons that are forgotten, no longer accepted, or gone with an expelled machine.

        To remove a deny rule gives a permission, so that needs a person on this machine who named its lesson.
        """
        async with self._lock:
            removable = (copy for _, copy in self._exports.copies() if copy.form != "deny" or copy.lesson in named_here)
            if ended := {copy for copy in removable if copy.key in forgotten or self._has_ended(copy)}:
                await trio.to_thread.run_sync(self._exports.remove, ended)
                self._proposer.wake()

    def warnings(self) -> tuple[str, ...]:
        """Name the files that still have ended lessons."""
        left = (
            {}
            if self._lock.locked()
            else {path: copy for path, copy in self._exports.copies() if self._has_ended(copy)}
        )
        return tuple(_still_in(path, copy) for path, copy in left.items())

    async def checks(self) -> list[Check]:
        """Name the exports that hide a project's instructions from Claude Code, for ``doctor``."""
        checks = []
        for path, receipt in self._exports.receipts.items():
            text = read_plain(path, FILE_BYTES_MAX)
            if text is None or not self._exports.has_created(path):
                continue
            hidden = await hidden_in(self._git, path.parent)
            if missing := not_imported(text.decode(errors="replace"), hidden):
                lessons = " ".join(copy.lesson for copy in receipt.copies)
                fix = f"hivemesh lesson export --claude {lessons} --as md"
                if not can_import(hidden):
                    fix = f"hivemesh lesson export --claude --undo {lessons} && {fix}"
                found = f"Claude Code ignores {', '.join(missing[:3])} since an export created {path}"
                checks.append(Check("lessons", "warn", found, f"cd {shlex.quote(str(path.parent))} && {fix}"))
        return checks

    async def forget(self, forget: HandlerOf[replies.Changes], call: Call) -> replies.Changes:
        """Run ``lesson remove``, and remove the lesson from the files that it was exported to."""
        before = self._exports.copies()
        result = await forget(call)
        await self.remove_ended(
            named_here=[row.get("lesson", "") for row in (result if isinstance(result, list) else [result])]
        )
        left = set(self._exports.copies())
        for path, copy in before:
            if (path, copy) not in left:
                await call.note(f"removed lesson {copy.lesson} from {path}")
            elif self._has_ended(copy):
                await call.warn(_still_in(path, copy))
        return result

    async def _export(self, call: Call) -> object:
        named, confirmed = (
            call.texts("lessons", count_max=COPIES_MAX, bytes_max=64 * COPIES_MAX),
            call.optional_text("plan"),
        )
        async with self._lock:
            plan = await (
                trio.to_thread.run_sync(self._plan_undo, named) if call.flag("undo") else self._plan_export(call, named)
            )
            shown = await trio.to_thread.run_sync(fingerprint, [edit.change for edit in plan.edits])
            if confirmed is not None:
                if confirmed != shown:
                    raise Refused(
                        "a file or a lesson changed after it was shown", reason="changed", hint="run the command again"
                    )
                await trio.to_thread.run_sync(self._exports.apply, plan.edits)
                self._proposer.wake()
        rows = [_row(edit) for edit in plan.edits if edit.change.before != edit.change.after]
        skipped = [{"lesson": lesson, "reason": reason} for lesson, reason in plan.skipped.items()]
        return {
            "files": rows,
            "skipped": skipped,
            "notes": plan.notes,
            "other_file": next(iter(plan.alternatives), None),
            "plan": shown,
            "written": bool(confirmed and rows),
        }

    async def _plan_export(self, call: Call, named: list[str]) -> Plan:
        form, cwd, view = call.optional_text("form"), call.text("cwd", bytes_max=4096), self._curator.view
        if form not in (None, "rules", "md") or not os.path.isabs(cwd) or "\0" in cwd:
            raise Usage("an export needs an absolute folder, and the form rules or md")
        # A text counts as accepted wherever sessions get it; a permission only where it was accepted.
        in_use = {part.key: part for part in await self._teacher.accepted()}
        keys = sorted({*view.accepted, *in_use})
        chosen = map(self._curator.resolve, named) if named else filter(None, map(view.lesson, keys))
        lessons = list({lesson.key: lesson for lesson in chosen}.values())
        for lesson in lessons:
            if part := in_use.get(lesson.key):
                lesson.state, lesson.unit, lesson.author = "accepted", part.unit, part.author
        place = await trio.to_thread.run_sync(read_identified_place, cwd)
        own = RepositoryLessons(self._node.home.gate_dir, place.project or "", place.repository)
        hidden = await hidden_in(self._git, Path(await trio.Path(place.top or cwd).resolve()))
        make_plan = partial(self._exports.plan, into_shared=call.flag("into_shared"))
        plan = await trio.to_thread.run_sync(make_plan, lessons, form, self._agent_dir(), cwd, own.has, hidden)
        if named and plan.skipped:
            raise Refused(
                "; ".join(f"{name} is not exported: {why}" for name, why in plan.skipped.items()),
                reason="not_exportable",
            )
        if not lessons:
            plan.notes.append("no lesson is accepted on this machine; to choose some: hivemesh lesson list")
        return plan

    def _plan_undo(self, named: list[str]) -> Plan:
        copies, keys = [copy for _, copy in self._exports.copies()], set[bytes]()
        for prefix in named:
            found = set(find_by_id("exported lessons", prefix.lower(), (copy.key for copy in copies), base32))
            if not found:
                raise Usage(
                    f"{prefix!r} matches no exported lessons",
                    reason=NOT_FOUND,
                    hint="to list them: hivemesh lesson export --claude --undo --dry-run",
                )
            keys |= found
        return self._exports.plan_removal({copy for copy in copies if not named or copy.key in keys})

    async def _sync(self, call: Call) -> object:
        members = [member for member in self._replica.members() if member.is_in]
        if (to := call.optional_text("to", bytes_max=256)) is not None:
            members = [find_machine(to, [self._replica.me, *members])]
            if not members[0].mine or members[0].node == self._replica.me.node:
                raise Refused(f"{members[0].name} is not another machine of yours", reason="policy")
        else:
            members = [member for member in members if member.is_reader]
        folder, named = self._agent_dir(), call.texts("names", count_max=OFFERS_MAX, bytes_max=256 * OFFERS_MAX)
        exported = {
            copy.text for path, copy in self._exports.copies() if path.parent == folder and copy.form == "allow"
        }
        offers, withheld = await trio.to_thread.run_sync(collect, folder, named, exported)
        machines: list[dict[str, object]] = []

        async def send(member: Member) -> None:
            machines.append(await send_offers(self._node.channels, member, offers))

        async with trio.open_nursery() as nursery:
            for member in members:
                if offers:
                    nursery.start_soon(send, member)
        return {
            "folder": str(folder),
            "offers": list(offers),
            "withheld": [{"name": name, "reason": reason} for name, reason in withheld.items()],
            "machines": sorted(machines, key=lambda row: str(row["name"])),
        }

    async def _undo(self, call: Call) -> object:
        async with self._lock:
            self._proposer.wake()
            return await trio.to_thread.run_sync(
                self._received.undo, call.optional_text("name"), call.optional_text("plan")
            )


def _still_in(path: Path, copy: Copy) -> str:
    return (
        f"lesson {copy.lesson} has ended, but is still in {path}; to remove it: "
        f"hivemesh lesson export --claude --undo {copy.lesson}"
    )


def _row(edit: Edit) -> dict[str, object]:
    old, new = (
        {(copy.lesson, copy.form, copy.text): None for copy in receipt.copies} for receipt in (edit.old, edit.new)
    )
    fields = ("lesson", "form", "text")
    return {
        "file": str(edit.change.path),
        "added": [dict(zip(fields, one, strict=True)) for one in new if one not in old],
        "removed": [dict(zip(fields, one, strict=True)) for one in old if one not in new],
    }


AGENT_FILES: Feature[SyncHandlers] = Feature(
    "learning",
    SyncHandlers,
    operations=(
        Operation("lesson.export.claude", "_export", agents="refused", command="lesson export --claude"),
        Operation("lesson.sync", "_sync", agents="refused"),
        Operation("lesson.sync.undo", "_undo", agents="refused", command="lesson sync --undo"),
    ),
    wraps=(replies.LESSON_REMOVE,),
)
