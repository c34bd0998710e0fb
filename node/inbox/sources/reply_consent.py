"""Asks once whether replies may reach Claude Code as the user's prompts, on a machine whose setup did not name that."""

from __future__ import annotations

import time
from dataclasses import dataclass
from functools import partial

import trio

from node.base.config.live import LiveSettings
from node.base.config.settings import REPLY_AS_USER, set_setting
from node.base.home.paths import Home
from node.hooks.plugins.install import find_plugins
from node.hooks.plugins.upgrade import check_age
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

    async def ask(self, agent: str) -> None:
        """Put the question into the inbox, unless it is there."""
        settle = partial(self._settle, agent)
        await self.questions.ask_person(Proposal(REPLY_AS_USER, _WHAT, _TEXT, settle, yes_label="Turn on"))

    def withdraw_if_decided(self) -> None:
        """Close the question once the setting has a value."""
        if REPLY_AS_USER in self.live.current.stated:
            self.questions.withdraw(REPLY_AS_USER)

    async def _settle(self, agent: str, is_allowed: bool) -> str:
        if not is_allowed:
            await self.live.edit(partial(set_setting, self.home, REPLY_AS_USER, "off"))
            return "replies stay notes"
        is_new = await trio.to_thread.run_sync(self._add_mod, agent)
        await self.live.edit(partial(set_setting, self.home, REPLY_AS_USER, "on"))
        if is_new:
            return "restart your Claude Code sessions to load the mod"
        return "your next reply is a prompt"

    def _add_mod(self, agent: str) -> bool:
        """Upgrade the plugins that an older version wrote; returns whether there were any."""
        older = [plugin for plugin in find_plugins(self.home, {}, {}) if plugin.agent == agent and check_age(plugin)]
        for plugin in older:
            plugin.install(time.time_ns() // 1_000_000)
        return bool(older)
