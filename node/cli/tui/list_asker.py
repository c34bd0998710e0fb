"""Asks the questions of an answer that is given beside the list, in dialogs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, Protocol

from node.cli.tui.answers import Answers, identity
from node.cli.tui.client import NodeClient
from node.cli.tui.lines import LinesView

if TYPE_CHECKING:
    from node.base import replies
    from node.cli.tui.dialogs import Dialog


class Host(Protocol):
    """The parts of the screen that answers use."""

    def tell(self, text: str, *, error: bool = False) -> None:
        """Show a notice."""

    def start(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run something in the background."""

    def ask_nowait(self, dialog: Dialog, then: Callable[[Any], object] | None = None) -> bool:
        """Show a dialog; False if one is open."""

    async def show_in_inbox(self) -> None:
        """Open the request in the inbox."""


class ListAsker:
    """The ``Asker`` of the inspector; an item that does not fit there is answered in the inbox."""

    def __init__(self, app: Host, client: NodeClient, inspector: LinesView) -> None:
        self._inspector = inspector
        self._app = app
        self._whole: object = None
        self.answers = Answers(client, self)

    def show(self, item: replies.InboxItem | None, *, is_whole: bool) -> bool:
        """Take the item that the inspector draws; True if it is a new one."""
        is_new = self.answers.show(item)
        if is_new:
            self._whole = None
        if is_whole and self._whole is None:
            self._whole = identity(item)
            self.answers.begin_again()
        return is_new

    def has_shown_all(self) -> bool:
        """Tell whether all of the item has been on the screen."""
        return self._whole is not None and not self._inspector.scroll_offset.y

    def show_rest(self) -> object:
        """Open the item in the inbox."""
        return self._app.show_in_inbox()

    def tell(self, text: str, *, error: bool = False) -> None:
        """Show a notice."""
        self._app.tell(text, error=error)

    def start(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run something in the background."""
        self._app.start(work)

    def ask_text(self, question: str, typed: Callable[[str], object], text: str = "") -> None:
        """Ask for a line."""
        from node.cli.tui.dialogs import Field, Form

        form = Form("Answer", "send", [Field("text", "your words", text)], question)
        self._app.ask_nowait(form, lambda values: typed(values["text"]))

    def confirm(self, question: str, then: Callable[[], object], key: str = "y") -> None:
        """Ask for one key."""
        from node.cli.tui.dialogs import Alert, Confirmation

        dialog: Dialog
        if key == "enter":
            dialog = Alert(question, "Answer", "Enter yes · Esc no")
        else:
            dialog = Confirmation("Answer", question, yes=key)
        if not self._app.ask_nowait(dialog, lambda _: then()):
            self.tell("not answered, because it needs your confirmation; try it again", error=True)
