"""Outsiders' questions as inbox items, which the owner answers in words or with a quote, or declines.

A reply takes two answers: the first makes a draft, and the second sends the draft that it has shown. The stranger's
text is only shown; what the inbox keeps from agents, rules and notifications follows from ``from_outsider``.
"""

from __future__ import annotations

from contextlib import closing
from functools import partial
from pathlib import Path

import trio

from hive.redaction.redact import contains_secret, redact_secrets
from mesh.base.clock import read_clock
from mesh.base.errors import MeshError, Refused, Usage
from mesh.base.names import base32
from mesh.link.ticks import next_tick
from node.base.messages.inbox import QUESTION
from node.inbox.sources.questions import OUTSIDERS_MAX, NodeQuestions, Question, QuestionGroup
from query.access.grant_store import Register
from query.access.owner_questions import ANSWERED, DECLINED, REPLY_BYTES_MAX, WAITING, OwnerQuestion
from query.access.token import SCOPE_OWNER
from query.search.question import question_untrusted
from query.search.quotes import Quote, find_quote_by_hash

POLL_S = 2.0
"""Seconds between two looks for new questions, which the sandboxed server cannot announce."""
EMPTY_POLL_S = 10.0
"""The same while no link may ask."""
QUOTE_PREFIX = "quote:"
SEND, DISCARD = "send", "discard"

_HOW = f'A stranger wrote this. Reply in your own words, or with "{QUOTE_PREFIX} WORDS" for a passage, or deny it.'


class OutsiderQuestions:
    """Keeps an inbox item for each question that waits for this machine's owner."""

    def __init__(self, register: Register, index_dir: Path, box: NodeQuestions) -> None:
        self._register = register
        self._index_dir = index_dir
        self._box = box
        self._group = QuestionGroup(box)
        self._showing = trio.Lock()

    async def run(self) -> None:
        """Follow the grants database until cancelled."""
        while True:
            await trio.to_thread.run_sync(self._register.erase_ended_questions, read_clock())
            await self.show()
            may_ask = any(SCOPE_OWNER in row.scopes for row in self._register.active(read_clock()))
            await trio.sleep_until(next_tick(POLL_S if may_ask else EMPTY_POLL_S))

    async def show(self) -> None:
        """Make the inbox list the oldest questions that wait."""
        async with self._showing:
            stored = self._register.questions(read_clock())
            waiting = [one for one in stored if one.state == WAITING and not one.is_hosted]
            await self._group.show([await self._item(one) for one in waiting[:OUTSIDERS_MAX]])

    async def _item(self, asked: OwnerQuestion) -> Question:
        asker = asked.label or base32(asked.grant)
        make = partial(Question, _key(asked), QUESTION, project=asked.project, passes_words=True, from_outsider=True)
        draft = asked.reply
        if asked.quote and (quote := await trio.to_thread.run_sync(self._read_quote, asked)):
            draft = f"{quote.path}:{quote.lines[0]}-{quote.lines[1]}\n{quote.text}"
        if draft:
            what = f"send this {'quote' if asked.quote else 'reply'} to the outsider {asker}?"
            settle = partial(self._settle_draft, asked)
            return make(what, draft, settle, (SEND, DISCARD), is_quiet=True)
        # With a secret in it, no other machine could show or answer the item.
        text = redact_secrets(asked.text)
        what = f"the outsider {asker} asks about {asked.project}"
        settle = partial(self._settle_question, asked)
        return make(what, text, settle, is_quiet=not asked.notifies, note=_HOW)

    async def _settle_question(self, asked: OwnerQuestion, option: str, words: str) -> str:
        if option == "deny":
            await self._store(asked._replace(state=DECLINED, reply="", quote=b""))
            return "the outsider learns only that you declined"
        return await self._draft(asked, words)

    async def _settle_draft(self, asked: OwnerQuestion, option: str, words: str) -> str:
        if option == DISCARD:
            await self._store(asked._replace(reply="", quote=b""))
            return "nothing was sent; the question is in the inbox again"
        if option != SEND:
            return await self._draft(asked, words)
        if words:
            raise Usage(f"{SEND} takes no further words; to replace the reply, give only the new text")
        await self._store(asked._replace(state=ANSWERED))
        return "the outsider can read it for seven days"

    async def _draft(self, asked: OwnerQuestion, words: str) -> str:
        from query.indexing.screen import secret_ranges  # slow to import

        if words.lower().startswith(QUOTE_PREFIX):
            quote = await trio.to_thread.run_sync(self._search, asked.project, words[len(QUOTE_PREFIX) :])
            draft = asked._replace(reply="", quote=bytes.fromhex(quote.sha256))
        elif len(words.encode()) > REPLY_BYTES_MAX:
            raise Usage(f"a reply can have at most {REPLY_BYTES_MAX} bytes")
        elif contains_secret(words) or secret_ranges(words):
            raise Refused("nothing was sent: the reply seems to contain a secret", reason="secret")
        else:
            draft = asked._replace(reply=words, quote=b"")
        if (draft.reply, draft.quote) == (asked.reply, asked.quote):
            raise Usage(f"that is the reply already; answer {SEND} or {DISCARD}")
        await self._store(draft)
        preview = self._box.id_of(_key(asked)) or ""
        return f"not sent yet; read it in the inbox, and send it there: hivemesh inbox show {preview[:12]}"

    async def _store(self, question: OwnerQuestion) -> None:
        if not await trio.to_thread.run_sync(self._register.store_reply, question, read_clock()):
            raise Refused("too late: the question has expired, or its link has ended", reason="too_late")
        await self.show()

    def _search(self, project: str, words: str) -> Quote:
        """Find the best quote for the owner's words, among those that the link serves. Blocks."""
        from query.server.indexes import Indexes  # slow to import

        with closing(Indexes(self._index_dir, for_outsiders=True)) as indexes:
            found = indexes.read(project, lambda index: index.find(question_untrusted(words, 1)))
        if not found.quotes:
            raise Usage("no passage matches these words", hint="try words from the passage's heading")
        return found.quotes[0]

    def _read_quote(self, asked: OwnerQuestion) -> Quote | None:
        from query.server.indexes import Indexes  # slow to import

        find = partial(find_quote_by_hash, sha256=asked.quote)
        try:
            with closing(Indexes(self._index_dir, for_outsiders=True)) as indexes:
                return indexes.read(asked.project, lambda index: index.read(find))
        except MeshError:
            return None  # The question is shown again.


def _key(asked: OwnerQuestion) -> str:
    return f"outsider/{base32(asked.grant)}/{base32(asked.id)}"
