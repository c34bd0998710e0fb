"""Messages between machines of one owner for ``session record``, ``session export`` and ``lesson skills``."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Range, Registry, Size
from node.base.messages.sessions import TIME_MS_MAX, TurnPart
from node.base.messages.sync import OfferChunk

CONVERSATION_BYTES_MAX = 64 << 20
"""Bytes of the encoded parts of one conversation; later parts are left out, and the command says so."""
CONVERSATION_PARTS_MAX = 100_000
"""Parts of one conversation; later ones are left out in the same way."""
HIGHLIGHTS_MAX = 200
"""Highlights of one recording; earlier ones are left out, and the command says so."""
SKILLS_MAX = 256
"""Skills and commands that one machine lists; it counts further ones, which can be fetched by name."""
ABOUT_BYTES_MAX = 300
"""Bytes of the description of a skill, or of the reason why it stays; the rest is cut off."""


@dataclass(frozen=True, slots=True)
class AskConversation:
    """Request for the parts of a conversation in a period, or only its last highlights; the answer is one ``TurnPart``
    for each, oldest first.
    """

    agent: Annotated[str, Size(1, 32)]
    session: Annotated[str, Size(1, 128)]
    since_ms: Annotated[int, Range(0, TIME_MS_MAX)]
    until_ms: Annotated[int, Range(0, TIME_MS_MAX)]
    highlights: bool


@dataclass(frozen=True, slots=True)
class LeftOut:
    """Number of the highlights before those that follow, or of the skills behind a full list.

    Attributes:
        hooks_only: The parts that follow are only the latest that hooks have reported.
    """

    count: Annotated[int, Range(0, 1 << 40)]
    hooks_only: bool = False


@dataclass(frozen=True, slots=True)
class AskSkills:
    """Request for the list of skills and commands; with a name, for that one as an encoded ``Offer`` in chunks."""

    name: Annotated[str, Size(0, 200)]


@dataclass(frozen=True, slots=True)
class SkillEntry:
    """One line of the list: ``skills/NAME`` or ``commands/NAME``, its description, and the reason why it is not handed
    out.
    """

    name: Annotated[str, Size(1, 200)]
    about: Annotated[str, Size(0, ABOUT_BYTES_MAX)]
    withheld: Annotated[str, Size(0, ABOUT_BYTES_MAX)] = ""


@dataclass(frozen=True, slots=True)
class StillReading:
    """Sign of life while a transcript is read."""


@dataclass(frozen=True, slots=True)
class AnswerEnd:
    """Last message of every answer, with the reason if it has failed."""

    error: Annotated[str, Size(0, ABOUT_BYTES_MAX)] = ""


RECORD_MESSAGES = Registry(
    {
        350: AskConversation,
        351: TurnPart,
        352: AskSkills,
        353: SkillEntry,
        354: OfferChunk,
        355: StillReading,
        356: AnswerEnd,
        357: LeftOut,
    }
)
"""Messages on channels with purpose 260 only."""
