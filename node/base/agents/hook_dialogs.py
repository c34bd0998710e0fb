"""Recognises the dialogs in which an answer lets an agent run without hooks, and so without rules."""

from __future__ import annotations

import re

from node.base.agents.record import Agent
from node.base.agents.registry import find_agent


def escape_skips_hooks(agent: str, dialog: str) -> bool:
    """Tell whether Escape would start an agent without hooks; ``dialog`` is the text with its choices."""
    record = find_agent(agent) or Agent
    return bool(record.hooks_question and re.search(record.hooks_question, dialog))


def choice_skips_hooks(agent: str, dialog: str, label: str) -> bool:
    """Tell whether a choice may turn hooks off. In a dialog about hooks, each unknown one counts."""
    record = find_agent(agent) or Agent
    if label and label == record.hooks_choice:
        return False
    return bool(record.hooks_menus and re.search(record.hooks_menus, dialog))
