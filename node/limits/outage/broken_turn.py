"""Finds a turn that was cut short, and words its inbox item; no I/O."""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import Literal

from node.base.agents.registry import title_of
from node.base.agents.service_errors import Cause, is_forbidden
from node.inbox.items.choices import Asked, Choice
from node.limits.quota.question import DISMISS
from node.sessions.status.fold import Evidence
from node.sessions.status.status_rules import is_mid_turn
from node.sessions.status.summary import NO_PROJECT, SessionBody
from node.sessions.transcripts.transcript_state import TranscriptState
from node.terminals.terminal import Terminal

RETRY = "retry"
CONTINUE = "continue"
CutShort = Cause | Literal["died", "lost", "limit", "limit_and_end"]
_HEADLINES: dict[CutShort, str] = {
    "outage": "{agent} has stopped: its model's service or the network failed",
    "login": "{agent} needs a new login on {machine}",
    "refusal": "{agent} has stopped: its model's service refused the content",
    "other": "{agent} has stopped at an error of its model's service",
    "died": "{agent} died during a turn on {machine}",
    "lost": "{agent} lost its terminal during a turn",
    "limit": "{agent} was stopped by a limit that no longer holds",
    "limit_and_end": "{agent} was stopped by a limit, and its process has ended since",
}
_FORBIDDEN = "{agent} has stopped: the network or its model's service refused the request"


@dataclass(frozen=True, slots=True)
class BrokenTurn:
    """The last turn of a session, which did not come to its end.

    Attributes:
        at_ms: A time in the turn, which tells it from the session's other turns.
        error: The service's own words, redacted.
    """

    body: SessionBody
    cause: CutShort
    at_ms: int
    error: str = ""

    @property
    def key(self) -> str:
        """The name of its item."""
        return key_of(self.body)

    @property
    def has_ended(self) -> bool:
        """True if its session needs a new process."""
        return self.body.status == "ended"


def key_of(body: SessionBody) -> str:
    """Name the item of a session."""
    return f"outage {body.agent} {body.session}"


def broken_turn(body: SessionBody, evidence: Evidence) -> BrokenTurn | None:
    """Return a session's last turn if it was cut short."""
    seen = evidence.seen
    at_ms = seen.turn_ms or body.since_ms or 0
    cause = next((known for known in _HEADLINES if known == body.cut_short), None)
    if cause == "died" or cause == "lost":
        is_ended_by_script = seen.person is False and body.source == "hook"
        return None if is_ended_by_script else BrokenTurn(body, cause, at_ms)
    if cause == "limit" and (body.status, body.source) == ("ended", "process") and seen.person:
        return BrokenTurn(body, "limit_and_end", at_ms)
    if not cause or body.turn_status != "your_turn":
        return None
    return BrokenTurn(body, cause, at_ms, "" if cause == "limit" else seen.failure or body.last_words or "")


def was_lost(body: SessionBody, seen: TranscriptState, terminal: Terminal) -> bool:
    """Tell whether the end of a terminal has taken an unfinished turn with it, though no process was seen to die."""
    if not seen.turn_ms or seen.turn_ms > terminal.since_ms:
        return False
    # Of a sandbox's transcript, only the events that end a turn are known.
    is_unfinished = not seen.event if terminal.sandboxed else is_mid_turn(seen)
    if body.status != "ended":
        return terminal.alive and body.status == "your_turn" and is_unfinished
    if body.cut_short:
        return terminal.state == "lost"
    return terminal.sandboxed and is_unfinished and (terminal.state == "lost" or body.source != "hook")


def headline(turn: BrokenTurn, machine: str) -> str:
    """Describe the cause in one line."""
    project = "" if turn.body.project == NO_PROJECT else f" in {turn.body.project}"
    is_refused = turn.cause == "other" and is_forbidden(turn.error)
    return (_FORBIDDEN if is_refused else _HEADLINES[turn.cause]).format(
        agent=title_of(turn.body.agent) + project, machine=machine
    )


def question_of(turn: BrokenTurn, machine: str) -> Asked:
    """Build the question; its first choice lets the work go on."""
    lines = [turn.error] if turn.error else []
    lines.append(time.strftime("The turn began on %a %d %b at %H:%M:%S %Z.", time.localtime(turn.at_ms // 1000)))
    if turn.cause == "login":
        lines.append(f"The login has expired or is not valid. Log in to {title_of(turn.body.agent)} on {machine}.")
    dismiss = Choice(DISMISS, "The session stays as it is.")
    if turn.cause == "refusal":
        lines.append("This is not tried again. Write to the session, or start a new one.")
        return Asked("\n".join(lines), (dismiss,))
    lines.append("How should the work continue?")
    if turn.has_ended:
        go_on = Choice(CONTINUE, f"The session continues in a terminal on {machine}.")
    elif turn.cause in ("limit", "lost"):
        go_on = Choice(CONTINUE, "It continues its work, within your limits.")
    elif turn.cause == "outage":
        go_on = Choice(RETRY, "It tries again now, and then at growing intervals for up to a day.")
    else:
        go_on = Choice(RETRY, "It tries once more.")
    return Asked("\n".join(lines), (go_on, dismiss))
