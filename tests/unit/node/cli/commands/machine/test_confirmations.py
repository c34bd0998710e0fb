"""Changes to the members and their keys need a yes, and are for the very machine and key that were shown."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.clock import read_clock
from mesh.base.crypto import SigningKey
from mesh.base.errors import OurFault
from mesh.records.offline_root import write_words
from mesh.replica.join_credentials import decide_move, finish_move
from mesh.replica.keystore import read_key
from node.cli.commands.machine import invite_ssh, key_promote, pair, remove_leave
from node.cli.commands.machine.invite_ssh import RemoteMachine
from tests.support.fakes.desk import refused
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli
from tests.support.fakes.overlays import founder

PLAN = {
    "node": "mini1",
    "name": "mini",
    "owner": "ana",
    "mine": True,
    "roles": ["member"],
    "fingerprint": "shown",
    "old_fingerprint": "old",
    "owner_key": True,
    "waiting": False,
    "is_second": True,
    "keys": [],
    "tasks": [],
    "lessons": [],
    "issued": [],
}
ISSUED = {"node": "tower1", "name": "tower", "label": "tower", "kept": False, "first_seen": "2027-01-01T00:00:00Z"}
STATUS = {"node": {"id": "me"}, "mesh": {"id": "ours", "members": 2}}
STOP = OurFault("the node ends the command here")


@pytest.fixture
def node(cli: Dialogue) -> Dialogue:
    for operation in ("machine.key.promote", "machine.key.rotate", "machine.key.approve", "machine.remove"):
        cli.replies |= {f"{operation}.plan": PLAN, operation: STOP}
    cli.replies |= {"status": STATUS, "leave": STOP, "terminal.close_all": [], "task.list.unclaimed": STOP}
    cli.replies["mesh.show"] = {"members": []}
    return cli


@pytest.mark.parametrize(
    ("line", "operation", "expected"),
    [
        ("key promote mini", "machine.key.promote", {"node": "mini1", "fingerprint": "shown"}),
        ("key approve mini", "machine.key.approve", {"node": "mini", "key": "shown"}),
        ("key rotate", "machine.key.rotate", {"timeout_s": 600}),
        ("remove mini", "machine.remove", {"node": "mini", "keep": ["none"]}),
        ("leave", "leave", {"yes": False}),
    ],
)
def test_only_a_yes_reaches_the_node(node: Dialogue, line: str, operation: str, expected: object) -> None:
    node.run("machine", *line.split(), typed="\n")
    assert node.sent(operation) == []
    node.run("machine", *line.split(), typed="y\n")
    assert node.sent(operation) == [expected]


def test_nobody_is_removed_along_with_an_admin_without_a_word_about_it(node: Dialogue) -> None:
    node.replies["machine.remove.plan"] = PLAN | {"issued": [ISSUED]}
    assert node.run("machine", "remove", "mini", "--yes").code == 5
    assert "answer y or n" in node.run("machine", "remove", "mini").err
    assert node.sent("machine.remove") == []
    node.run("machine", "remove", "mini", typed="y\ny\n")
    assert node.sent("machine.remove") == [{"node": "mini", "keep": ["tower1"]}]


def test_a_machine_that_only_the_removal_of_two_admins_ends_is_asked_about(node: Dialogue) -> None:
    def plan(args: Any) -> Any:
        return PLAN | {"node": args["node"], "issued": [ISSUED] if args.get("going") == ["one", "two"] else []}

    node.replies["machine.remove.plan"] = plan
    assert "tower would be removed" in node.run("machine", "remove", "one", "two", "--yes").err
    assert node.sent("machine.remove") == []


def test_the_flag_yes_and_enter_neither_promote_a_new_machine_nor_remove_its_namesake(node: Dialogue) -> None:
    node.replies["peers"] = [{"node": "mini1", "link": "direct", "name": "mini", "state": "live"}]
    joined = {"namesakes": [{"node": "mini0", "name": "mini", "last_seen": None}]}
    for yes in (True, False):
        key_promote.offer_promotion(node.console("\n", yes=yes), "mini1", gave_terminals=False)
        remove_leave.offer_removal(node.console("\n", yes=yes), joined)
    assert node.sent("machine.key.promote") == node.sent("machine.remove") == []
    key_promote.offer_promotion(node.console("y\n"), "mini1", gave_terminals=False)
    assert len(node.sent("machine.key.promote")) == 1


def test_the_root_key_is_deleted_only_after_a_person_has_shown_that_it_is_written_down(cli: Dialogue) -> None:
    cli.home.identity_dir.rmdir()
    decide_move(Path(cli.home.data_dir), founder(), read_clock().wall_ms)
    finish_move(Path(cli.home.data_dir))
    key, export = cli.home.identity_dir / "root.key", ("machine", "key", "root", "export")
    words = write_words(read_key(key)).split()
    assert (cli.run(*export, typed="wrong!\nwrong!\n").code, key.exists()) == (5, True)
    cli.is_terminal = False
    assert cli.run(*export)[:2] == (5, "")
    ran = cli.run(*export, "--yes")
    assert (set(words) <= set(ran.out.split()), key.exists()) == (True, False)
    assert "the root key is not on this machine" in cli.run(*export, "--yes").err


def test_the_root_key_of_another_mesh_is_not_exported_and_signs_nothing(cli: Dialogue, tmp_path: Path) -> None:
    cli.home.identity_dir.rmdir()
    decide_move(Path(cli.home.data_dir), founder(), read_clock().wall_ms)
    finish_move(Path(cli.home.data_dir))
    other, key = SigningKey(bytes(32)), cli.home.identity_dir / "root.key"
    signed = cli.run(
        "machine", "key", "root", "sign", "admin", "any", "--out", tmp_path / "f", typed=write_words(other)
    )
    assert "not the root key" in signed.err
    assert cli.run("machine", "key", "root", "export", "--yes").code == 0
    key.touch(0o600)
    key.write_bytes(other.seed)
    exported = cli.run("machine", "key", "root", "export", "--yes")
    assert (exported.out, key.exists()) == ("", True)


def test_an_invite_for_ssh_is_revoked_after_a_failure(node: Dialogue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(invite_ssh.signal, "signal", lambda *_: None)
    node.replies |= {"invite": {"id": "abc"}, "invite.state": {"uses_left": 1}}
    with pytest.raises(OurFault), invite_ssh._open_invite({}, node.console()):
        raise STOP
    assert node.sent("invite.revoke") == [{"id": "abc"}]


def test_ssh_takes_no_machine_out_of_another_fleet(node: Dialogue) -> None:
    remote = RemoteMachine(SimpleNamespace(destination="mini"), node.console())
    with refused("in_a_mesh"):
        remote._check_mesh({"node": {"id": "mini"}, "mesh": {"id": "theirs", "members": 2}})
    assert remote._check_mesh({"node": {"id": "mini"}, "mesh": {"id": "theirs", "members": 1}}) is None


def test_ssh_does_not_invite_this_machine_itself(node: Dialogue) -> None:
    with refused("member"):
        RemoteMachine(SimpleNamespace(destination="localhost"), node.console())._check_mesh(STATUS)


def test_the_flag_yes_gives_no_right_on_a_machine_that_is_added_by_ssh(node: Dialogue) -> None:
    ran = []

    def run(script: str, words: Any, *_: object) -> Any:
        ran.append(words[2:])
        return SimpleNamespace(replies={"code": "0", "result": "{}"})

    for typed, yes in (("y\n", True), ("\n", False), ("y\n", False)):
        assert ran == []
        connection = SimpleNamespace(destination="mini", run=run)
        RemoteMachine(connection, node.console(typed, yes=yes))._offer_tasks("mini", "none")
    assert ran == [("config", "set", "runs", "mine")]


def test_the_flag_yes_answers_no_question_after_a_pairing(cli: Dialogue, monkeypatch: pytest.MonkeyPatch) -> None:
    def dialogue(console: Any, screen: object) -> None:
        answers.append(console.ask("May it open terminals?"))
        raise STOP

    answers: list[bool] = []
    cli.has_node = True
    monkeypatch.setattr(pair, "_run_dialog", dialogue)
    cli.run("machine", "pair", "--yes", typed="\n")
    assert answers == [False]


def test_no_pairing_begins_without_a_terminal(cli: Dialogue, monkeypatch: pytest.MonkeyPatch) -> None:
    cli.has_node, cli.is_terminal = True, False
    monkeypatch.setattr(pair, "_run_dialog", lambda *_: pytest.fail("nobody could compare the digits"))
    assert "pair needs a terminal" in cli.run("machine", "pair", "--yes").err


def test_a_machine_with_a_borrowed_name_is_not_chosen_unasked(cli: Dialogue) -> None:
    found = {"kind": "found", "number": 1, "name": "mini", "addresses": []}
    for warning in (None, "it has the same name as this machine"):
        screen = pair._Screen(cli.console(), "mini")
        screen.show(found | {"warning": warning})
        assert screen.picks(found | {"warning": warning}) == (screen.wait_s == pair.ALONE_S) == (not warning)
