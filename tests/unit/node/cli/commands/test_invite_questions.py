"""Whose machine an invite is for, and what a join agrees to."""

from __future__ import annotations

import os
from typing import Any

import pytest

from mesh.base.errors import OurFault
from node.cli.commands import invite, join
from tests.integration.node.cli.commands.test_invite_and_join import LINK, make_link
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli

STOP = OurFault("the node ends the command here")


@pytest.mark.parametrize(
    ("typed", "people"), [("\n", [None]), ("ben\n", ["ben"]), ("n\n\nben\n", ["ben"]), ("n\n\n", []), ("", [])]
)
def test_an_invite_is_for_an_own_machine_only_if_the_person_says_so(cli: Dialogue, typed: str, people: Any) -> None:
    cli.replies |= {"machine.key.show": {"owner": "ana"}, "invite": STOP}
    cli.run("invite", typed=typed)
    assert [terms.get("for") for terms in cli.sent("invite")] == people


def test_a_script_that_invites_many_machines_makes_mere_workers(cli: Dialogue) -> None:
    cli.is_terminal, cli.replies["invite"] = False, STOP
    cli.run("invite", "--uses", "5")
    assert cli.sent("invite")[0]["roles"] == ["worker"]


def test_another_persons_admins_never_manage_this_machine(cli: Dialogue) -> None:
    cli.has_node, cli.replies["join"] = True, STOP
    assert cli.run("join", "--managed", make_link(mine=False)).code == 2
    assert cli.sent("join") == []
    cli.run("join", "--managed", LINK)
    assert len(cli.sent("join")) == 1


def test_the_fleet_behind_a_code_is_not_joined_after_a_no(cli: Dialogue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(join, "_opened", lambda *_: {"invite": LINK})
    cli.replies["join"] = STOP
    for typed, joins in (("n\n", 0), ("y\n", 1)):
        cli.run("join", "a-code", typed=typed)
        assert len(cli.sent("join")) == joins


def test_no_child_process_inherits_the_invite(cli: Dialogue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HIVEMESH_INVITE", LINK)
    assert join._code(LINK, cli.console()) == LINK
    assert "HIVEMESH_INVITE" not in os.environ


def test_a_waiting_machine_is_let_in_only_after_a_yes(cli: Dialogue) -> None:
    cli.replies["invite.answer"] = {"counted": True}
    for typed in ("\n", "y\n"):
        invite._decide("abc", {"name": "mini", "address": "here", "fingerprint": "key"}, cli.console(typed))
    assert [answer["allow"] for answer in cli.sent("invite.answer")] == [False, True]
