"""Answers the inbox item that is on the screen, beside the list or in the inbox.

An answer carries the digest of the item as it was drawn. A key gives one only if all of the item has been on the
screen, and neither in the item's first second nor while the key is held down. A denial asks first, and names the item.
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from mesh.base.errors import MeshError
from node.base import replies
from node.cli.client import NodeError
from node.cli.console import shown
from node.cli.table import cut
from node.cli.tui.client import NodeClient, error_text
from node.cli.tui.keys import DIGITS, Command, find_command, key_for
from node.cli.tui.lines import LinesView
from node.cli.tui.request import further_actions, numbered_actions
from node.inbox.items.offers import action_of, answer_arguments
from node.inbox.items.ticks import takes_ticks

if TYPE_CHECKING:
    from node.cli.tui.dialogs import Dialog

SETTLE_S = 1.0
"""Time for which an item must have been shown before a key answers it."""
REPEAT_S = 0.7
"""Time after a refused key in which the next counts as held down; longer than the delay before a key repeats."""

Answer = tuple[str, str]
"""The numbers of the choices for one question, and the user's own words."""


class Asker(Protocol):
    """The view that shows the item."""

    def tell(self, text: str, *, error: bool = False) -> None:
        """Show a notice."""

    def start(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run something in the background."""

    def ask_text(self, question: str, typed: Callable[[str], object], text: str = "") -> None:
        """Ask for a line."""

    def confirm(self, question: str, then: Callable[[], object], key: str = "y") -> None:
        """Ask for one key."""

    def has_shown_all(self) -> bool:
        """Tell whether all of the item has been on the screen."""

    def show_rest(self) -> object:
        """Lead the user to the rest of the item."""


def identity(item: replies.InboxItem | None) -> tuple[str, str, str] | None:
    """Return a value that differs if the item is another one, or has changed."""
    return None if item is None else (item["node"], item["id"], item["digest"])


def _named(item: replies.InboxItem) -> str:
    return f'"{cut(shown(item["summary"]), 32)}" on {item["name"]}'


class Answers:
    """The commands of the shown item, and the answers so far to an item with several questions.

    Attributes:
        item: The shown item, with its offers.
    """

    def __init__(self, client: NodeClient, asker: Asker, on_tick: Callable[[], None] = lambda: None) -> None:
        self._on_tick = on_tick
        self._client = client
        self._asker = asker
        self.item: replies.InboxItem | None = None
        self._since_s = 0.0
        self._held_until_s = 0.0
        self._sent: object = None
        self._answers: list[Answer] = []
        self._marked: list[int] = []
        self._reworded: dict[int, str] = {}

    def show(self, item: replies.InboxItem | None) -> bool:
        """Take the item that is drawn now; True if it is not the one from before."""
        is_new = identity(item) != identity(self.item)
        self.item = item
        if is_new:
            self._answers = []
            self._marked = []
            self._reworded = {}
            self._sent = None
            self.begin_again()
        return is_new

    def begin_again(self, if_after_s: float = 0.0) -> None:
        """Let the item's first second begin now; with a time, only if the item came later, as behind a dialog."""
        if self._since_s >= if_after_s:
            self._since_s = time.monotonic()

    @property
    def question(self) -> replies.ItemQuestion | None:
        """The question that a digit answers."""
        action = action_of(self.item, "answer") if self.item else None
        if not self.item or not action or action["refused"] or not self.item["asked"]:
            return None
        return self.item["asked"][len(self._answers)]

    def commands(self, pressed_s: float | None = None) -> list[Command]:
        """List the commands. They stay bound to this item, and to the time of the key or else to the present."""
        item = self.item
        if item is None:
            return []
        at_s = time.monotonic() if pressed_s is None else pressed_s
        guarded = [
            command._replace(run=partial(self._if_seen, item, at_s, command.run)) for command in self._yeses(item)
        ]
        if (deny := action_of(item, "deny")) is None:
            return guarded
        no = Command("deny", deny["label"], partial(self._deny, item, deny), deny["label"].lower(), deny["refused"])
        return [no, *guarded] if item.get("dangerous") else [*guarded, no]

    def command_for(self, name: str | None, pressed_s: float) -> Command | None:
        """Return the command of a key. A key that would answer another kind of item names the keys of this one."""
        commands = self.commands(pressed_s)
        command = find_command(commands, name)
        if command or self.item is None or name not in ("allow", *DIGITS):
            return command
        if name == "allow" and not self._asker.has_shown_all():
            return Command("", "", self._asker.show_rest)
        hinted = (other for other in commands if other.hint and not other.refused)
        keys = ", ".join(f"{other.keys or key_for(other.name)} {other.hint}" for other in hinted)
        reason = next((other.refused for other in commands if other.refused), "it cannot be answered here")
        return Command("", "", partial(self._asker.tell, f"not answered: {f'its keys are {keys}' if keys else reason}"))

    def _yeses(self, item: replies.InboxItem) -> Iterator[Command]:
        allow = action_of(item, "allow")
        question = self.question
        if question and question["several"] and takes_ticks(item):
            yield from self._ticks(item, question["choices"])
        elif question:
            yield from self._choices(item, question)
            if allow and allow["usual"]:  # A decision whose first choice is a yes.
                ask = partial(
                    self._asker.confirm, f"{allow['label']} {_named(item)}?", partial(self._send, item, allow), "enter"
                )
                yield Command("allow", allow["label"], ask, allow["label"].lower())
        elif answer := action_of(item, "answer"):  # It is cut, or must be answered elsewhere.
            yield Command("allow", answer["label"], self._asker.show_rest, "", self._refusal(item, answer))
        elif allow:
            then = f", then {modes[0]} mode" if (modes := item.get("modes")) else ""
            hint = "" if item.get("dangerous") else allow["label"].lower() + then
            yield Command(
                "allow", allow["label"] + then, partial(self._do, item, allow), hint, self._refusal(item, allow)
            )
        numbers = {id(action): str(number) for number, action in numbered_actions(item).items()}
        for action in further_actions(item):
            yield Command(
                numbers.get(id(action), ""), action["label"], partial(self._do, item, action), "", action["refused"]
            )

    def _refusal(self, item: replies.InboxItem, action: replies.ItemAction) -> str | None:
        """Return the node's reason against an action, unless it is only that this view has the item cut."""
        is_cut_here = item["can_answer"] and not item["complete"] and not self._asker.has_shown_all()
        return None if is_cut_here else action["refused"]

    def _choices(self, item: replies.InboxItem, question: replies.ItemQuestion) -> Iterator[Command]:
        add = partial(self._add_answer, item, [*self._answers])
        count = len(question["choices"])
        hint = "mark" if question["several"] else "choose"
        if len(item["asked"]) > 1:
            hint += f" (question {len(self._answers) + 1} of {len(item['asked'])})"
        for number, choice in enumerate(question["choices"], 1):
            choose = partial(self._choose, question, number, add)
            keys = "1" if count == 1 else f"1-{min(count, len(DIGITS))}"
            yield Command(str(number), f"Choose: {choice['label']}", choose, hint if number == 1 else "", keys=keys)
        if self._marked:
            marked = ",".join(map(str, self._marked))
            yield Command("enter", f"Send {marked}", partial(add, marked, ""), f"send {marked}")
        elif question["words"]:
            write = partial(self._asker.ask_text, f"Your answer to {_named(item)}:", partial(add, ""))
            yield Command(
                "say", "Answer in your own words", write, "own words" if count else hint.replace("choose", "answer")
            )

    def _ticks(self, item: replies.InboxItem, choices: list[replies.ItemChoice]) -> Iterator[Command]:
        numbers = range(1, len(choices) + 1)
        if self._marked:
            marked = ",".join(map(str, self._marked))
            words = "\n".join(f"{number}: {text}" for number, text in self._reworded.items() if number in self._marked)
            yield Command(
                "enter", f"Accept {marked}", partial(self._add_answer, item, [], marked, words), f"accept {marked}"
            )
        yield Command("allow", "Tick all", partial(self._tick, set(numbers) - set(self._marked)), "tick all")
        keys = "1" if len(choices) == 1 else f"1-{min(len(choices), len(DIGITS))}"
        for number, choice in zip(numbers, choices, strict=True):
            title = f"{'Untick' if number in self._marked else 'Tick'} {number}: {choice['label']}"
            yield Command(str(number), title, partial(self._tick, {number}), "tick" * (number == 1), keys=keys)
        if "reject" in (item["options"] or ()):  # Only lessons can be reworded.
            ask_number = partial(self._asker.ask_text, "Reword which number?", partial(self._reword, item, choices))
            yield Command("say", "Reword one", ask_number, "reword")

    def _tick(self, numbers: set[int]) -> None:
        self._marked = sorted({*self._marked} ^ numbers)
        self._on_tick()

    def with_tick(self, mark: str) -> str:
        """Add a tick to the mark of a choice, such as ``[2] ``, if that is ticked."""
        return mark.replace("] ", "]\u2713") if mark in (f"[{number}] " for number in self._marked) else mark

    def reworded(self, mark: str, text: str) -> str:
        """Return the text of the choice with a mark, or the person's own words for it."""
        return next((words for number, words in self._reworded.items() if mark == f"[{number}] "), text)

    def _reword(self, item: replies.InboxItem, choices: list[replies.ItemChoice], typed: str) -> None:
        number = int(typed) if typed.strip().isdecimal() else 0
        if not 1 <= number <= len(choices):
            self._asker.tell(f"type a number from 1 to {len(choices)}", error=True)
            return

        def take(text: str) -> None:
            if text.strip() and identity(item) == identity(self.item):
                self._reworded[number] = text.strip()
                self._tick({number} - {*self._marked})

        draft = self._reworded.get(number) or choices[number - 1]["label"].partition("\n")[0]
        self._asker.ask_text(f"{number}:", take, draft)

    def _if_seen(self, item: replies.InboxItem, pressed_s: float, run: Callable[[], object]) -> object:
        if identity(item) != identity(self.item):
            self._asker.tell("not answered: that item is gone or has changed; read it again", error=True)
        elif self._sent == identity(item):
            self._asker.tell("your answer is on its way")
        elif not self._asker.has_shown_all():
            return self._asker.show_rest()
        elif pressed_s < max(self._since_s + SETTLE_S, self._held_until_s):
            self._held_until_s = pressed_s + REPEAT_S
            self._asker.tell("not answered: this has only just appeared; read it first", error=True)
        else:
            return run()
        return None

    def _do(self, item: replies.InboxItem, action: replies.ItemAction) -> None:
        send = partial(self._send, item, action)
        if action["refused"]:
            self._asker.tell(action["refused"], error=True)
        elif action["needs"] == "text":
            self._asker.ask_text(f"{action['label']}:", lambda text: send(reason=text.strip() or None))
        elif action["warning"] or action["do"] != "allow":  # It may grant more than this one request.
            question = action["warning"] or f"{action['label']}?"
            self._asker.confirm(f"{_named(item)}: {question}", send, "enter" if action["do"] == "allow" else "y")
        else:
            send()

    def _deny(self, item: replies.InboxItem, action: replies.ItemAction) -> None:
        send = partial(self._send, item, action)
        question = f"{action['label']} {_named(item)}?"
        if action["needs"] == "text":
            self._asker.ask_text(f"{question} A reason, if you like:", lambda text: send(reason=text.strip() or None))
        else:
            self._asker.confirm(question, send, "enter")

    def _choose(self, question: replies.ItemQuestion, number: int, add: Callable[[str, str], None]) -> None:
        choice = question["choices"][number - 1]
        if choice["draft"]:
            self._asker.ask_text(f"{choice['asks']}:", partial(add, ""), choice["draft"])
        elif choice["asks"]:
            self._asker.ask_text(f"{choice['asks']}:", lambda text: add(str(number) if text.strip() else "", text))
        elif question["several"]:
            self._marked = sorted({*self._marked} ^ {number})
        else:
            add(str(number), "")

    def _add_answer(self, item: replies.InboxItem, earlier: list[Answer], numbers: str, text: str) -> None:
        if not numbers and not text.strip():
            return
        answers = [*earlier, (numbers, text)]
        if len(answers) == len(item["asked"]):
            choices, words = map(list, zip(*answers, strict=True))
            self._send(item, action_of(item, "answer") or {}, choices=choices, words=words)
        elif identity(item) == identity(self.item):
            self._answers = answers
            self._marked = []
        else:
            self._asker.tell("not answered: that item is gone or has changed; read it again", error=True)

    def _send(self, item: replies.InboxItem, action: replies.ItemAction, **given: Any) -> None:
        self._sent = identity(item)
        self._answers = []
        self._marked = []
        self._asker.start(partial(self._call, item, action, given))

    async def _call(self, item: replies.InboxItem, action: replies.ItemAction, given: Mapping[str, Any]) -> None:
        try:
            outcome = await self._client.call("inbox.answer", answer_arguments(item, action, given))
        except (MeshError, OSError) as error:
            self._sent = None
            if isinstance(error, NodeError) and error.reason == "needs_yes":
                # The question comes late, so its key is one that nobody types ahead.
                again = partial(self._send, item, action, **given, secret=True)
                self._asker.confirm(f"{error.message} Send it?", again, "Y")
            else:
                self._asker.tell(error_text(error), error=True)
            return
        rule = outcome.get("line") and f"from now on: {outcome['line']}"
        self._asker.tell("; ".join(filter(None, (f"{action['done']} {_named(item)}", rule, outcome["note"]))))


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
