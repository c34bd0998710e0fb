"""When a key answers the inbox item that is on the screen."""

from __future__ import annotations

import asyncio
import time
from typing import Any

from node.cli.tui.answers import REPEAT_S, SETTLE_S, Answers
from node.inbox.items.offers import with_offers
from tests.support.fakes.command_user import refusal

ITEM = {"id": "i1", "node": "n1", "digest": "d1", "name": "mini", "kind": "permission", "mode": "dialog"}
ITEM |= {"what": "asks", "command": "make", "can_answer": True, "complete": True, "session": "s1", "task": None}


class View:
    """Shows an item, and is its node too."""

    def __init__(self) -> None:
        self.sent: list[dict[str, Any]] = []
        self.confirmations: list[Any] = []
        self.refusals: list[Exception] = []
        self.is_whole = True
        self.answers = Answers(self, self)
        self.answers.show(with_offers(ITEM))

    async def call(self, _: str, args: dict[str, Any]) -> dict[str, Any]:
        if self.refusals:
            raise self.refusals.pop()
        self.sent.append(args)
        return {"note": ""}

    def start(self, work) -> None:
        asyncio.run(work())

    def confirm(self, _: str, then, key: str = "y") -> None:
        self.confirmations.append(then)

    def has_shown_all(self) -> bool:
        return self.is_whole

    def tell(self, *_: object, **__: object) -> None:
        pass

    show_rest = ask_text = tell

    def press(self, name: str, after_s: float = 60.0) -> None:
        self.answers.command_for(name, self.answers._since_s + after_s).run()


def test_a_key_answers_once_and_with_the_digest_of_what_was_shown():
    view = View()
    view.press("allow")
    view.press("allow")
    assert view.sent == [{"id": "i1", "digest": "d1", "answer": "allow"}]


def test_a_key_in_the_first_second_and_its_repetitions_answer_nothing():
    view = View()
    view.press("allow", SETTLE_S - REPEAT_S / 4)
    view.press("allow", SETTLE_S + REPEAT_S / 4)
    assert not view.sent


def test_a_changed_item_has_its_own_first_second(monkeypatch):
    view = View()
    meant_for_old = view.answers.command_for("allow", time.monotonic() + 600)
    later_s = time.monotonic() + 60
    with monkeypatch.context() as patch:
        patch.setattr(time, "monotonic", lambda: later_s)
        view.answers.show(with_offers(ITEM | {"digest": "d2"}))
    meant_for_old.run()
    view.answers.command_for("allow", later_s).run()
    assert not view.sent


def test_an_item_that_was_not_shown_to_its_end_is_not_allowed():
    view = View()
    view.is_whole = False
    view.press("allow")
    assert not view.sent


def test_a_lasting_yes_and_a_secret_need_a_confirmation():
    view = View()
    commands = view.answers.commands(time.monotonic() + 60)
    next(command for command in commands if "lways" in command.label).run()
    assert not view.sent
    view.refusals.append(refusal("needs_yes"))
    view.confirmations.pop()()
    assert not view.sent
    view.confirmations.pop()()
    assert [(args["always"], args["secret"]) for args in view.sent] == [(True, True)]
