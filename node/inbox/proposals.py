"""Proposals in the inbox: changes that take effect only after a person on this machine has accepted their text."""

from __future__ import annotations

import secrets
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from functools import partial

import trio

from mesh.base.crypto import digest
from mesh.base.names import NodeId, base32
from node.inbox.call_text import CallText
from node.inbox.item import make_item
from node.inbox.open_items import OpenItem, OpenItems
from node.messages.inbox import PROPOSAL, ItemAdvice, SessionRequest

PROPOSALS_MAX = 12
"""Open proposals of this machine; a further one is not opened."""


@dataclass(frozen=True, slots=True)
class Proposal:
    """A proposed change.

    Attributes:
        key: Its name; another text under the same name replaces it.
        what: One line that describes it.
        text: All that the person accepts. It reaches neither the journal nor agents.
        settle: Applies the yes or no, and returns a note for the person; after a ``MeshError`` the item stays open.
        form: ``text`` or ``diff``.
        published: The owner's other machines list it, and may deny it.
        advice: The evidence for it, which may change while the id stays.
    """

    key: str
    what: str
    text: str
    settle: Callable[[bool], Awaitable[str]]
    project: str = ""
    form: str = "text"
    published: bool = True
    advice: ItemAdvice | None = None


class Proposals:
    """Opens and withdraws proposals. An id follows from the content, so it outlives a restart and never means another text."""

    def __init__(self, items: OpenItems, me: NodeId) -> None:
        self._items = items
        self._me = me

    async def open(self, proposal: Proposal) -> str | None:
        """Open a proposal unless it is open; returns its id, or None if there is no room."""
        texts = (proposal.key, proposal.what, proposal.project, proposal.text)
        content = digest(self._me, *(text.encode(errors="surrogatepass") for text in texts), person=b"hivemesh-propose")
        if (same := self._find(proposal.key)) is not None and same.bound == content:
            same.settle = proposal.settle
            if (same.published, same.item.body.advice) != (proposal.published, proposal.advice):
                same.advise(proposal.advice)
                same.published = proposal.published
                self._items.wake()
            return self.id_of(proposal.key)
        text, request = CallText(proposal.what, proposal.form, proposal.text), SessionRequest(PROPOSAL, "", proposal.project)
        make = partial(make_item, PROPOSAL, "", text, request, nonce=secrets.token_bytes(48), now_ms=self._items.now_ms())
        item = await trio.to_thread.run_sync(make)
        guessable = item.request.withheld == "secret" and proposal.published
        item = replace(item, body=replace(item.body, request=item.body.request if guessable else content[:16], advice=proposal.advice))
        self.withdraw(proposal.key)
        if sum(one.settle is not None for one in self._items) < PROPOSALS_MAX:
            self._items.add(OpenItem(item, ("", proposal.key), bound=content, settle=proposal.settle, published=proposal.published))
        return self.id_of(proposal.key)

    def id_of(self, key: str) -> str | None:
        """Return the id of an open proposal, or None."""
        return base32(one.item.body.request) if (one := self._find(key)) else None

    def withdraw(self, key: str) -> None:
        """Close a proposal, unless its answer is being applied."""
        if (one := self._find(key)) is not None:
            self._items.expire(one, "withdrawn")

    def _find(self, key: str) -> OpenItem | None:
        return next((one for one in self._items.of(("", key), PROPOSAL) if not one.settling), None)
