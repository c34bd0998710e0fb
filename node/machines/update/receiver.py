"""The machine that is updated: decides about offers, asks a person, stages the version, stops the node for its trial,
and reports the end.
"""

from __future__ import annotations

import logging
import math
import os
import shutil
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING

import trio

from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import MeshError, OurFault, Refused
from mesh.base.names import NodeId, fingerprint_text
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Directory, Incoming, Member
from node import VERSION
from node.base.features import Node
from node.base.home.paths import Home
from node.base.messages.update import (
    CHUNK_BYTES,
    UPDATE_MESSAGES,
    WHEEL_BYTES_MAX,
    UpdateChunk,
    UpdateOffer,
    UpdateReply,
    UpdateReport,
)
from node.base.peers.channels import Conversation, expected
from node.base.peers.rights import INSTALL, may, roles_for
from node.base.system.build import BUILD, compare, label, read_build
from node.base.system.files import read_plain
from node.base.wakeup import Wakeup
from node.inbox.sources.questions import NodeQuestions, Proposal
from node.machines.update.attempt import (
    ENDS,
    WAITING,
    WHEEL,
    Attempt,
    read_attempt,
    short_reason,
    update_path,
    write_attempt,
    write_update_file,
)
from node.machines.update.databases import check_room, discard_copies
from node.machines.update.installation import Installation
from node.machines.update.remote import send_report
from node.machines.update.restart import ask_restart

if TYPE_CHECKING:
    from node.machines.update.package import Package

KEPT_MS = 7 * 86_400_000
"""Time for which an offer waits in the inbox, a report for its machine, and a failure stays a warning."""
LOOK_S = 5.0
"""Seconds between two looks at a waiting offer or report."""
RUNNING = label(VERSION, BUILD)
_KEY = "update"
_log = logging.getLogger(__name__)


def _now_ms() -> int:
    return read_clock().wall_ms


def _read_wheel(content: bytes) -> Package:
    from node.machines.update.package import read_wheel_untrusted

    return read_wheel_untrusted(content)


@dataclass(eq=False)
class Receiver:
    """Takes offers, one at a time."""

    node: Node
    home: Home
    directory: Directory
    box: NodeQuestions
    installation: Installation = field(default_factory=Installation)

    def __post_init__(self) -> None:
        self.last = read_attempt(self.home)
        self._waiting = read_attempt(self.home, WAITING)
        self._mark = self.installation.read_mark()
        self._stamp = self.installation.read_stamp() if BUILD else None
        self._turn = trio.Lock()
        self._changed = Wakeup()
        self._accepted: tuple[Attempt, Package, int] | None = None
        if (last := self.last) is not None and last.state == "started":
            is_in = last.offer == self._mark
            self._store(
                last.ended(
                    "updated" if is_in else "failed",
                    "" if is_in else "the node stopped before the update was done",
                    _now_ms(),
                )
            )

    def is_superseded(self) -> bool:
        """Tell whether the node of another home has updated the installation under this one."""
        return self.installation.read_mark() not in ("", self._mark) and not self.installation.plan_file.exists()

    def restart(self) -> None:
        """Restart the node with the installed version."""
        _log.info("restarting, because the installation was updated")
        ask_restart(self.home)
        self.node.end()

    def judge(self, sender: Member, offer: UpdateOffer) -> UpdateReply:
        """Reply to an announcement."""
        if self.is_superseded():
            return UpdateReply("restarting")
        if offer.build == BUILD:
            return UpdateReply("same")
        self._check(sender)
        if not offer.older and compare(RUNNING, offer.version) == "newer":
            raise Refused(f"it has the newer version {RUNNING}; to go back all the same, add --older", reason="newer")
        return UpdateReply("ready")

    def _check(self, sender: Member | None) -> None:
        if not (answer := may(INSTALL, self.directory.me, sender, self.node.live.rights())):
            raise Refused(
                "the machine that offered this is no longer one of yours"
                if answer.reason == "role"
                else answer.message,
                reason="policy",
            )
        if self._accepted is not None:
            raise Refused("another update is under way", reason="busy")
        self.installation.check()
        if self._is_outdated():
            raise Refused(
                "its installation has changed since its node started; restart the node there", reason="changed"
            )

    def _is_unasked(self, sender: Member | None) -> bool:
        return sender is not None and self.node.live.rights().for_machine(sender.node).updates == "mine"

    def _is_outdated(self) -> bool:
        """Tell whether an installer has put other files under this process."""
        return self._stamp is not None and self.installation.read_stamp() != self._stamp and read_build() != BUILD

    async def take(self, sender: Member, offer: UpdateOffer, wheel: bytes) -> UpdateReply:
        """Start an update, or put it into the inbox in place of an earlier one."""
        async with self._turn:
            package = await trio.to_thread.run_sync(_read_wheel, wheel)
            if (package.version, package.build) != (offer.version, offer.build):
                raise Refused("the wheel is not the announced one", reason="invalid")
            self._check(self.directory.member(sender.node))
            attempt = Attempt(
                offer.offer.hex(),
                sender.node.hex(),
                sender.name,
                RUNNING,
                package.label,
                package.digest,
                "asked",
                at_ms=_now_ms(),
            )
            if self._is_unasked(sender):
                await self._accept(attempt, package)
                return UpdateReply("started")
            with trio.CancelScope(shield=True):
                self._drop_waiting()
                await trio.to_thread.run_sync(write_update_file, self.home, WHEEL, wheel)
                await trio.to_thread.run_sync(write_attempt, self.home, attempt, WAITING)
                self._waiting = attempt
                self._changed.set()
                asked = UpdateReply("asked", (await self._ask(attempt, package))[:12])
            return asked

    async def _ask(self, attempt: Attempt, package: Package) -> str:
        """Open the item. It is a proposal, so only a person on this machine can accept it."""
        from node.machines.update.stage import added_requirements

        sender = self._sender(attempt)
        added = added_requirements(self.installation, package)
        lines = [
            f"from     {attempt.name}" + (f", key {fingerprint_text(sender.public_key)}" if sender else ""),
            f"now      {RUNNING}",
            f"then     {attempt.after}" + ", an older version" * (compare(attempt.after, RUNNING) == "older"),
            f"sha256   {package.digest}",
            *(f"needs    {requirement}" for requirement in added),
            "This code will run as you, without a sandbox.",
            f"Allow it only if you started this update on {attempt.name}, and it printed this sha256.",
        ]
        hint = "To take all updates of your machines unasked: hivemesh machine trust --updates mine"
        what = f"{attempt.name} offers to update this machine to {attempt.after}"
        text = "\n".join([*lines, hint])
        return await self.box.ask_person(Proposal(_KEY, what, text, partial(self._settle, attempt), hints=(hint,)))

    def _sender(self, attempt: Attempt) -> Member | None:
        return self.directory.member(NodeId(bytes.fromhex(attempt.sender)))

    async def _read_waiting(self, attempt: Attempt) -> Package:
        package = await trio.to_thread.run_sync(
            lambda: _read_wheel(read_plain(update_path(self.home, WHEEL), WHEEL_BYTES_MAX) or b"")
        )
        if package.digest != attempt.digest:
            raise Refused("the stored wheel has changed; offer the update again", reason="changed")
        return package

    async def _settle(self, attempt: Attempt, allowed: bool) -> str:
        async with self._turn:
            if self._waiting != attempt:
                raise Refused("another offer has replaced this one; look again: hivemesh inbox", reason="changed")
            if not allowed:
                self._drop_waiting()
                await self._put(attempt.ended("declined", "a person denied it", _now_ms()))
                return ""
            try:
                package = await self._read_waiting(attempt)
                self._check(self._sender(attempt))
                if not any(member.linked for member in self.directory.members()):
                    raise Refused(
                        "no other machine is linked, so the new version cannot show that it links; allow this later",
                        reason="unlinked",
                    )
                await self._accept(attempt, package)
            except OSError as error:
                raise OurFault(f"the update cannot begin: {error}") from None
            return "the node restarts twice, and tasks keep running; `hivemesh status` shows the result"

    async def _accept(self, attempt: Attempt, package: Package) -> None:
        lock = self.installation.lock()
        try:
            if self.installation.plan_file.exists() or self.is_superseded():
                raise Refused(
                    "another update of its installation has not ended; run `hivemesh status` there, then try again",
                    reason="busy",
                )
            await trio.to_thread.run_sync(
                write_attempt, self.home, attempt := replace(attempt, state="started", at_ms=_now_ms())
            )
        except BaseException:
            os.close(lock)
            raise
        self._drop_waiting()
        self.last, self._accepted = attempt, (attempt, package, lock)
        self.node.journal.record("update.started", **_fields(attempt))
        self._changed.set()

    def _drop_waiting(self) -> None:
        self._waiting = None
        self.box.withdraw(_KEY)
        for name in (WAITING, WHEEL):
            with suppress(OSError):
                update_path(self.home, name).unlink()

    async def _put(self, attempt: Attempt) -> None:
        """Replace the last attempt; the caller holds ``_turn``."""
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(self._store, attempt)
        self._changed.set()

    def _store(self, attempt: Attempt) -> None:
        try:
            write_attempt(self.home, attempt)
        except OSError as error:
            _log.warning("the result of an update cannot be stored: %s", error)
        self.last = attempt

    async def run(self) -> None:
        """Carry out accepted updates, keep a waiting one in the inbox, and report ends, until cancelled."""
        await trio.to_thread.run_sync(self._remove_leftovers)
        pause_s = 0.1
        try:
            while True:
                if self._accepted is not None and await self._prepare(*self._accepted):
                    await trio.sleep_forever()
                is_open = [await self._keep_waiting(), await self._report()]
                pause_s = min(LOOK_S, 1.5 * pause_s) if any(is_open) else 0.1
                await self._changed.wait(pause_s if any(is_open) else math.inf)
        finally:
            if self._accepted is not None and not self.installation.plan_file.exists():
                self._abandon(self._accepted[2])
                self._accepted = None

    def _remove_leftovers(self) -> None:
        """Delete what a killed update has left."""
        if self.installation.plan_file.exists():
            return
        discard_copies(self.home)
        if BUILD and self.installation.work.exists():
            with suppress(Refused, OSError):
                self._abandon(self.installation.lock(), keeps_plan=True)

    def _abandon(self, lock: int, *, keeps_plan: bool = False) -> None:
        if not (keeps_plan and self.installation.plan_file.exists()):
            shutil.rmtree(self.installation.work, ignore_errors=True)
        os.close(lock)

    async def _prepare(self, attempt: Attempt, package: Package, lock: int) -> bool:
        """Stage a version and stop the node for its trial; returns False if that failed, and then nothing
        has changed.
        """
        from node.machines.update.stage import stage
        from node.machines.update.trial import write_plan

        try:
            check_room(self.home)
            await stage(self.installation, package, attempt.offer)
            await trio.to_thread.run_sync(write_plan, self.installation, self.home, attempt.offer, package.build)
            ask_restart(self.home, lock)
        except (MeshError, OSError, ValueError) as error:
            async with self._turn:
                self._accepted = None
                self._abandon(lock)
                await self._put(attempt.ended("failed", str(error), _now_ms()))
            return False
        _log.info("stopping for the trial of %s", attempt.after)
        self.node.end()
        return True

    async def _keep_waiting(self) -> bool:
        """Ask about the stored offer until it is invalid or needs no answer any more; returns whether one waits."""
        async with self._turn:
            if (attempt := self._waiting) is None:
                return False
            try:
                self._check(self._sender(attempt))
                if attempt.before != RUNNING or _now_ms() > attempt.at_ms + KEPT_MS:
                    raise Refused(
                        "nobody answered" if attempt.before == RUNNING else "its version has changed since the offer"
                    )
                if self._is_unasked(self._sender(attempt)) and any(
                    member.linked for member in self.directory.members()
                ):
                    await self._accept(attempt, await self._read_waiting(attempt))
                elif self.box.id_of(_KEY) is None:
                    await self._ask(attempt, await self._read_waiting(attempt))
            except (MeshError, OSError) as error:
                self._drop_waiting()
                await self._put(attempt.ended("declined", str(error), _now_ms()))
            return self._waiting is not None

    async def _report(self) -> bool:
        """Write the latest end into the journal, and tell its sender; returns whether that is still to do."""
        async with self._turn:
            if (last := self.last) is None or last.state not in ENDS or last.reported:
                return False
            if not last.noted:
                self.node.journal.record("update.done" if last.state == "updated" else "update.failed", **_fields(last))
                await self._put(last := replace(last, noted=True))
        sender = self._sender(last)
        if sender is None or not sender.is_in or _now_ms() > last.at_ms + KEPT_MS:
            return False
        report = UpdateReport(bytes.fromhex(last.offer), last.after, last.state, last.reason)
        if sender.state == "live" and await send_report(self.node.channels, sender.node, report):
            async with self._turn:
                if self.last == last:
                    await self._put(replace(last, reported=True))
        return True

    def warnings(self) -> list[str]:
        """Say that the node needs a restart, or that an update did not work, until another version runs or a week has
        passed.
        """
        if self._is_outdated():
            return [
                f"the node still runs {RUNNING}, but another version is installed now; restart it: "
                "hivemesh down, then hivemesh up -d"
            ]
        last = self.last
        if (
            last is None
            or last.state not in ("taken_back", "failed")
            or last.before != RUNNING
            or _now_ms() > last.at_ms + KEPT_MS
        ):
            return []
        return [
            f"the update to {last.after} from {last.name} {'failed' if last.state == 'failed' else 'was taken back'}: "
            f"{last.reason}"
        ]

    def describe(self) -> dict[str, object] | None:
        """Return the field ``update`` of ``status``."""
        return None if self.last is None else {**_fields(self.last), "at": rfc3339(self.last.at_ms)}


def _fields(attempt: Attempt) -> dict[str, object]:
    return {
        "state": attempt.state,
        "from": attempt.before,
        "to": attempt.after,
        "by": attempt.name,
        "sha256": attempt.digest,
        "reason": attempt.reason or None,
    }


async def answer_request(
    receiver: Receiver, note: Callable[[Member, UpdateReport], Awaitable[None]], incoming: Incoming
) -> None:
    """Receive an offer or a report of another machine of the owner."""
    conversation = Conversation(incoming.channel, UPDATE_MESSAGES)

    async def reply_to() -> UpdateReply:
        sender = receiver.directory.member(incoming.channel.peer)
        if sender is None or not sender.is_in_fleet:
            return UpdateReply("refused", "updates are only for machines of the same owner")
        request = UPDATE_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if isinstance(request, UpdateReport):
            await note(sender, request)
            return UpdateReply("noted")
        if sender.roles.isdisjoint(roles_for(INSTALL)):
            return UpdateReply("refused", "only machines with the role member can offer an update")
        offer = expected(UpdateOffer, request)
        if (verdict := receiver.judge(sender, offer)).state != "ready":
            return verdict
        await conversation.send(verdict)
        return await receiver.take(
            sender, offer, await conversation.receive_bytes(UpdateChunk, offer.size, CHUNK_BYTES)
        )

    try:
        reply = await reply_to()
    except (MeshError, OSError) as error:
        reply = UpdateReply("refused", short_reason(str(error)))
    await conversation.send(reply)
