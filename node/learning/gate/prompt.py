"""A permission prompt, and a model's answer to it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Prompt:
    """A tool call that waits for a person; ``subject`` is its whole command line, path or URL, and is not redacted."""

    agent: str
    session: str
    project: str
    cwd: str
    tool: str
    subject: str
    tool_input: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class ModelAnswer:
    """A model's opinion about a prompt.

    Attributes:
        verdict: ``allow``, ``deny`` or ``ask``.
        reason: Free text, which only the person sees.
        answers: In mode ``auto`` it answers the prompt; else it is advice.
    """

    verdict: str
    confidence: float
    reason: str
    answers: bool = False
