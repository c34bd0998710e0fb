"""Textual messages from a widget in the main pane to the screen around it."""

from __future__ import annotations

from dataclasses import dataclass

from textual.message import Message


@dataclass
class Notice(Message):
    """A line for the user, shown above the bottom line until the next key; the screen escapes it."""

    text: str
    error: bool = False


class ClosePane(Message):
    """Request to close the widget and to give the keys back to the list."""
