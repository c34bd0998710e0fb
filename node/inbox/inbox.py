"""The inbox: lists the open requests of all machines, and brings each answer to the source that asked.

An open request is a ``waiting`` record, encrypted for the owner's machines. An answer from another machine arrives
signed on a channel. The inbox checks the signature and the addressed machine, and passes on the answers to one request
in turn, so that the first valid one wins. The rights differ between the sources on purpose, so each checks its own.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol, cast
from weakref import WeakValueDictionary

import trio

from mesh.base.clock import Now, rfc3339
from mesh.base.codec import decode_untrusted, encode
from mesh.base.crypto import Context, SigningKey, verify
from mesh.base.errors import AMBIGUOUS, NOT_FOUND, Damaged, OurFault, Refused, Usage
from mesh.base.ids import find_by_id
from mesh.base.names import MeshId, NodeId, base32
from mesh.base.ports import AddressedSealer, Channels, Directory, Member, Records
from mesh.base.recent import put_newest
from node.base import replies
from node.base.journal.journal import Journal
from node.base.messages.inbox import Picks
from node.base.messages.tasks import ANSWER_LIFE_MS_MAX, Answer, AnswerBody, Answered, WaitingBody
from node.base.operations.call import Call
from node.base.supervisor import run_supervised, unfilled
from node.inbox.check_answer import ALLOW, DENY, checked_digest
from node.inbox.history import item_fields, late_answer
from node.inbox.records import REQUEST_BYTES, Publisher, WaitingRecords
from node.inbox.remote import run_taking_answers, send_answer

ANSWER_BYTES_MAX = 4_608
"""Size of a signed answer; a larger one is malformed and ignored."""
ANSWER_LIFE_MS = ANSWER_LIFE_MS_MAX // 2
"""Time for which an answer that is given on this machine stays valid."""
INBOX_MAX = 500
"""Number of items that the inbox lists, oldest first; later ones appear when earlier ones are answered."""


@dataclass(frozen=True, slots=True)
class InboxItem:
    """A request that waits for a person, on some machine.

    Attributes:
        node: Machine on which the request waits.
        body: The request; complete if it waits on this machine, else possibly shortened.
    """

    node: NodeId
    body: WaitingBody

    @property
    def text_id(self) -> str:
        """Id as users see it: 26 characters."""
        return base32(self.body.request)

    def json(self, name: str) -> replies.InboxItem:
        """Convert the item to the JSON object that scripts rely on (docs/reference/json.md).

        Args:
            name: Display name of the machine.

        Returns:
            JSON values.
        """
        body = self.body
        return {
            "id": self.text_id,
            "node": base32(self.node),
            "name": name,
            "kind": body.kind,
            "session": body.session,
            "task": base32(body.task) if body.task else None,
            "what": body.what,
            "command": body.command,
            "digest": body.digest.hex(),
            "advice": body.advice.json() if body.advice else None,
            "since": cast("str", rfc3339(body.since_ms)),
            "complete": body.complete,
            "requester": base32(body.requester) if body.requester else None,
        }


class Source(Protocol):
    """A part of the node whose requests wait for a person."""

    def waiting(self) -> list[WaitingBody]:
        """List its open requests, as this machine shows them."""
        ...

    async def answer(self, answer: AnswerBody, answerer: Member) -> Answered | None:
        """Check the answerer's right, the digest and the expiry, and apply the answer.

        Returns:
            None if the request is not open here, or closed before the answer took effect.

        Raises:
            Refused: The answer is not valid.
            Usage, Damaged, OurFault: The answer or its rule could not be written.
        """
        ...


class Inbox:
    """The open requests of all machines, and the way to answer them.

    Args:
        directory: Members of the mesh.
        records: Records of the mesh, in which open requests are published.
        sealer: Encrypts them.
        channels: Channels to and from other machines.
        signing_key: Key of this machine.
        mesh: Mesh for which signatures are valid.
        journal: Gets a row when a request opens and when it ends.
        clock: Reads this machine's clocks.
        answer_from: Returns the machines of that setting.

    Attributes:
        may_read_task: Tells whether a caller may see the task with an id; None for an unknown task. Set by the tasks.
    """

    def __init__(
        self,
        *,
        directory: Directory,
        records: Records,
        sealer: AddressedSealer,
        channels: Channels,
        signing_key: SigningKey,
        mesh: MeshId,
        journal: Journal,
        clock: Callable[[], Now],
        answer_from: Callable[[], Sequence[NodeId]],
    ) -> None:
        self._directory = directory
        self._channels = channels
        self._signing_key = signing_key
        self._mesh = mesh
        self._journal = journal
        self._now_ms: Callable[[], int] = lambda: clock().wall_ms
        self._sources: list[Source] = []
        self._answering = WeakValueDictionary[bytes, trio.Lock]()
        self._listed: dict[str, InboxItem] = {}
        self.records = WaitingRecords(directory, records, sealer, answer_from)
        self.may_read_task: Callable[[Call, bytes], bool | None] = unfilled

    def add_source(self, source: Source) -> Publisher:
        """List a source's requests and pass it the answers that no earlier source takes; returns its publisher."""
        self._sources.append(source)
        return Publisher(self.records, self._journal)

    async def run(self) -> None:
        """Take the answers of other machines, and repeat failed writes of records, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_supervised, "the inbox", self.records.run_retrying)
            await run_supervised("the inbox", run_taking_answers, self._channels, self._directory, self.take_untrusted)

    async def withdraw_stale(self) -> None:
        """Withdraw the requests of an earlier run of the node that no longer wait; all sources must have been added."""
        for entry in self.records.own():
            body, request = self.records.read(entry), entry.key[:REQUEST_BYTES]
            if self.records.is_open(request) or any(one.request == request for one in self._own()):
                continue
            await self.records.withdraw(request)
            if (
                body is not None
                and body.of_session is not None
                and not await late_answer(self._journal, request, self._now_ms)
            ):
                self._journal.record("inbox.expired", **item_fields(body), reason="node_stopped")

    def _own(self) -> list[WaitingBody]:
        return [body for source in self._sources for body in source.waiting()]

    def items(self) -> list[InboxItem]:
        """List the requests that wait for a person on any machine of this owner, oldest first, at most INBOX_MAX."""
        items = [InboxItem(self._directory.me.node, body) for body in self._own()]
        items += [InboxItem(node, body) for node, body in self.records.of_others()]
        items = sorted(items, key=lambda item: item.body.since_ms)[:INBOX_MAX]
        # Kept so that an answer to a request which has been answered meanwhile still reaches its machine, which tells
        # by whom.
        for item in items:
            put_newest(self._listed, item.text_id, item, INBOX_MAX)
        return items

    def item(self, text: str) -> InboxItem:
        """Find a request by the start of its id, in the inbox or among those that it listed before.

        Raises:
            Usage: No request or several requests match.
        """
        prefix = text.lower().replace("-", "").strip()
        found = find_by_id("open requests", prefix, self.items(), lambda item: item.text_id)
        found = found or find_by_id("requests", prefix, self._listed.values(), lambda item: item.text_id)
        if not found:
            raise Usage(
                f"there is no open request {text[:40]!r}",
                reason=NOT_FOUND,
                hint="it may have been answered or have expired; see hivemesh inbox",
            )
        if len(found) > 1:  # A machine can publish the id of another's request, to catch its answer.
            raise Usage(f"several machines have a request {text[:40]!r}", reason=AMBIGUOUS, hint="see hivemesh inbox")
        return found[0]

    def item_json(self, item: InboxItem) -> replies.InboxItem:
        """Convert an item to the JSON object that scripts rely on."""
        me = self._directory.me
        machine = me if item.node == me.node else self._directory.member(item.node)
        return item.json(machine.name if machine else base32(item.node)[:8]) | {
            "can_answer": item.body.kind != "task" or item.body.requester != me.node or item.node == me.node
        }

    async def answer(
        self,
        item: InboxItem,
        *,
        allow: bool,
        digest: str | None = None,
        always: bool = False,
        reason: str = "",
        mode: str = "",
        picks: Picks = (),
        also: str = "",
        is_limited: bool = False,
        may_wake: bool = False,
    ) -> Answered:
        """Give a person's answer to a request on any machine.

        Args:
            item: The request.
            allow: True to allow, False to deny.
            digest: Hexadecimal digest of what the person was shown; None uses that of the item.
            always: Apply the answer to later requests of the same kind too.
            reason: Reason for a denial, sent to the requester, or the answer to a question; at most
                REASON_BYTES_MAX bytes.
            mode: The mode in which a session goes on after its plan, or empty.
            picks: The answer to each question, if the item has their positions.
            also: The name of the agent's lasting choice that a yes comes with, or empty.
            is_limited: The denial is by a phone or token that could not have said yes.
            may_wake: The person may write to agents from where they answer.

        Returns:
            The confirmation of the request's machine.

        Raises:
            Usage: The digest is malformed.
            Refused: The answer is not valid; ``reason`` has the code.
            Unreachable: The machine with the request cannot be reached.
        """
        seen = item.body.digest if digest is None else checked_digest(digest)
        expires_ms = self._now_ms() + ANSWER_LIFE_MS
        body = AnswerBody(
            item.node,
            item.body.request,
            seen,
            ALLOW if allow else DENY,
            expires_ms,
            always,
            reason,
            mode,
            False,
            picks,
            also,
            may_wake and item.body.of_session is not None and item.body.of_session.wakes,
            is_limited,
        )
        if item.node == self._directory.me.node:
            return await self.take(body, self._directory.me)
        signed = encode(body)
        if len(signed) > ANSWER_BYTES_MAX:
            raise Usage("the answer is too long to be sent to another machine")
        signature = self._signing_key.sign(Context.ANSWER, self._mesh, signed)
        return await send_answer(self._channels, item.node, Answer(signed, signature))

    async def take_untrusted(self, answer: Answer, peer: NodeId) -> Answered:
        """Check the signature of the answer that a machine sent, take the answer, and return the reply to that machine.

        Raises:
            Malformed: The signed bytes are not an answer.
        """
        member = self._directory.member(peer)
        if member is None or not verify(member.public_key, Context.ANSWER, self._mesh, answer.body, answer.signature):
            return Answered(False, "signature", "the answer is not signed by the machine that sent it")
        body = decode_untrusted(AnswerBody, answer.body, bytes_max=ANSWER_BYTES_MAX)
        try:
            return await self.take(body, member)
        except (Refused, Usage, Damaged, OurFault) as fault:
            return Answered(False, fault.cause, fault.message)

    async def take(self, answer: AnswerBody, answerer: Member) -> Answered:
        """Have an answer checked and applied by the source of its request; of two answers only the first is taken.

        Raises:
            Refused: The answer is not valid, or too late.
            Usage, Damaged, OurFault: The answer or its rule could not be written.
        """
        if answer.worker != self._directory.me.node:
            raise Refused("the answer is meant for another machine", reason="wrong_machine")
        # One lock for each request, so that a slow hook holds up no answer to another. It goes with its last user.
        lock = self._answering.setdefault(answer.request, trio.Lock())
        async with lock:
            for source in self._sources:
                if (taken := await source.answer(answer, answerer)) is not None:
                    return taken
        late = await late_answer(self._journal, answer.request, self._now_ms) if answerer.mine else None
        raise late or Refused("there is no approval request with that id", reason="unknown")
