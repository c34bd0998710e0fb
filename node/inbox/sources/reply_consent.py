"""Asks once whether replies may reach Claude Code as the user's prompts, on a machine whose setup did not name that."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from node.base.config.live import LiveSettings
from node.base.config.settings import REPLY_AS_USER, set_setting
from node.base.home.paths import Home
from node.inbox.sources.questions import NodeQuestions, Proposal

_WHAT = "Send your replies to Claude Code as your own prompts?"
_TEXT = (
    "Claude read your last reply as a note, which answers no question.\n"
    "A mod in the HiveMesh plugin can submit replies as if you had typed them: from this machine, "
    "from machines that may control its sessions, and from phones with full control."
)


@dataclass(frozen=True, slots=True)
class ReplyConsent:
    """The question, and what its answer changes."""

    home: Home
    live: LiveSettings
    questions: NodeQuestions

    async def ask(self) -> None:
        """Put the question into the inbox, unless it is there."""
        await self.questions.ask_person(Proposal(REPLY_AS_USER, _WHAT, _TEXT, self._settle, yes_label="Turn on"))

    def withdraw_if_decided(self) -> None:
        """Close the question once the setting has a value."""
        if REPLY_AS_USER in self.live.current.stated:
            self.questions.withdraw(REPLY_AS_USER)

    async def _settle(self, is_allowed: bool) -> str:
        await self.live.edit(partial(set_setting, self.home, REPLY_AS_USER, "on" if is_allowed else "off"))
        return "your next reply is a prompt" if is_allowed else "replies stay notes"
