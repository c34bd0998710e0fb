"""Interface of an agent's part ``prompts``, which answers the dialogs for which no hook can wait."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple, Protocol

EDITS, RULE, FOLDER, SESSION = LASTING_NAMES = ("edits", "rule", "folder", "session")
"""Kinds of lasting choices: further edits, a rule of the agent's own, a further folder, the same call in a session."""


class LastingChoice(NamedTuple):
    """A yes that the agent itself offers, and that also holds for later calls.

    Attributes:
        name: One of LASTING_NAMES.
        label: All that it grants, as words that can follow "Allow, and".
        value: The agent's own form of it, which only the agent's parts read.
    """

    name: str
    label: str
    value: Any


@dataclass(frozen=True, slots=True)
class Decision:
    """A person's answer to a prompt. After a no the agent goes on without the call.

    Attributes:
        text: What the agent is told about a no.
        has_reason: That text has the person's own words.
        answers: The answer to each question, by the question's text.
        lasting: The choice that a yes comes with; without one, the yes is for this call only.
    """

    allowed: bool
    text: str = ""
    has_reason: bool = False
    answers: Mapping[str, str] = field(default_factory=dict)
    lasting: LastingChoice | None = None


SendDecision = Callable[[Decision], Awaitable[str | None]]
"""Passes a decision to the agent. Returns a note for the person, which may be empty, or None if the dialog has closed.
Raises Refused if the dialog stays open.
"""


@dataclass(frozen=True, slots=True, eq=False)
class ServedPrompt:
    """An open dialog as the agent's server states it, in the words of a hook's event.

    Attributes:
        call_id: Empty if the server does not name the call.
        tool_input: None if the server cannot tell it; then only the hook's event with that id shows the call.
        send: None if only the agent's own dialog takes the answer.
        reason: The agent's reason for asking, or empty.
    """

    session: str
    subagent: str
    cwd: str
    call_id: str
    tool: str
    tool_input: Mapping[str, Any] | None
    send: SendDecision | None
    reason: str = ""
    lasting: Sequence[LastingChoice] = ()


class PromptListener(Protocol):
    """Is told about the dialogs of a server."""

    async def opened(self, prompt: ServedPrompt) -> None:
        """Take a dialog that is open."""

    def closed(self, prompt: ServedPrompt) -> None:
        """Take the end of a dialog, whoever answered it."""


class OnScreen(NamedTuple):
    """The way to answer a call's dialog by keys; Escape is the no.

    Attributes:
        yes: Index of the choice that allows the call once.
        is_whole: The screen shows all of the call, so no other call can be meant.
        no_ends_turn: Escape also ends the turn, so the agent must be told to go on.
        lasting: The value of each is the index of its choice.
    """

    yes: int
    is_whole: bool
    no_ends_turn: bool
    lasting: Sequence[LastingChoice] = ()


class PromptsPart(Protocol):
    """Answers the agent's dialogs through its server, or by keys in a HiveMesh terminal."""

    async def follow(self, folder: Path, listener: PromptListener) -> None:
        """Report the dialogs of the server of one of the agent's folders, until cancelled.

        Raises:
            Refused: The server does not run, or the connection broke. The dialogs may still be open.
        """

    def on_screen(self, text: str, choices: Sequence[str], tool: str, given: Mapping[str, Any]) -> OnScreen | None:
        """Recognise a dialog as the prompt for a call; None if it asks for something else, or for more."""

    def asks_about_plan(self, choices: Sequence[str]) -> bool:
        """Recognise the dialog that follows a turn which has proposed a plan."""

    async def carry_out_plan(self, folder: Path, session: str) -> None:
        """Have a session in the agent's server leave its mode for planning, and begin the work; raises Refused."""

    def side_questions(self, tool: str, given: Mapping[str, Any]) -> Mapping[str, Any] | None:
        """Return the questions of a call that does not wait for the answers, as ``AskUserQuestion`` has them."""
