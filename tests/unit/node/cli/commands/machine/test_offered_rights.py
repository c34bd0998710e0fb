"""A new machine gets the rights to which the person has said yes, and a no ends earlier ones."""

from __future__ import annotations

import pytest

from node.cli.commands.machine import offered_rights as rights
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli

EARLIER = {"runs": "mine", "terminals.allow": "mine", "updates": "mine", "managed": True}


@pytest.mark.parametrize("answer", ["y", ""])
def test_after_a_join_only_a_yes_gives_rights(cli: Dialogue, monkeypatch: pytest.MonkeyPatch, answer: str) -> None:
    monkeypatch.setattr(rights, "announce", lambda *_, **__: None)
    monkeypatch.setattr(rights, "undecided_machines", lambda *_, **__: {"mini1": "mini", "odd1": "odd"})
    cli.replies["trust.gaps"] = {"trusted": ["mini1"]}
    cli.replies |= {
        "status": {"sandbox": "none"},
        "machine.trust": {"settings": EARLIER},
        "config.set": {"applied": True},
    }
    cli.home.config_file.write_text('runs = "mine"\n')
    rights.ask_after_join(cli.console(f"{answer}\n"))
    settings = EARLIER | {change["key"]: change["value"] for change in cli.sent("config.set")}
    if answer:
        assert settings == EARLIER
        assert cli.sent("machine.trust.change") == [{"machine": "mini1", "sessions": "yes", "untrusted": False}]
    else:
        assert settings == {"runs": "ask", "terminals.allow": "ask", "updates": "ask", "managed": "off"}
        assert cli.sent("machine.trust.change") == [
            {"machine": node, "sessions": "no", "untrusted": True} for node in ("mini1", "odd1")
        ]


def test_a_guest_is_refused_what_was_not_chosen_of_the_rights_that_all_have(cli: Dialogue) -> None:
    console, inherited = cli.console("y\nn\nn\n"), ["runs", "terminals", "updates"]
    chosen = rights.choose(console, rights.offered_rights(has_sandbox=True), "mini", "this machine", inherited)
    rights.store_answers(console, chosen, "mini1", inherited)
    [change] = cli.sent("machine.trust.change")
    assert (change["sessions"], change["refused"]) == ("no", ["terminals", "updates"])


def test_an_answer_for_several_machines_trusts_only_after_a_yes_to_all(cli: Dialogue) -> None:
    for word in ("no", "choose", "yes"):
        rights.answer_for(cli.console("y\nn\n"), {"invite": "abc"}, "mini", {"a": "one", "b": "two"}, word)
    answers = [(change["yes_on"], change["trust"]) for change in cli.sent("machine.trust.change")]
    assert answers == [([], False), (["a"], False), (["a", "b"], True)]
