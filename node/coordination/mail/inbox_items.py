"""Mail that waits for a person, as items of the inbox: messages to ``person``, those sent ``--when person``, and
exchanges that were held.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial

import msgspec

from mesh.base.names import base32
from mesh.base.ports import Member
from mesh.base.printable import one_line
from node.base.messages.mail import TEXT_BYTES_MAX
from node.base.wakeup import Wakeup
from node.coordination.mail import store
from node.coordination.mail.check_draft import clean_text
from node.coordination.mail.loop_guard import STREAK_MAX
from node.coordination.mail.message import RESTORED, Message
from node.coordination.mail.service import Mail, repeat
from node.coordination.mail.state import name_of
from node.coordination.mail.transaction import STORED_MAX
from node.coordination.roles.proven_caller import PERSON, Party
from node.inbox.sources.questions import NodeQuestions, Question, WithAnswerer

ITEMS_MAX = 8
"""Items of mail in the inbox, so that jobs keep room for theirs; the others open as these are answered."""
SENDER_ITEMS_MAX = 3
"""Those of one session, so that a flood hides no other session's question."""
LOOKED_AT_MAX = 100
"""Oldest messages of a session among which its items are chosen."""
LINE_CHARS_MAX = 200


class _Choices(msgspec.Struct):
    choices: tuple[str, ...] = ()


def _choices(message: Message) -> tuple[str, ...]:
    try:
        return msgspec.json.decode(message.data or "{}", type=_Choices).choices
    except msgspec.MsgspecError:
        return ()


def _key(message: Message) -> str:
    return f"mail loop {message.sender.session} {message.to}" if message.held == "loop" else f"mail {message.id}"


def _age(message: Message) -> int:
    return message.created_ms


class PersonMail:
    """Keeps the inbox level with the database, so the items are back after a restart."""

    def __init__(self, mail: Mail, decisions: NodeQuestions) -> None:
        self._mail, self._decisions = mail, decisions
        self._open: set[str] = set()
        self._due = Wakeup()
        mail.on_change.append(self._note)

    def _note(self, message: Message) -> None:
        if (
            message.held
            or message.to.role == PERSON
            or _key(message) in self._open
            or _key(replace(message, held="loop")) in self._open
        ):
            self._due.set()

    async def run(self) -> None:
        """Open and withdraw items until cancelled."""
        await repeat(self._level)

    async def _level(self) -> None:
        wanted: dict[str, Message] = {}
        read = self._mail.database.read
        for sender in read(store.senders_asking):
            firsts = {_key(message): message for message in reversed(read(store.asking, sender, LOOKED_AT_MAX))}
            wanted.update((_key(message), message) for message in sorted(firsts.values(), key=_age)[:SENDER_ITEMS_MAX])
        wanted = {_key(message): message for message in sorted(wanted.values(), key=_age)[:ITEMS_MAX]}
        for key in self._open - wanted.keys():
            self._decisions.withdraw(key)
        self._open = set(wanted)
        for message in wanted.values():
            await self._decisions.ask_person(self._decision(message))
        await self._due.wait()

    def _decision(self, message: Message) -> Question:
        key, who, project = _key(message), name_of(message.sender), message.sender.project
        to = message.to.role or f"session {message.to.session[:8]}"
        text, hint = message.text, f"To read all of it: hivemesh mail show {message.id}"
        if message.size:
            text += f"\n\nThis is only the start of the message.\n{hint}"
        if message.held == "loop":
            what = f"{who} and {to} exchanged {STREAK_MAX} messages without changing a file; their mail is held"
            return Question(
                key,
                "problem",
                what,
                f"The next message, from {who}:\n{text}",
                partial(self._decide, message),
                ("go on", "stop"),
                project,
                hints=(hint,),
            )
        if message.held:
            asks = (
                f"a backup brought back {message.kind} of {who} that may have been read since; send it"
                if message.held == RESTORED
                else f"{who} asks to send {message.kind}"
            )
            what = f"{asks} to {to}: {one_line(message.text, LINE_CHARS_MAX)}"
            settle = partial(self._decide, message)
            return Question(key, "question", what, text, settle, ("send", "refuse"), project, hints=(hint,))
        what = f"mail from {who}: {one_line(message.text, LINE_CHARS_MAX)}"
        return Question(
            key,
            "question",
            what,
            text,
            WithAnswerer(partial(self._answer, message)),
            _choices(message),
            project,
            session=message.sender.session,
            hints=(hint,),
        )

    async def _decide(self, first: Message, option: str, words: str) -> str:
        is_allowed = option in ("go on", "send")
        reason = ": ".join(filter(None, ("a person said no", clean_text(words, "answer", TEXT_BYTES_MAX))))
        for message in self._mail.database.read(store.asking, store.key_of(first.sender), STORED_MAX):
            if _key(message) == _key(first):
                await (self._mail.release(message.id) if is_allowed else self._mail.refuse(message.id, reason))
        return "the mail is passed on" if is_allowed else "the mail is refused, and its sender is told"

    async def _answer(self, message: Message, answerer: Member, option: str, words: str) -> str:
        answer = (
            ": ".join(filter(None, ("no" if option == "deny" and not _choices(message) else option, words))) or "yes"
        )
        await self._mail.ack(Party("person", base32(answerer.node), answerer.name), message.id, answer)
        return f"the answer goes to {name_of(message.sender)}"
