"""Handlers of ``inbox`` and ``inbox answer``, for the requests of tasks and sessions alike."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace

import trio

from hive.redaction.redact import contains_secret
from mesh.base.clock import rfc3339
from mesh.base.errors import MeshError, Refused, Unreachable, Usage
from mesh.base.names import NodeId
from mesh.base.ports import Channels, Member
from mesh.base.printable import escaped, truncate
from mesh.records.kinds import WAITING
from mesh.replica.replica import Replica
from node.base import replies
from node.base.agents.plain_words import plain_reason
from node.base.messages.inbox import (
    DECISION,
    PERMISSION,
    PROPOSAL,
    QUESTION,
    QUESTIONS_MAX,
    SCREEN,
    THERE,
    Picks,
    SessionRequest,
)
from node.base.messages.tasks import GATE_ASKS, REASON_BYTES_MAX, RECORD_BYTES_MAX, WaitingBody
from node.base.operations.call import Call
from node.base.peers.machine_names import machine_labels, title
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.peers.on_demand import is_reachable, whom_to_ask
from node.inbox.check_answer import read_answer
from node.inbox.daily_raise import DailyRaise
from node.inbox.history import is_standing
from node.inbox.inbox import Inbox, InboxItem
from node.inbox.items.choices import read_spans
from node.inbox.items.how_to_answer import answer_there, how_to_answer, may_deny, no_lasting_yes
from node.inbox.items.item import hints_of
from node.inbox.items.offers import CHOOSE, read_picks, with_offers
from node.inbox.items.open_items import OpenItems
from node.inbox.remote import ask_hooks, fetch_whole
from node.inbox.shared_cause import SharedCauses, covered_by, is_of_limit, may_allow

LOOK_S = 5.0
"""Longest time between two events of ``inbox --watch``."""
FETCH_S = 3.0
"""Time in which other machines must send the whole texts of their items; the rest is listed cut."""
HOOKS_S = 1.0
"""Time in which other machines must say whether they have hooks; the rest counts as unreachable."""
FETCHES_MAX = 8
"""Texts that one listing fetches at the same time."""


def _no_lasting(body: WaitingBody, me: Member, machine: Member | None) -> str | None:
    """Return why this machine may allow a session's prompt only once, or None."""
    if body.of_session is None or body.of_session.takes_lasting or machine is None or machine.node == me.node:
        return None
    return no_lasting_yes(machine.name)


def _is_from_outsider(item: InboxItem) -> bool:
    return item.body.of_session is not None and item.body.of_session.from_outsider


@dataclass(slots=True)
class InboxHandlers:
    """Handlers of the inbox's commands.

    Attributes:
        has_hooks: Returns whether an agent on this machine has hooks.
        grouped: Machine and id of the items for which a question of this machine stands in lists.
    """

    replica: Replica
    channels: Channels
    core: Inbox
    open_items: OpenItems
    has_hooks: Callable[[], bool]
    daily_raise: DailyRaise
    grouped: set[tuple[NodeId, bytes]] = field(default_factory=set)
    _causes: SharedCauses = field(default_factory=SharedCauses)
    _wholes: dict[tuple[NodeId, bytes], WaitingBody] = field(default_factory=dict)
    """Whole form of the long items that were fetched, by machine and digest of the cut form."""
    _shown: set[tuple[NodeId, bytes]] = field(default_factory=set)
    """Those of them that a command has shown here."""

    async def run(self) -> None:
        """Look at each item that appears, until cancelled, so that a late answer finds its machine even if nobody
        listed it here.
        """
        with self.replica.changes({WAITING}) as changes:
            async for _ in changes:
                waiting = {(item.node, item.body.digest) for item in self.core.items()}
                self._wholes = {key: body for key, body in self._wholes.items() if key in waiting}
                self._shown &= waiting

    async def inbox(self, call: Call) -> list[replies.InboxItem]:
        """List the inbox or the items whose id starts with ``id``, once or after each change.

        The caller promises to show texts of up to ``whole_bytes`` in full; only these are completed, and can then be
        allowed. With ``unseen`` it promises nothing, and only the digests in its own rows allow them. With ``id`` or
        ``covered`` it also gets the items for which a limit's item stands.
        """
        if not call.flag("watch"):
            return await self._rows(call)
        sent, due_s = None, 0.0
        with self.replica.changes({WAITING, MEMBER_CHANGED}) as changes:
            while True:
                rows = await self._rows(call)
                if rows != sent or trio.current_time() >= due_s:
                    sent, due_s = rows, trio.current_time() + LOOK_S
                    await call.event({"kind": "inbox", "inbox": rows})
                with trio.move_on_at(due_s):
                    await changes.receive()

    def listed(self) -> list[replies.InboxItem]:
        """List the items as they are known here; nothing is fetched."""
        return [self._row(item) for item in self._items()]

    def _items(self, *, covered: bool = False) -> list[InboxItem]:
        items = list(self.core.items())
        if covered:
            return items
        items = [item for item in items if (item.node, item.body.request) not in self.grouped]
        return self._causes.shown(items, self.replica.me.node, trio.current_time())

    async def _rows(self, call: Call) -> list[replies.InboxItem]:
        start, whole_bytes = (
            call.optional_text("id", bytes_max=128) or "",
            call.optional_integer("whole_bytes", low=0, high=1 << 31),
        )
        covered = call.flag("covered") or bool(start)
        items = [item for item in self._items(covered=covered) if item.text_id.startswith(start)]
        items.sort(key=lambda item: item.body.since_ms)
        if call.agent is not None:
            return [self._agents_row(call, item) for item in items if not _is_from_outsider(item)]
        limiter, unseen = trio.CapacityLimiter(FETCHES_MAX), call.flag("unseen")

        async def complete(at: int, item: InboxItem) -> None:
            key = item.node, item.body.digest
            async with limiter:
                whole = (
                    (self._wholes.get(key) or await self._whole(item)) if whole_bytes or key in self._shown else None
                )
            if whole is not None:
                self._wholes[key] = whole
                if not unseen:
                    self._shown.add(key)
                items[at] = InboxItem(
                    item.node, replace(whole, of_session=item.body.of_session, advice=item.body.advice)
                )

        with trio.move_on_after(FETCH_S):
            async with trio.open_nursery() as nursery:
                for at, item in enumerate(items):
                    more = item.body.of_session
                    if (
                        more
                        and not item.body.complete
                        and not more.withheld
                        and (whole_bytes is None or more.text_bytes <= whole_bytes)
                    ):
                        nursery.start_soon(complete, at, item)
        return [self._row(item) for item in items]

    async def _whole(self, item: InboxItem) -> WaitingBody | None:
        if item.node != self.replica.me.node:
            return await fetch_whole(self.channels, item.node, item.body)
        own = self.open_items.item(item.body.request)
        return own.whole() if own else None

    def _row(self, item: InboxItem) -> replies.InboxItem:
        me, more = self.replica.me, item.body.of_session or SessionRequest("", "", form="")
        machine = me if item.node == me.node else self.replica.member(item.node)
        reachable = machine is not None and (item.node == me.node or is_reachable(machine))
        row = self.core.item_json(item) | {
            "agent": more.agent or None,
            "project": more.project or None,
            "cwd": more.folder or None,
            "mode": more.mode or None,
            "form": more.form or None,
            "why": more.why or None,
            "plain_why": plain_reason(more.why or item.body.what.partition(GATE_ASKS)[2]) or None,
            "agent_reason": more.agent_reason or None,
            "subagent": more.subagent or None,
            "starts": more.starts or None,
            "effect": more.effect or None,
            "until": rfc3339(more.until_ms or None),
            "open": more.opener or None,
            "questions": more.questions or None,
            "options": list(more.options) or None,
            "says": more.says,
            "wakes": more.wakes,
            "hints": hints_of(item.body),
            "from_outsider": more.from_outsider,
            "quiet": more.is_quiet,
        }
        row["covers"] = None
        if is_of_limit(item):
            covered = map(self.core.item_json, covered_by(item, self.core.items(), me.node))
            row["covers"] = [{name: one[name] for name in ("id", "node", "name")} for one in covered]
        row["dangerous"] = bool(more.why) or item.body.dangerous
        is_mine = item.node == me.node or (machine is not None and machine.mine)
        row["by_own_rules"] = item.body.by_own_rules and is_mine
        row["raises_limit"] = more.raises_limit and is_of_limit(item) and is_mine
        row["raised_today"] = row["raises_limit"] and self.daily_raise.is_used
        row |= {"modes": list(more.modes) or None, "reachable": reachable, "how": None, "obstacle": None}
        deniable = bool(row["can_answer"])
        if not deniable:
            row["obstacle"] = "requester"
        if item.body.of_session is not None and machine is not None:
            deniable = may_deny(more, me, machine)
            row["obstacle"], row["how"] = how_to_answer(item.body, me, machine)
        if not reachable:
            row["obstacle"] = "unreachable"
            row["how"] = f"{row['name']} is unreachable, so this may be over already; answer it there"
        row["can_answer"] = row["obstacle"] is None
        own = self.open_items.find(item.body.request) if item.node == me.node else None
        row = with_offers(
            row,
            item.body.asked,
            quotes=own.quotes if own else (),
            may_deny=reachable and deniable,
            yes_label=more.yes_label,
            lasting=more.lasting,
            no_lasting=_no_lasting(item.body, me, machine),
            no_rule=more.no_rule or bool(more.withheld),
            covers_tool=more.covers_tool,
            waives=escaped(more.waives),
        )
        if more.mode == PROPOSAL:
            row["title"] = self._with_label(str(row["title"]))
        return row

    def _with_label(self, question: str) -> str:
        """Drop the key from the name of the machine that a question is about, unless another could be meant."""
        members = [self.replica.me, *self.replica.members()]
        labels = machine_labels(members)
        for member in members:
            question = question.replace(f"May {title(member)} ", f"May {labels[member.node]} ")
        return question

    def _agents_row(self, call: Call, item: InboxItem) -> replies.InboxItem:
        """Return an item as an agent sees it: texts only of its own project, and never advice, secrets or the content
        of files.
        """
        more = item.body.of_session
        readable = more is not None and call.may_read_entry(more.project, session=item.body.session)
        if item.body.task is not None and (of_task := self.core.may_read_task(call, item.body.task)) is not None:
            readable = of_task
        if item.node == self.replica.me.node and (own := self.open_items.item(item.body.request)):
            item = InboxItem(item.node, own.published())
        row = self._row(item) | {
            "can_answer": False,
            "how": "only a person can answer this",
            "open": None,
            "digest": "",
            "advice": None,
            "agent_reason": None,
            "plain_why": None,
            "asked": [],
            "hints": [],
            "rest": None,
            "summary": None,
            "title": None,
            "tool": None,
            "subagent": None,
            "actions": [],
            "actionable": False,
        }
        if not readable:
            return row | {"what": "(another project)", "command": "", "cwd": None, "why": None, "complete": False}
        hidden = row["form"] == "diff" or row["mode"] == SCREEN or is_standing(item.body)
        return row | {"command": "", "complete": False} if hidden else row

    async def hooks(self, call: Call) -> object:
        """List the owner's machines, each with ``hooks``: true, false, or null if it did not answer."""
        me = self.replica.me
        others = [
            member
            for member in self.replica.members()
            if member.is_in_fleet and member.state != "gone" and not member.is_mere_relay
        ]
        found: dict[NodeId, bool | None] = {me.node: self.has_hooks()}

        async def ask(member: Member) -> None:
            found[member.node] = await ask_hooks(self.channels, member.node)

        with trio.move_on_after(HOOKS_S):
            async with trio.open_nursery() as nursery:
                for member in whom_to_ask(others)[0]:
                    nursery.start_soon(ask, member)
        return [{"name": m.name, "label": m.label, "hooks": found.get(m.node)} for m in (me, *others)]

    async def _answer_covered(self, covered: list[InboxItem], *, allow: bool, may_wake: bool) -> list[str]:
        """Pass the answer to a limit's item on to the other machines; returns a note for each that still waits."""
        me, notes = self.replica.me.node, []

        async def pass_on(twin: InboxItem) -> None:
            name, why = self.core.item_json(twin)["name"], "it did not answer in time"
            with trio.move_on_after(FETCH_S):
                try:
                    await self.core.answer(twin, allow=allow, may_wake=may_wake)
                    return
                except Refused as refusal:
                    if not allow or may_allow(twin, me):
                        return  # It is settled already, as by the allowance in this machine's record.
                    why = refusal.message
                except MeshError as error:
                    why = error.message
            notes.append(f"{name} still waits: {why}")

        async with trio.open_nursery() as nursery:
            for twin in filter(is_of_limit, covered):
                nursery.start_soon(pass_on, twin)
        return sorted(notes)

    def _read_answer(self, call: Call, item: InboxItem, word: str, reason: str) -> tuple[bool, str, Picks]:
        """Return whether an answer is a yes, its text, and its picks if the item's machine takes them."""
        choices = call.texts("choices", count_max=QUESTIONS_MAX)
        own = call.texts("words", count_max=QUESTIONS_MAX, bytes_max=REASON_BYTES_MAX)
        if any("\ud800" <= char <= "\udfff" for char in "".join([word, reason, *own])):
            raise Usage("the answer is not valid UTF-8")
        if not choices and not own:
            kind, more = item.body.kind, item.body.of_session
            if more is not None and more.mode == DECISION:
                kind = PERMISSION if word == "allow" else QUESTION
            elif more is not None and more.takes_choice and word not in ("allow", ""):
                kind = QUESTION
            return *read_answer(kind, word, reason, item.text_id[:12]), ()
        if word != CHOOSE or reason:
            raise Usage(f"choices and words go with the answer {CHOOSE}, and without a reason")
        whole = self._wholes.get((item.node, item.body.digest), item.body)
        picks, text = read_picks(self._row(InboxItem(item.node, whole)), choices, own)
        if read_spans(whole.command, whole.asked):
            return True, truncate(text, RECORD_BYTES_MAX), picks
        if len(text.encode()) > REASON_BYTES_MAX:
            raise Usage(f"an answer can have at most {REASON_BYTES_MAX} bytes")
        return True, text, ()

    async def answer(self, call: Call) -> object:
        """Answer an inbox item; ``secret`` confirms words that look like a secret.

        With ``once_a_day`` it is a raise of a limit by a phone behind a relay. With ``no_wake`` the caller may not
        write to agents.
        """
        if not call.flag("once_a_day"):
            return await self._answer(call)
        async with self.daily_raise.use():
            return await self._answer(call)

    async def _answer(self, call: Call) -> object:
        word, text = call.text("answer", bytes_max=REASON_BYTES_MAX), call.text("id", bytes_max=128)
        seen, reason = (
            call.optional_text("digest", bytes_max=256),
            call.optional_text("reason", bytes_max=REASON_BYTES_MAX) or "",
        )
        item = self.core.item(text)
        name, more = str(self.core.item_json(item)["name"]), item.body.of_session
        if more is not None and more.mode == THERE and seen == item.body.digest.hex():
            raise Refused(answer_there(more, name, refusing=True), reason="answer_there")
        if more is not None and more.mode == SCREEN and word == "allow":
            raise Usage(
                "that dialog is answered with one of its choices",
                hint=f"hivemesh inbox answer {item.text_id[:12]} NUMBER",
            )
        allow, words, picks = self._read_answer(call, item, word, reason)
        mode, modes = call.optional_text("mode", bytes_max=16) or "", more.modes if more else ()
        if mode and not (allow and mode in modes):
            hint = f"the possible modes: {', '.join(modes)}" if modes else "leave it out; Codex takes none"
            raise Usage("--mode is for approving a session's plan", hint=hint)
        also = call.optional_text("also", bytes_max=16) or ""
        offered = [choice.name for choice in more.lasting] if more else []
        if also and also not in offered:
            hint = f"it offers: {', '.join(offered)}" if offered else "leave out --also"
            raise Usage("the agent does not offer that for this request", hint=hint)
        typed = "\n".join(pick.words for pick in picks) if picks else words
        # A reply to an outsider reaches no agent, and its own machine refuses a secret.
        if contains_secret(typed) and not call.flag("secret") and not _is_from_outsider(item):
            message = (
                "this answer looks like a secret, and an agent would keep it in its transcript and send it to its "
                "model."
            )
            raise Refused(message, reason="needs_yes", hint="to send it anyway, add --yes")
        may_wake = not call.flag("no_wake")
        covered = covered_by(item, self.core.items(), self.replica.me.node)
        self._causes.expect_closed(covered, self.replica.me.node, trio.current_time(), allow=allow)
        try:
            taken = await self.core.answer(
                item,
                allow=allow,
                digest=seen,
                always=call.flag("always"),
                reason=words,
                mode=mode,
                picks=picks,
                also=also,
                is_limited=call.flag("limited"),
                may_wake=may_wake,
            )
        except Unreachable as error:
            raise Unreachable(f"{name} has not confirmed the answer: {error.message}", hint=error.hint) from None
        note = "; ".join(
            filter(None, (taken.note, *await self._answer_covered(covered, allow=allow, may_wake=may_wake)))
        )
        return {"id": item.text_id, "answer": word, "line": taken.detail or None, "note": note or None}
