"""Decisions in the inbox: items of the node itself that a person answers with an option or in words, from any machine that may answer for tasks."""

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
from node.messages.inbox import DECISION, GATE, OPTION_BYTES_MAX, OPTIONS_MAX, SessionRequest

DECISIONS_MAX = 12
"""Open decisions of this machine, and as many further gates; the others open as these are answered."""


@dataclass(frozen=True, slots=True)
class Decision:
    """A decision that a person has to make.

    Attributes:
        key: Its name; another text under the same name replaces it.
        kind: ``gate``, ``problem``, ``question`` or ``proposal``.
        what: One line that describes it.
        text: All that the person decides about. It reaches neither the journal nor agents.
        settle: Commits the option and the words, and returns a note for the person; after a ``MeshError`` the item stays open.
        options: Words that answer it; ``allow`` means the first and ``deny`` the last.
        barred: A machine that may not answer, because the request is its own.
        passes_words: The answer reaches a model as HiveMesh's own words, so all but a denial needs the right to speak.
    """

    key: str
    kind: str
    what: str
    text: str
    settle: Callable[[str, str], Awaitable[str]]
    options: tuple[str, ...] = ()
    project: str = ""
    barred: NodeId | None = None
    passes_words: bool = False


def chosen(options: tuple[str, ...], allowed: bool, words: str) -> tuple[str, str]:
    """Return the option that an answer means, or none, and its further words, as in ``retry: use the other port``."""
    words = words.strip()
    if not allowed or not words:
        return (options[0 if allowed else -1] if options else "" if allowed else "deny"), words
    first, _, rest = words.partition(":")
    return next(((option, rest.strip()) for option in options if option.casefold() == first.strip().casefold()), ("", words))


class Decisions:
    """Opens and withdraws decisions. Id and digest follow from the content, so they outlive a restart and never mean another text."""

    def __init__(self, items: OpenItems, me: NodeId) -> None:
        self._items = items
        self._me = me
        self._known: dict[str, OpenItem] = {}
        self._backlog: dict[str, OpenItem] = {}
        items.on_room.append(self._fill)

    async def open(self, decision: Decision) -> str:
        """Open a decision unless it is open, and return its id; without room it opens later."""
        texts = (decision.key, decision.kind, decision.what, decision.project, decision.text, *decision.options)
        content = digest(self._me, *(text.encode(errors="surrogatepass") for text in texts), size=48, person=b"hivemesh-decide")
        one = self._known.get(decision.key)
        if one is None or one.bound != content:
            options = tuple(option for option in decision.options if len(option.encode()) <= OPTION_BYTES_MAX)[:OPTIONS_MAX]
            request, text = SessionRequest(DECISION, "", decision.project, options=options), CallText(decision.what, "text", decision.text)
            make = partial(make_item, decision.kind, "", text, request, now_ms=self._items.now_ms())
            item = await trio.to_thread.run_sync(partial(make, nonce=content))
            if item.request.withheld == "secret":  # Else it could be guessed from the id.
                item = replace(item, body=(await trio.to_thread.run_sync(partial(make, nonce=secrets.token_bytes(48)))).body)
            self.withdraw(decision.key)
            one = OpenItem(item, ("", decision.key), bound=content, barred=decision.barred, on_close=lambda: self._forget(decision.key, content))
            self._known[decision.key] = self._backlog[decision.key] = one
        one.passes_words = decision.passes_words
        one.decide = lambda allowed, words: decision.settle(*chosen(decision.options, allowed, words))
        self._fill()
        return base32(one.item.body.request)

    def id_of(self, key: str) -> str | None:
        """Return the id of a decision that is in the inbox, or None."""
        return base32(self._known[key].item.body.request) if key in self._known and key not in self._backlog else None

    def withdraw(self, key: str) -> None:
        """Close a decision, unless its answer is being applied."""
        if self._backlog.pop(key, None) is not None:
            del self._known[key]
        elif (one := self._known.get(key)) is not None and not one.settling:
            self._items.expire(one, "withdrawn")

    def _forget(self, key: str, content: bytes) -> None:
        if key in self._known and self._known[key].bound == content:
            del self._known[key]

    def _fill(self) -> None:
        for key, one in list(self._backlog.items()):
            if len(self._known) - len(self._backlog) < DECISIONS_MAX * (2 if one.item.body.kind == GATE else 1) and self._items.add(one):
                del self._backlog[key]
