"""The question whether replies may reach Claude Code as the user's prompts."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from node.base.config.settings import Settings, load_settings
from node.base.home.paths import find_home
from node.inbox.check_answer import ALLOW, DENY
from node.inbox.sources.reply_consent import ReplyConsent
from tests.support.fakes.inbox_machine import Laptop


class SettingsFile:
    """Live settings that are read anew from their file each time."""

    def __init__(self, folder: Path) -> None:
        self.home = find_home(str(folder), {})

    @property
    def current(self) -> Settings:
        return load_settings(self.home, {}, {})

    async def edit(self, change: Callable[[], object]) -> None:
        change()


@pytest.fixture
def consent(laptop: Laptop, tmp_path: Path) -> ReplyConsent:
    settings: Any = SettingsFile(tmp_path)
    return ReplyConsent(settings.home, settings, laptop.questions)


@pytest.mark.parametrize(("answer", "is_on"), [(ALLOW, True), (DENY, False)])
async def test_it_is_asked_once_and_only_a_yes_turns_replies_into_prompts(
    laptop: Laptop, consent: ReplyConsent, answer: int, is_on: bool
) -> None:
    await consent.ask()
    await consent.ask()
    consent.withdraw_if_decided()
    assert len(list(laptop.items)) == 1
    assert await laptop.answer(laptop.tower) != "taken"
    assert await laptop.answer(laptop.me, decision=answer) == "taken"
    assert "sessions.reply_as_user" in consent.live.current.stated
    assert consent.live.current.sessions_reply_as_user is is_on


async def test_the_question_goes_when_the_setting_is_made_by_hand(laptop: Laptop, consent: ReplyConsent) -> None:
    await consent.ask()
    consent.home.config_file.write_text("[sessions]\nreply_as_user = false\n")
    consent.withdraw_if_decided()
    assert not list(laptop.items)
