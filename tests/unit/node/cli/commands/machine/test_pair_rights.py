"""After a pairing in which the person chose the rights one by one, each no holds."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from node.cli.commands.machine import pair
from node.cli.shared import right_questions
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli


def settle(cli: Dialogue, role: str, answers: str, *, chooses: bool = True) -> dict[str, str]:
    """Answer the questions about mini, and return the settings that were changed."""
    earlier = {"runs": "ask", "terminals.allow": "ask", "updates": "ask"}
    cli.replies |= {
        "status": {"sandbox": "none"},
        "machine.trust": {"settings": earlier},
        "config.set": {"applied": True},
    }
    screen: Any = SimpleNamespace(chooses=chooses, issuer_key="mini1", hosts={"nas1": "nas"})
    found = {"role": role, "name": "mini", "via": "mini", "node": "mini1"}
    assert pair._settle_rights(cli.console(answers), screen, found).startswith("Paired with mini.")
    return {change["key"]: change["value"] for change in cli.sent("config.set")}


@pytest.mark.parametrize(("first", "changed"), [("y", {"runs": "mine"}), ("", {})])
def test_a_new_machine_gives_only_the_chosen_rights(
    cli: Dialogue, monkeypatch: pytest.MonkeyPatch, first: str, changed: dict[str, str]
) -> None:
    monkeypatch.setattr(pair, "settle_speakers", lambda *_, **__: None)
    assert settle(cli, "joiner", f"{first}\nn\n\n") == changed
    assert cli.sent("machine.trust.change") == [{"machine": "mini1", "sessions": "no", "untrusted": not changed}]


def test_the_digits_alone_cover_the_trusted_machines_and_no_other(
    cli: Dialogue, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(right_questions, "undecided_machines", lambda _: {"box1": "box", "odd1": "odd"})
    cli.replies["trust.gaps"] = {"trusted": ["mini1", "box1"]}
    assert settle(cli, "joiner", "", chooses=False) == {"runs": "mine", "terminals.allow": "mine"}
    assert {change["machine"]: change["sessions"] for change in cli.sent("machine.trust.change")} == {
        "mini1": "yes",
        "box1": "yes",
    }


def test_an_admin_refuses_what_all_others_have_and_asks_for_each_further_machine(cli: Dialogue) -> None:
    cli.replies["trust.gaps"] = {"inherited": {"mini1": ["runs", "terminals"]}}
    assert settle(cli, "issuer", "\n" * 4) == {}
    here, elsewhere = cli.sent("machine.trust.change")
    assert (here["sessions"], here["refused"], here["must_ask"]) == ("no", ["runs", "terminals"], None)
    assert elsewhere == {"machine": "mini1", "yes_on": [], "no_on": ["nas1"], "trust": False}
