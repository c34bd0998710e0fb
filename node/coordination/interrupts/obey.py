"""Obeys interrupts. The sender's machine leaves to a person what the sender may not do, and the session's machine
checks that again.

An interrupt is acknowledged once its act is on the disk, and they are obeyed in the order of their arrival, so that
a restart repeats only the last one.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial, reduce
from typing import Literal

import trio

from mesh.base.errors import Refused, Usage
from mesh.base.printable import one_line
from node.base.features import Node
from node.base.operations.call import Call
from node.base.supervisor import Supervisor, contained
from node.base.wakeup import Wakeup
from node.coordination.claims.feature import CLAIMS
from node.coordination.handoffs.attachment import Attachment, attachment_untrusted
from node.coordination.handoffs.brief import named
from node.coordination.mail.feature import MAIL
from node.coordination.mail.message import ANSWER, ENDS, INTERRUPTS, NOTICE, Address, Draft, Message
from node.coordination.mail.service import DraftRank, Mail
from node.coordination.mail.state import id_from
from node.coordination.roles.feature import ROLES
from node.coordination.roles.proven_caller import Party
from node.coordination.roles.service import Roles
from node.inbox.feature import INBOX
from node.inbox.sources.questions import Question
from node.limits.budgets.feature import BUDGETS
from node.limits.budgets.limit_lines import Subject
from node.limits.feature import PAUSES
from node.limits.pauses import BY_MAIL, PAUSED_MAX
from node.sessions.feature import FLEET
from node.tasks.feature import TASKS
from node.tasks.state.task import WORKED
from node.terminals.feature import TERMINALS

Sender = Literal["person", "itself", "starter", "other"]
"""Relation of a sender to the session: a person, the session itself, the agent that started it, or any other agent or
node.
"""
Ruling = Literal["obey", "tell", "ask", "refuse"]
"""``tell`` delivers only the text, and ``ask`` leaves the act to a person."""

BY_PERSON = f"{BY_MAIL}person"

LOOK_S = 0.5
"""Interval at which an interrupt that waits for its session, or for the end of a turn, is looked at."""
_OBEYED = ("pause", "stop", "resume", "release", "input", "unblocked", "compact")
_MAY_BE_TOLD = ("unblocked", "compact")


def source_of(sender: Party, *, is_trusted: bool = True) -> str:
    """Return the source under which a sender's pause is stored; only the persons on trusted machines share one."""
    if sender.kind == "person" and is_trusted:
        return BY_PERSON
    return f"{BY_MAIL}{sender.node}:{sender.session or sender.task}"


def lifted(sender: Sender, source: str, pauses: Collection[str]) -> list[str]:
    """List the pauses that a ``resume`` ends. That of a rule ends only in the inbox, where its line is shown."""
    return [one for one in pauses if one.startswith(BY_MAIL) and (sender == "person" or one == source)]


def ruling(kind: str, sender: Sender, source: str, pauses: Collection[str]) -> Ruling:
    """Decide about an interrupt.

    Args:
        kind: Its kind.
        sender: The relation of its sender to the session.
        source: The result of :func:`source_of`.
        pauses: The sources of the session's pauses.
    """
    if kind in ("pause", "stop"):
        return "ask" if sender == "other" else "obey"
    if kind == "compact":
        return "tell" if sender == "other" else "obey"
    if kind == "release":
        return "obey" if sender in ("person", "itself") else "ask"
    if kind in ("resume", "unblocked"):
        return "obey" if lifted(sender, source, pauses) else "refuse" if pauses else "tell"
    return "obey" if kind == "input" else "tell"


def _address(session: Party) -> Address:
    return Address(session=session.session, node=session.node)


@dataclass(slots=True)
class Interrupts:
    """The interrupts that this machine sends, and those for its sessions."""

    node: Node
    nursery: Supervisor
    mail: Mail
    roles: Roles
    _told: set[str] = field(default_factory=set)
    _asked: set[str] = field(default_factory=set)
    _arrived: Wakeup = field(default_factory=Wakeup)

    def connect(self) -> None:
        """Begin to obey."""
        mail = self.mail
        self._told = {one.id for one in mail.open_here(_MAY_BE_TOLD)}  # They must not end a pause that came after them.
        mail.before_send.add(self._before_send, DraftRank.KIND)
        mail.before_ack.append(self._before_ack)
        mail.withheld.append(self._is_withheld)
        mail.on_arrival.append(lambda message: self._arrived.set() if message.kind in _OBEYED else None)
        mail.on_change.append(self._forget)
        self.nursery.keep_running("interrupts", self._run)

    def _source(self, message: Message) -> str:
        return source_of(message.sender, is_trusted=self.mail.directory.trusts(message))

    def _is_withheld(self, message: Message) -> bool:
        return message.kind in _OBEYED and message.id not in self._told

    async def _before_ack(self, reader: Party, message: Message) -> None:
        if reader.kind != "person" and message.state not in ENDS and self._is_withheld(message):
            raise Refused("an interrupt is acknowledged by the node that obeys it", reason="agent_caller")

    async def _before_send(self, sender: Party, draft: Draft, args: Mapping[str, object]) -> Draft:
        if draft.kind not in INTERRUPTS or draft.to is None:
            return draft
        if draft.any or draft.to.role in ("person", "supervisor"):
            raise Usage(
                f"a message of the kind {draft.kind} goes to one session or role", hint="see hivemesh mail role list"
            )
        call = args.get("call")
        holders = (
            self.roles.holders(self.roles.resolve(str(draft.to), sender.project, sender.repository), sender.project)
            if sender.kind != "person"
            else []
        )
        target = holders[0].session if holders else ""
        data = Attachment(started=target if isinstance(call, Call) and self._has_started(call, target) else "")
        is_asked = ruling(draft.kind, _relation(sender, data, target), "", ()) == "ask"
        return replace(draft, data=data.encoded(), when="person" if is_asked else draft.when)

    def _has_started(self, call: Call, session: str) -> bool:
        fleet, tasks = self.node.get(FLEET), self.node.get(TASKS)
        if (
            call.agent
            and session
            and any(
                one.text_id == session and tasks.submitted_by(one, call.agent)
                for one in tasks.context.store.find(session)
            )
        ):
            return True
        for row in reduce(lambda rows, extend: extend(rows), fleet.extensions, fleet.rows()):
            if call.agent and row["session"] == session and (task := row["task"] or row.get("terminal")):
                return any(tasks.submitted_by(one, call.agent) for one in tasks.context.store.find(task))
        return False

    def _forget(self, message: Message) -> None:
        if message.state in ENDS:
            self._told.discard(message.id)
            if message.id in self._asked:
                self._asked.remove(message.id)
                self.node.get(INBOX).questions.withdraw(f"input {message.id}")

    async def _run(self) -> None:
        while True:
            with contained("obeying an interrupt") as failure:
                is_left = await self._obey_all()
            if failure.error is not None:
                is_left = True
                await trio.sleep(10 * LOOK_S)
            await self._arrived.wait(LOOK_S if is_left else float("inf"))

    async def _obey_all(self) -> bool:
        """Obey all that are due; returns whether any is left."""
        found = [one for one in self.mail.open_here(_OBEYED) if one.id not in self._told and one.id not in self._asked]
        bodies = [state.body for state in self.node.get(FLEET).listed_here() if state.alive] if found else []
        sessions = [(self.roles.party(body.agent, body.session), body.turn_status) for body in bodies]
        later: list[tuple[Message, Party | None]] = []
        for message in sorted(found, key=lambda one: (one.arrived_ms, one.created_ms)):
            session, status = next((one for one in sessions if self.mail.is_for(message, one[0])), (None, ""))
            if session is None or (message.when in ("turn", "idle") and status not in ("your_turn", "limited")):
                later.append((message, session))
                continue
            for early, its in later if message.kind == "resume" else ():
                if (
                    its == session
                    and early.kind in ("pause", "stop")
                    and self._source(message) in (BY_PERSON, self._source(early))
                ):
                    await self.mail.ack(self.mail.me, early.id, "resumed before it was due")
            try:
                await self._obey(message, session)
            except (Refused, Usage) as refused:
                with suppress(Refused, Usage):
                    await self.mail.refuse(message.id, refused.message)
        return bool(later)

    async def _obey(self, message: Message, session: Party) -> None:
        pauses, kind, source = (
            self.node.get(PAUSES).of(session.agent, session.session),
            message.kind,
            self._source(message),
        )
        sender = (
            "person"
            if message.when == "person"
            else _relation(message.sender, attachment_untrusted(message.data), session.session)
        )
        if kind in ("resume", "unblocked") and not self.mail.directory.trusts(message):
            sender = "other"
        found = ruling(kind, sender, source, pauses)
        if found == "refuse":
            by_rule = not any(one.startswith(BY_MAIL) for one in pauses)
            raise Refused(
                "a rule has paused it, which ends in hivemesh inbox"
                if by_rule
                else "only the one who paused it, or a person on a trusted machine, ends its pause",
                reason="not_yours",
            )
        if found == "ask":
            raise Refused(
                f"only a person may send {kind} to this session; send it with --when person", reason="not_yours"
            )
        if kind == "input":
            await self._ask(message, session)
        elif kind in _MAY_BE_TOLD and (
            found == "tell"
            or (kind == "compact" and not (self.mail.directory.speaks(message) and self._compact(session)))
        ):
            self._told.add(message.id)
            for observer in self.mail.on_arrival:
                observer(message)
        else:
            await self.mail.ack(
                self.mail.me, message.id, await self._act(message, session, lifted(sender, source, pauses))
            )

    async def _act(self, message: Message, session: Party, to_lift: list[str]) -> str:
        """Carry out an interrupt, and return its result."""
        if message.kind in ("pause", "stop"):
            return await self._pause(message, session)
        if message.kind == "release":
            count = await (await self.node.load(CLAIMS)).claims.free_session(
                session.agent, session.session, cause="released"
            )
            return f"claims freed: {count}"
        if message.kind == "compact":
            return "it is compacted when its turn has ended"
        pauses = self.node.get(PAUSES)
        if not to_lift:
            return "it was not paused"
        # First, since a paused session gets no mail.
        if is_free := set(to_lift) == pauses.of(session.agent, session.session).keys():
            words = (
                f" Their words: {message.text}" if message.sender.kind == "person" and self._has_words(message) else ""
            )
            text = (
                f"Your pause was ended by {named(message.sender)}. Go on with your work, "
                f"and repeat the call that was denied.{words}"
            )
            await self.mail.send(
                self.mail.me, Draft(_address(session), text, NOTICE, id=id_from("resumed", message.id))
            )
        for source in to_lift:
            await pauses.resume(session.agent, session.session, source)
        return "resumed" if is_free else "this pause has ended, but another one holds"

    def _has_words(self, message: Message) -> bool:
        """Tell whether an interrupt has a text that may stand in a sentence of the node."""
        return message.text != message.kind and self.mail.directory.speaks(message)

    async def _pause(self, message: Message, session: Party) -> str:
        node, is_stop, source = self.node, message.kind == "stop", self._source(message)
        pauses, tasks = node.get(PAUSES), node.get(TASKS)
        if len(all_ := pauses.listed()) > PAUSED_MAX // 2:
            listed = {state.body.session for state in node.get(FLEET).listed_here()}
            for agent, gone, its, _ in all_:
                if its.startswith(BY_MAIL) and gone not in listed:
                    await pauses.resume(agent, gone, its)
        reason = f"by {named(message.sender)}, until `hivemesh mail send {session.session[:13]} --kind resume`" + (
            f"; their words: {one_line(message.text, 200)}" if self._has_words(message) else ""
        )
        was_stopped = pauses.of(session.agent, session.session).get(source, {}).get("stop", False)
        await pauses.pause(session.agent, session.session, source, reason, stop=is_stop or was_stopped)
        task = next((one for one in tasks.context.store.live(WORKED) if one.text_id == session.session), None)
        if not is_stop or task is None:
            return "stopped" if is_stop else "paused"
        await tasks.cancel(task.key)
        return "its task is cancelled"

    def _compact(self, session: Party) -> bool:
        """Have a session in one of the node's own terminals compacted; False for any other."""
        if is_owned := any(
            one.alive and one.has_session and one.session == session.session for one in self.node.get(TERMINALS).local()
        ):
            self.nursery.start_soon(
                self.node.get(BUDGETS).acts.compact, Subject(session.agent, session.session, session.project)
            )
        return is_owned

    async def _ask(self, message: Message, session: Party) -> None:
        what = f"{named(message.sender)} asks for your word to session {session.role or session.session[:8]}"
        text = f"Unchecked text from {named(message.sender)}:\n{message.text}"
        decision = Question(
            f"input {message.id}",
            "question",
            what,
            text,
            partial(self._answer, message, session),
            project=session.project,
            passes_words=True,
        )
        await self.node.get(INBOX).questions.ask_person(decision)
        self._asked.add(message.id)

    async def _answer(self, message: Message, session: Party, option: str, words: str) -> str:
        if option == "deny":
            await self.mail.refuse(message.id, "a person declined to answer")
            return "the session is told nothing"
        text = (
            f"A person was asked for you by {named(message.sender)}, in message {message.id[:12]}. Their answer: "
            f"{words or 'yes'}"
        )
        await self.mail.send(self.mail.me, Draft(_address(session), text, ANSWER, id=id_from("input", message.id)))
        await self.mail.ack(self.mail.me, message.id, words or "yes")
        return "the session gets your answer as mail"


def _relation(sender: Party, data: Attachment, session: str) -> Sender:
    if sender.kind == "person":
        return "person"
    return (
        "itself"
        if session and sender.session == session
        else "starter"
        if session and data.started == session
        else "other"
    )


def connect(node: Node, nursery: Supervisor) -> None:
    """Begin to obey interrupts."""
    Interrupts(node, nursery, node.get(MAIL), node.get(ROLES)).connect()
