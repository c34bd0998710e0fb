"""Approval by the user before a machine joins, for invites that require it: one question per invite, with a time limit.

The invite's requirement is stored on disk. The question exists only while the joining machine is connected, and counts
as refused if nobody answers. So no failure admits a machine.
"""

from __future__ import annotations

from dataclasses import dataclass, field

import trio

ASSENT_S = 60.0
"""Time that a joining machine waits for the user's approval; after that it is refused."""


@dataclass(slots=True)
class JoinQuestion:
    """A question to the user: may this machine join?

    Attributes:
        name: The machine's name as it sent it, safe to show.
        remote: Its address and port.
        fingerprint: Fingerprint of the key it proved, for the user to compare.
    """

    name: str
    remote: str
    fingerprint: str
    answered: trio.Event = field(default_factory=trio.Event)
    allowed: bool = False


class JoinApprovals:
    """The questions to the user whether a machine may join that have no answer yet, at most one per invite."""

    def __init__(self) -> None:
        self._waiting: dict[bytes, JoinQuestion] = {}

    def asked(self, invite: bytes) -> JoinQuestion | None:
        """Return the question about the machine that waits to join with this invite; None if none waits."""
        return self._waiting.get(invite)

    def answer(self, invite: bytes, fingerprint: str, *, allow: bool) -> bool:
        """Record the user's answer to the question whether one machine may join.

        Args:
            invite: The invite's id.
            fingerprint: Fingerprint of the machine that the user was shown; if another one waits, nothing happens.
            allow: True if the user approves it.

        Returns:
            True if that machine was still waiting.
        """
        question = self._waiting.get(invite)
        if question is None or question.fingerprint != fingerprint or question.answered.is_set():
            return False
        question.allowed = allow
        question.answered.set()
        return True

    async def ask(self, invite: bytes, question: JoinQuestion) -> None:
        """Ask the user whether a machine may join, and wait at most ASSENT_S for the answer. If another machine waits
        with the same invite, this one is refused at once.

        If cancelled: the question is removed.
        """
        if invite in self._waiting:
            return
        self._waiting[invite] = question
        try:
            with trio.move_on_after(ASSENT_S):
                await question.answered.wait()
        finally:
            del self._waiting[invite]
