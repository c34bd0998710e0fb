"""``invite --ssh`` with prepared answers of the other machine: the question about rights, and failures."""

from __future__ import annotations

import json
from collections import deque
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.errors import MeshError
from node.base.system.ssh import Output
from node.cli.commands.machine import invite_ssh
from node.cli.commands.machine.invite_ssh import RemoteMachine
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli

STATUS = {"node": {"id": "laptop1", "name": "laptop"}, "mesh": {"id": "ours", "members": 1}, "sandbox": "none"}
ASKING = {"runs": "ask", "terminals.allow": "ask", "updates": "ask"}
EVERY = [
    ("config", "set", "runs", "mine"),
    ("config", "set", "terminals.allow", "mine"),
    ("config", "add", "sessions.answer_from", "laptop1"),
]
REFUSAL = ("machine", "trust", "laptop1", "--must-ask", "yes")
SYSTEM = {"system": "Linux", "python": "3.12.1"}


@pytest.mark.parametrize(
    ("typed", "there", "here"),
    [
        ("y", EVERY, ["runs", "terminals.allow"]),
        ("cyyynnn", EVERY, []),
        ("cnnnynn", [("config", "set", "updates", "ask")], ["runs"]),
        ("n", [REFUSAL, ("config", "set", "updates", "ask")], []),
        (" ", [REFUSAL, ("config", "set", "updates", "ask")], []),
    ],
)
def test_each_machine_gets_only_the_rights_that_were_typed_for_it(
    cli: Dialogue, typed: str, there: list[tuple[str, ...]], here: list[str]
) -> None:
    ran = []

    def run(script: str, words: Any, *_: object) -> Output:
        ran.append(words[2:])
        result = {"applied": True, "settings": ASKING | {"updates": "mine"}}
        return Output({"code": "0", "result": json.dumps(result)}, deque())

    cli.replies |= {
        "status": STATUS,
        "trust.gaps": {"answers_for": {}, "trusted": [], "inherited": {"mini1": ["updates"]}},
        "config.set": {"applied": True},
    }
    cli.replies["machine.trust"] = {"settings": ASKING}
    console = cli.console("".join(f"{answer}\n" for answer in typed))
    remote = RemoteMachine(SimpleNamespace(destination="mini", run=run), console)
    has_both_shells = remote._offer_rights({"node": "mini1", "name": "mini"}, has_sandbox=False)

    assert [words for words in ran if words != ("machine", "trust")] == there
    assert [(change["key"], change["value"]) for change in cli.sent("config.set")] == [(key, "mine") for key in here]
    assert has_both_shells == (typed == "y")
    about_mini = cli.sent("machine.trust.change")[0]
    assert (about_mini["machine"], about_mini["sessions"]) == ("mini1", "yes" if typed == "y" else "no")
    assert about_mini["must_ask"] == ("no" if here else None)
    assert about_mini["refused"] == ([] if typed == "y" else ["updates"])
    # After a no, the other machines ask for themselves; only a yes to all trusts the new one.
    trusts = [change["trust"] for change in cli.sent("machine.trust.change")[1:]]
    assert trusts == {"y": [True], "c": [False]}.get(typed[0], [])


@pytest.mark.parametrize(
    ("survey", "installer_says", "message"),
    [
        ({}, "", "does not run shell commands"),
        (SYSTEM | {"installer": "pip"}, "[Errno 28] No space left on device", "the disk of mini is full"),
        (SYSTEM | {"installer": "pip"}, "ERROR: No matching distribution found for trio", "cannot download"),
        (SYSTEM | {"installer": "pip"}, "Killed", "nothing was changed there"),
    ],
)
def test_an_installation_that_fails_says_why_and_joins_nothing(
    cli: Dialogue, monkeypatch: pytest.MonkeyPatch, survey: dict[str, str], installer_says: str, message: str
) -> None:
    def run(script: str, words: Any, *_: object) -> Output:
        assert words[0] in ("survey", "install")
        return Output(survey, deque()) if words[0] == "survey" else Output({}, deque([installer_says]))

    monkeypatch.setattr(invite_ssh, "build_wheel", lambda: SimpleNamespace(name="a.whl", build="b", content=b""))
    remote = RemoteMachine(SimpleNamespace(destination="mini", run=run), cli.console())
    with pytest.raises(MeshError, match=message):
        remote.add({}, mine=True)


@pytest.mark.parametrize(
    ("survey", "typed", "brought", "steps", "message"),
    [
        ({"system": "Linux", "python": "3.9.2"}, "n\n", {}, [], "has Python 3.9.2; hivemesh needs 3.11"),
        (SYSTEM | {"lacks": "venv"}, "n\n", {}, [], "lacks Python's venv"),
        ({"system": "Linux"}, "", {}, [], "has no Python"),
        ({"system": "Linux"}, "y\n", {}, [("bring_uv",)], "uv could not be installed"),
        ({"system": "Linux"}, "y\n", {"installer": "uv"}, [("bring_uv",), ("install", "uv")], "nothing was changed"),
    ],
)
def test_a_machine_without_python_gets_uv_only_after_a_yes(cli, monkeypatch, survey, typed, brought, steps, message):
    ran = []

    def run(script: str, words: Any, *_: object) -> Output:
        ran.append(words[:2])
        return Output({"survey": survey, "bring_uv": brought}.get(words[0], {}), deque())

    monkeypatch.setattr(invite_ssh, "build_wheel", lambda: SimpleNamespace(name="a.whl", build="b", content=b""))
    remote = RemoteMachine(SimpleNamespace(destination="mini", run=run), cli.console(typed))
    with pytest.raises(MeshError, match=message):
        remote.add({}, mine=True)
    assert ran == [("survey",), *steps]


def test_a_home_that_cannot_be_used_there_is_an_error(cli: Dialogue) -> None:
    answers = [Output({"chosen": ""}, deque()), Output({}, deque(["mkdir: /a/b: Not a directory"]))]
    remote = RemoteMachine(SimpleNamespace(destination="mini", run=lambda *_: answers.pop(0)), cli.console())
    remote.choose_home("/disk")
    with pytest.raises(MeshError, match="mini cannot use /a/b: Not a directory"):
        remote.choose_home("/a/b")
