"""Journal rows of inbox items, from which a late answer learns what became of its item."""

from __future__ import annotations

from collections.abc import Callable

from mesh.base.errors import Refused
from mesh.base.names import base32
from mesh.base.ports import Member
from mesh.base.printable import duration
from node.base.journal.journal import Journal
from node.base.messages.inbox import DECISION, PROPOSAL, SCREEN
from node.base.messages.tasks import AnswerBody, WaitingBody
from node.inbox.check_answer import ALLOW

ANSWERED_MS = 24 * 3_600_000
"""Time after an item's end in which a late answer is told what became of it."""
ENDINGS = {
    "dialog_closed": "it was answered or closed in the session itself",
    "hook_ended": "the session stopped waiting for the inbox",
    "session_ended": "its session ended",
    "timed_out": "nobody answered in time",
    "changed": "a file that it covers changed",
    "gate_answered": "the gate answered it",
    "on_screen": "its dialog is a new item now (see hivemesh inbox)",
    "withdrawn": "it was withdrawn",
    "displaced": "it made room for a newer request",
    "node_stopped": "the node of its machine stopped; if it still waits, it is a new item (see hivemesh inbox)",
}
"""Reasons for which an item ends without an answer from the inbox, each with its words for a late answer."""


def is_standing(body: WaitingBody) -> bool:
    """Return whether an item is a proposal or decision that the node itself keeps, without a time limit."""
    if body.of_session is not None and body.of_session.mode == DECISION:
        return True
    return body.session is None and body.kind == PROPOSAL


def item_fields(body: WaitingBody) -> dict[str, object]:
    """Return the fields that all journal rows of an item have."""
    more = body.of_session
    # The content of files and what nobody has accepted stay out of the journal, which agents can read.
    may_quote_files = more is not None and (more.form == "diff" or more.mode == SCREEN)
    command = "" if is_standing(body) else body.command.partition("\n")[0] if may_quote_files else body.command
    return {
        "id": base32(body.request),
        "kind": body.kind,
        "agent": (more.agent or None) if more else None,
        "session": body.session,
        "project": (more.project or None) if more else None,
        "task": base32(body.task) if body.task else None,
        "what": body.what,
        "command": command,
    }


def answer_fields(answer: AnswerBody, answerer: Member) -> dict[str, object]:
    """Return the further fields of the row ``inbox.answered``."""
    return {
        "answer": "allow" if answer.decision == ALLOW else "deny",
        "text": answer.reason or None,
        "always": answer.always,
        **({"session_mode": answer.mode} if answer.mode else {}),
        **({"also": answer.also} if answer.also else {}),
        "by": answerer.owner_name,
        "from": answerer.name,
        "from_node": base32(answerer.node),
    }


def ago(passed_ms: int) -> str:
    """Format the time since an answer."""
    passed_s = max(1, passed_ms // 1000)
    return f"{duration(passed_s, 1)} ago"


async def late_answer(journal: Journal, request: bytes, now_ms: Callable[[], int]) -> Refused | None:
    """Return the refusal that says how an item ended; None if the journal has no end of it in the last day."""
    await journal.flush()
    since_ms, item = now_ms() - ANSWERED_MS, base32(request)
    answers = journal.latest("inbox.answered", since_ms=since_ms, id=item)
    # A proposal can have been open before under the same id.
    for row in journal.latest("inbox.expired", since_ms=answers[0].at_ms if answers else since_ms, id=item):
        ending = ENDINGS.get(row.fields["reason"], ENDINGS["withdrawn"])
        return Refused(f"too late: {ending}, {ago(now_ms() - row.at_ms)}", reason="too_late")
    for row in answers:
        word = "denied" if row.fields["answer"] == "deny" else "answered" if row.fields["text"] else "allowed"
        return Refused(
            f"too late: already {word} on {row.fields['from']}, {ago(now_ms() - row.at_ms)}", reason="answered"
        )
    return None
