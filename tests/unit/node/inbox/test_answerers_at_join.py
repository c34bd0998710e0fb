"""Which machines ``join`` names as answerers while the mesh changes."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from node.cli.shared.right_questions import KEY, settle_answer_from


def test_machines_that_leave_before_or_during_the_question_are_not_named() -> None:
    peer = {"mine": True, "roles": ["member"], "state": "live", "link": "direct", "last_seen_s": 0}
    peers = [peer | {"node": "aaaa", "name": "tower"}, peer | {"node": "bbbb", "name": "late"}]
    settings = {}

    def call(operation: Any, args: Any = None) -> Any:
        if operation == "config.set":
            settings[args["key"]] = args["value"]
        if operation == "trust.gaps":
            return {"undecided": {"aaaa": "tower", "bbbb": "late", "cccc": "early"}}
        return list(peers)

    def agree(question: str, each: dict[str, str]) -> list[str]:
        assert list(each) == ["aaaa", "bbbb"]
        peers.pop()
        return list(each)

    console: Any = SimpleNamespace(
        call=call,
        on_terminal=False,
        read_settings=lambda: SimpleNamespace(stated={"terminals.allow"}),
        asks_person=lambda: True,
        warn=lambda text: None,
        ask_which=agree,
    )
    settle_answer_from(console)
    assert settings == {KEY: "tower~aaaa"}
