"""The life of a message as pure functions, at its home and in a copy.

The home decides where a message is offered and who takes it, and sends the whole message, the original, with a rising
version. A copy reports how far it has come. Both merges can be repeated and reordered, so the transport only has to
send the newest state until that is confirmed.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, replace

from mesh.base.errors import Refused
from mesh.base.names import base32
from node.coordination.mail.message import ANSWER, ENDS, NOTICE, TTL_MS, UNREAD, Message, State, address_of
from node.coordination.roles.proven_caller import Party

TAKEN_MS = 10 * 60_000
"""Time for which ``--any`` work is taken; unless it is renewed, another session may then take it."""
KEPT_MS = 7 * 86_400_000
"""Time for which a message is kept after its life; then it is deleted."""
ID_BYTES = 10


@dataclass(frozen=True, slots=True)
class Report:
    """The fields of a copy that its home has to learn."""

    id: str
    state: State
    reason: str
    reader: Party | None
    attempt: int
    result: str
    arrived_ms: int
    shown_ms: int
    ended_ms: int


def id_from(*words: str) -> str:
    """Derive the id of a message that must be sent only once."""
    return base32(
        hashlib.blake2b(
            "\0".join(words).encode(errors="replace"), digest_size=ID_BYTES, person=b"hivemesh-mail"
        ).digest()
    )


def answer_id(message: str) -> str:
    """Return the id of the mail that brings a message's result to its sender."""
    return id_from("done", message)


def name_of(party: Party | None) -> str:
    """Name a party in a sentence."""
    if party is None:
        return "somebody"
    who = (
        {"person": "a person", "node": "the node"}.get(party.kind) or party.role or f"{party.kind} {party.session[:8]}"
    )
    return f"{who} on {party.name}"


def is_same(one: Party | None, other: Party) -> bool:
    """Tell whether two parties are one reader; a role can have several."""
    return one is not None and (one.kind, one.node, one.session) == (other.kind, other.node, other.session)


def _settled(message: Message) -> Message:
    if message.state in ENDS:
        return message
    return replace(
        message,
        state="taken"
        if message.taken_ms
        else "shown"
        if message.shown_ms
        else "arrived"
        if message.arrived_ms
        else "waiting",
    )


def arrive(message: Message, now_ms: int) -> Message:
    """Note that a message is stored on its reader's machine."""
    return message if message.state in ENDS else _settled(replace(message, arrived_ms=message.arrived_ms or now_ms))


def show(message: Message, reader: Party, now_ms: int) -> Message:
    """Note that a reader has seen a message; that is also true of one that has expired meanwhile."""
    return _shown(message, reader, now_ms, now_ms)


def _shown(message: Message, reader: Party | None, arrived_ms: int, shown_ms: int) -> Message:
    if message.shown_ms or message.state == "refused":
        return message
    if message.state == "expired" and not message.any:
        message = replace(message, state="shown", reason="", ended_ms=0)
    return _settled(
        replace(
            message, arrived_ms=message.arrived_ms or arrived_ms, shown_ms=shown_ms, reader=message.reader or reader
        )
    )


def place(message: Message, places: tuple[str, ...], project: str) -> Message:
    """Route a message. One that leaves a machine has not arrived any more."""
    arrived_ms = message.arrived_ms if message.any or places == message.places else 0
    return _settled(replace(message, places=places, project=project, arrived_ms=arrived_ms))


def check_open(message: Message) -> None:
    """Raise ``Refused`` for a message that has ended or waits for a person."""
    if message.state in ENDS:
        how = (
            f"is already done, by {name_of(message.reader)}"
            if message.state == "done"
            else "has expired"
            if message.state == "expired"
            else "was refused"
        )
        raise Refused(f"this message {how}", reason=message.state)
    if message.held:
        raise Refused("this message waits for a person's word", reason="held", hint="see hivemesh inbox")


def take(message: Message, reader: Party, now_ms: int) -> Message:
    """Give a message to one reader, or renew that; only its home may.

    Raises:
        Refused: Another reader has it, or it has ended. A hand-over is taken only once, even by the same reader.
    """
    message = tick(message, now_ms)
    check_open(message)
    until_ms = now_ms + TAKEN_MS if message.any and message.kind != "handoff" else 0
    if message.taken_ms:
        if message.kind == "handoff" or not is_same(message.reader, reader):
            raise Refused(f"this message is already taken, by {name_of(message.reader)}", reason="taken")
        return replace(message, taken_until_ms=until_ms)
    return replace(
        arrive(message, now_ms),
        state="taken",
        reader=reader,
        attempt=message.attempt + 1,
        taken_ms=now_ms,
        taken_until_ms=until_ms,
    )


def finish(message: Message, reader: Party, result: str, now_ms: int) -> Message:
    """Acknowledge a message; a repetition changes nothing.

    Raises:
        Refused: It has ended otherwise, or is ``--any`` work of another reader.
    """
    if (
        message.state == "done"
        and (is_same(message.reader, reader) or not message.any)
        and result in ("", message.result)
    ):
        return message
    check_open(message)
    if message.any and not (message.taken_ms and is_same(message.reader, reader)):
        raise Refused(
            f"this message is taken by {name_of(message.reader)}" if message.taken_ms else "this message is not taken",
            reason="taken",
        )
    return replace(arrive(message, now_ms), state="done", reader=reader, result=result, ended_ms=now_ms)


def end(message: Message, state: State, reason: str, now_ms: int) -> Message:
    """Let a message expire or refuse it, unless it has ended."""
    return message if message.state in ENDS else replace(message, state=state, reason=reason, ended_ms=now_ms, held="")


def due_ms(message: Message) -> int:
    """Return the time of the next change by :func:`tick`, or of the deletion."""
    if message.state not in ENDS:
        if message.taken_until_ms:
            return message.taken_until_ms
        if message.places or is_new(message):
            return message.expires_ms
    return (message.ended_ms if message.state in ENDS else message.expires_ms) + KEPT_MS


def is_new(message: Message) -> bool:
    """Tell whether a message still looks for a reader."""
    return message.state in UNREAD or (message.any and message.state == "shown")


def tick(message: Message, now_ms: int) -> Message:
    """Free work that was not renewed, and end a message whose life is over; one that was read keeps its state."""
    if message.state in ENDS or now_ms < message.taken_until_ms:
        return message
    if message.taken_until_ms:
        message = _settled(replace(message, taken_ms=0, taken_until_ms=0))
    if now_ms < message.expires_ms:
        return message
    if not is_new(message):
        return replace(message, places=())
    why = (
        "no person allowed it"
        if message.held
        else "nobody took it"
        if message.any
        else "nobody read it"
        if message.arrived_ms
        else "it reached nobody"
    )
    return end(message, "expired", f"{why} in time", now_ms)


def merge_report(message: Message, report: Report, machine: str) -> Message:
    """Apply the report of a machine at the home. The result of an earlier attempt does not count."""
    is_place = machine in message.places
    if is_place and report.arrived_ms:
        message = arrive(message, report.arrived_ms)
    if report.shown_ms:
        message = _shown(message, report.reader, report.arrived_ms, report.shown_ms)
    if report.state == "done" and message.state != "done" and report.attempt == message.attempt:
        arrived_ms = message.arrived_ms or report.arrived_ms
        return replace(
            message,
            state="done",
            reason="",
            reader=report.reader,
            result=report.result,
            arrived_ms=arrived_ms,
            ended_ms=report.ended_ms,
        )
    if report.state == "refused" and is_place and not message.any:
        return end(message, "refused", report.reason, report.ended_ms)
    return message


def merge_original(copy: Message, original: Message) -> Message:
    """Apply the home's version to a copy, and keep what the home has not yet learnt."""
    if original.version <= copy.version:
        return copy
    merged = replace(
        original,
        arrived_ms=original.arrived_ms or copy.arrived_ms,
        shown_ms=original.shown_ms or copy.shown_ms,
        reader=original.reader or copy.reader,
    )
    is_done = copy.state == "done" and original.state != "done" and copy.attempt == original.attempt
    if is_done or (copy.state == "refused" and original.state not in ENDS and original.places == copy.places):
        return replace(
            merged, state=copy.state, reason=copy.reason, reader=copy.reader, result=copy.result, ended_ms=copy.ended_ms
        )
    return _settled(merged)


def is_ahead(copy: Message, known: Message) -> bool:
    """Tell whether a copy has come further than another state of it."""
    has_ended = copy.state in ("done", "refused") and copy.state != known.state
    return has_ended or bool(copy.shown_ms and not known.shown_ms) or bool(copy.arrived_ms and not known.arrived_ms)


def by_own_clock(original: Message, lead_ms: int) -> Message:
    """Move the deadlines of an original by the lead of this machine's clock over that of its home."""
    until_ms = original.taken_until_ms and max(1, original.taken_until_ms + lead_ms)
    return replace(original, expires_ms=max(1, original.expires_ms + lead_ms), taken_until_ms=until_ms)


def news_of(message: Message, node: Party, now_ms: int) -> Message | None:
    """Make the mail that tells an agent how its message ended; news has no news, so that two agents cannot thank each
    other for ever.
    """
    if message.sender.kind not in ("session", "task") or message.kind in (ANSWER, NOTICE, "result"):
        return None
    if message.state == "done" and message.result and message.reader is not None:
        sender, kind, text = message.reader, ANSWER if message.reader.kind == "person" else "result", message.result
    elif message.state in ("expired", "refused"):
        how = "has expired" if message.state == "expired" else "was refused"
        sender, kind, text = node, NOTICE, f"Your message {message.id} to {message.to} {how}: {message.reason}"
    else:
        return None
    return Message(
        id_from(message.state, message.id),
        kind,
        sender,
        address_of(message.sender),
        text,
        now_ms,
        now_ms + TTL_MS,
        thread=message.thread,
        reply_to=message.id,
        project=message.sender.project,
        hops=message.hops,
        streak=message.streak + 1,
        home=message.home,
    )
