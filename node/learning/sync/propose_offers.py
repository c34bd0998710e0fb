"""Shows waiting offers as proposals in the inbox, and applies the answers."""

from __future__ import annotations

import shlex
from contextlib import suppress
from functools import partial

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.names import NodeId
from mesh.base.ports import Directory
from node.base.wakeup import Wakeup
from node.inbox.sources.questions import NodeQuestions, Proposal, QuestionGroup
from node.learning.sync.offer import RULES, decode_offer_untrusted
from node.learning.sync.received import Received

SHOWN_MAX = 5
"""Offers in the inbox at once; the others follow as these are answered."""
HOURLY_MAX = 300
"""Offers of one machine in an hour; further ones are refused."""


class OfferProposer:
    """Keeps the inbox in step with the waiting offers; ``lock`` guards all changes to Claude Code's files."""

    def __init__(self, received: Received, box: NodeQuestions, directory: Directory, lock: trio.Lock) -> None:
        self._received = received
        self._asked = QuestionGroup(box)
        self._directory = directory
        self._lock = lock
        self._shown: dict[str, Proposal] = {}
        self._arrivals: dict[NodeId, list[float]] = {}
        self._changed = Wakeup()

    async def run(self) -> None:
        """Open the stored offers, and again after each change, until cancelled."""
        while True:
            async with self._lock:
                await self._show()
            await self._changed.wait()

    def wake(self) -> None:
        """Compare the shown offers with the files and members again."""
        if self._shown:
            self._changed.set()

    async def take(self, sender: NodeId, data: bytes) -> bool:
        """Validate, store and show an offer; False if it would change nothing."""
        if sender.hex() not in self._senders():
            raise Refused("offers are only for machines of the same owner", reason="policy")
        recent = self._arrivals[sender] = [
            at for at in self._arrivals.get(sender, ()) if at > trio.current_time() - 3600
        ]
        if len(recent) >= HOURLY_MAX:
            raise Refused(f"more than {HOURLY_MAX} offers in an hour", reason="limit")
        recent.append(trio.current_time())
        async with self._lock:
            with trio.CancelScope(shield=True):
                differs = await trio.to_thread.run_sync(
                    lambda: self._received.take(sender, decode_offer_untrusted(data))
                )
                await self._show()
        return differs

    def _senders(self) -> dict[str, str]:
        return {member.node.hex(): member.name for member in self._directory.members() if member.is_in_fleet}

    async def _show(self) -> None:
        self._shown = await trio.to_thread.run_sync(self._proposals, self._senders())
        await self._asked.show(self._shown.values())

    def _proposals(self, senders: dict[str, str]) -> dict[str, Proposal]:
        """Build the proposals, those already shown first; an offer that changes nothing, or whose sender is out, is
        deleted.
        """
        found: dict[str, Proposal] = {}
        waiting = self._received.waiting
        for key in sorted(waiting.listed(), key=lambda key: key not in self._shown):
            if len(found) >= SHOWN_MAX:
                break
            offer, sender, text = waiting.get(key), senders.get(key.partition("-")[0]), ""
            try:
                if offer and sender and (preview := self._received.preview(offer)).changes:
                    text = preview.text
            except Refused as error:
                text = f"# This cannot be applied now: {error.message}"
            if offer and text:
                what = f"{sender} offers {'permissions' if offer.name == RULES else offer.name} for Claude Code"
                found[key] = Proposal(
                    f"offer {key}",
                    what,
                    text,
                    partial(self._settle, key, offer.name, text),
                    form="diff",
                    published=False,
                )
            elif offer:
                with suppress(MeshError):
                    waiting.put(key, None)
        return found

    async def _settle(self, key: str, name: str, shown: str, accepted: bool) -> str:
        async with self._lock:
            try:
                if not accepted:
                    await trio.to_thread.run_sync(self._received.waiting.put, key, None)
                    return ""
                if key.partition("-")[0] not in self._senders():
                    raise Refused("the machine that offered this is no longer in the mesh", reason="policy")
                await trio.to_thread.run_sync(self._received.accept, key, shown)
                return f"written; to put the old content back: hivemesh lesson sync --undo {shlex.quote(name)}"
            finally:
                self._changed.set()
