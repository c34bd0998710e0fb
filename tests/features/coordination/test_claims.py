"""Soft claims on two machines, with light sessions that call the real hook."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet, Session, operate
from tests.process.nodes import NEAR_S, Node, git, repository, until

_numbers = itertools.count()


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("claims"), 2) as running:
        for node in running.nodes:
            operate(node, "claim.list")  # Loads the code, for which a hook waits only so long.
        yield running


def project(node: Node) -> Path:
    """Make a repository with a root commit of its own."""
    folder = repository(node, name := f"shop{next(_numbers)}")
    (folder / "src/app").mkdir(parents=True)
    for path in ("a.py", "b.py", "src/app/x.py"):
        (folder / path).write_text("one\n")
    git(node, folder, "add", "-A")
    git(node, folder, "commit", "-q", "--amend", "-m", name)
    return folder


def clone(node: Node, folder: Path, branch: str) -> Path:
    git(node, node.user, "clone", "-q", str(folder), str(copy := node.user / folder.name))
    git(node, copy, "checkout", "-q", "-b", branch)
    return copy


def pair(fleet: Fleet) -> tuple[Node, Path, Session, Session]:
    shop = project(laptop := fleet.nodes[0])
    return laptop, shop, fleet.session(laptop, shop), fleet.session(laptop, shop)


def edit(session: Session, path: str) -> dict[str, Any]:
    if session.agent == "codex":
        patch = f"*** Begin Patch\n*** Update File: {path}\n*** End Patch"
        return {"tool_name": "apply_patch", "tool_input": {"command": patch}, "tool_use_id": f"call{next(_numbers)}"}
    return {
        "tool_name": "Edit",
        "tool_input": {"file_path": str(session.folder / path)},
        "tool_use_id": f"call{next(_numbers)}",
    }


def shell(line: str) -> dict[str, Any]:
    return {"tool_name": "Bash", "tool_input": {"command": line}, "tool_use_id": f"call{next(_numbers)}"}


def before(session: Session, call: dict[str, Any], **more: object) -> tuple[str, str]:
    """Run the hook before a call; returns its verdict, and its reason or else its context."""
    said = session.hook("PreToolUse", **call, **more).get("hookSpecificOutput", {})
    return said.get("permissionDecision", "none"), said.get("permissionDecisionReason") or said.get(
        "additionalContext", ""
    )


def write(session: Session, path: str) -> str:
    """Edit a file, which must pass; returns the context for the model."""
    verdict, context = before(session, call := edit(session, path))
    assert verdict == "none", context
    (session.folder / path).write_text(f"{next(_numbers)}\n")
    session.hook("PostToolUse", **call)
    return context


def claims(node: Node, folder: Path) -> list[dict[str, Any]]:
    return [claim for claim in operate(node, "claim.list")["claims"] if claim["project"] == folder.name]


def events(node: Node, folder: Path, name: str) -> list[dict[str, Any]]:
    return [
        row
        for row in node.lines("self", "events", "--since", "1h")
        if row["event"] == name and row.get("project") == folder.name
    ]


def notes(session: Session) -> str:
    return json.dumps(session.call("mail.read", peek=True), ensure_ascii=False)


def test_a_person_claims_lists_and_frees(fleet: Fleet) -> None:
    (laptop, mini), shop = fleet.nodes, project(fleet.nodes[0])
    session = fleet.session(laptop, shop)
    claim = laptop.ask("claim", "add", "app", "--expires", "2h", "--reason", "moving it", cwd=shop / "src")
    assert (claim["paths"], claim["mode"], claim["state"], claim["session"], claim["token"]) == (
        ["src/app"],
        "soft",
        "held",
        None,
        None,
    )
    assert before(session, edit(session, "src/app/x.py"))[0] == "ask"
    assert before(session, edit(session, "src/application")) == ("none", "")
    assert session.refused("claim.take", paths=["src"])["reason"] == "claimed"
    for path in (".", "src/..", ".hivemesh/rules", ".HiveMesh"):
        assert session.refused("claim.take", paths=[path])["reason"] == "agent_caller"
    assert session.refused("claim.remove", claim=claim["claim"])["reason"] == "agent_caller"
    assert session.fault("claim", "add", ".", code=5)["hint"] == "name the files or folders that you change"
    assert "claim remove" in laptop.fault("claim", "release", claim["claim"], code=2, cwd=shop)["hint"]
    assert [(one["claim"], one["name"], one["why"]) for one in claims(mini, shop) if not one["automatic"]] == [
        (claim["claim"], "laptop", "moving it")
    ]
    assert "freed src/app" in mini.run("claim", "remove", claim["claim"][:6]).out
    assert before(session, edit(session, "src/app/x.py")) == ("none", "")


def test_without_a_dialog_the_write_is_denied_with_the_way_to_queue(fleet: Fleet) -> None:
    shop = project(laptop := fleet.nodes[0])
    one, other = fleet.codex(laptop, shop, shop)
    one.call("claim.take", paths=["a.py"])
    verdict, reason = before(other, edit(other, "a.py"))
    assert (verdict, "claim_paths" in reason, " on laptop since " in reason) == ("deny", True, True)
    assert not [item for item in operate(laptop, "inbox") if item.get("project") == shop.name]
    waiting = other.begin_call("claim.take", paths=["a.py"], wait_s=600)
    until("it queues", lambda: any(claim["state"] == "queued" for claim in claims(laptop, shop)))
    one.hook("SessionEnd")  # Its server runs on.
    assert waiting.result(NEAR_S)["result"]["state"] == "held"
    assert before(other, edit(other, "a.py"))[0] == "none"


def test_a_yes_goes_on_and_tells_the_holder(fleet: Fleet) -> None:
    _, _, first, second = pair(fleet)
    first.call("claim.take", paths=["a.py"])
    call = edit(second, "a.py")
    assert before(second, call, permission_mode="dontAsk")[0] == "deny"
    call = edit(second, "a.py")
    assert before(second, call)[0] == "ask"
    second.hook("PostToolUse", **call)
    until(
        "the holder is told",
        lambda: f"A person allowed session {second.id[:8]} on laptop to change «a.py»" in notes(first),
    )
    assert before(second, edit(second, "a.py")) == before(first, edit(first, "a.py")) == ("none", "")


def test_another_clone_gets_one_line_and_is_never_stopped(fleet: Fleet) -> None:
    (laptop, mini), shop = fleet.nodes, project(fleet.nodes[0])
    there, here = fleet.session(mini, clone(mini, shop, "fix")), fleet.session(laptop, shop)
    # The record has room for the latest ones only, so the machine is asked for the rest.
    names = [[f"src/{'long' * 10}-{start}-{number}.py" for number in range(32)] for start in range(3)]
    for paths in (*names, ["a.py"]):
        there.call("claim.take", paths=paths)
    fleet.settle()
    verdict, line = until("it is warned", lambda: (said := before(here, edit(here, "a.py")))[1] and said)
    assert verdict == "none"
    assert line == "HiveMesh: «a.py»: also being changed on mini, branch «fix». You may go on; expect to merge."
    assert before(here, edit(here, "a.py")) == ("none", "")
    assert "on mini" in until("it asks for the rest", lambda: before(here, edit(here, names[0][-1]))[1])


def test_mistakes_are_one_line(fleet: Fleet) -> None:
    shop = project(laptop := fleet.nodes[0])
    wrong = (
        ("add", "a.py", "--expires", "9h"),
        ("add", "a.py", "--expires", "5s"),
        ("add", "a.py", "--wait", "soon"),
        ("add", "a.py", "--mode", "hard"),
        ("add", "*.py"),
        ("add", "../elsewhere"),
        ("add", ""),
        ("remove",),
        ("remove", "nosuch"),
        ("list", "a.py"),
        ("list", "--reason", "x"),
        ("add", "--expires", "5m"),
        ("add", *(f"{number}.py" for number in range(33))),
    )
    for words in wrong:
        ran = laptop.run("claim", *words, code=2, cwd=shop)
        assert not ran.out
        assert 1 <= len(ran.err.splitlines()) <= 2, ran.err


def test_an_automatic_claim_stops_others_only_while_its_holder_works(fleet: Fleet) -> None:
    laptop, shop, first, second = pair(fleet)
    for path in ("a.py", "b.py"):
        write(first, path)
    first.hook("Stop", background_tasks=[{"type": "subagent"}])
    assert before(second, edit(second, "a.py"))[0] == "ask", "its sub-agent may write"
    first.hook("Stop", background_tasks=[{"type": "shell", "command": "npm run dev"}])
    assert f"session {first.id[:8]} on laptop changed «a.py»" in write(second, "a.py")
    assert write(second, "a.py") == ""
    laptop.run("claim", "add", "b.py", cwd=shop)
    assert before(first, edit(first, "a.py"))[0] == "ask", "the claim has passed on"


def test_a_setting_ends_only_the_automatic_claims(fleet: Fleet) -> None:
    laptop, shop, first, second = pair(fleet)
    write(first, "a.py")
    laptop.run("claim", "add", "b.py", cwd=shop)
    laptop.run("config", "set", "sessions.auto_claims", "off")
    try:
        assert (write(second, "a.py"), write(first, "a.py")) == ("", "")
        assert before(second, edit(second, "b.py"))[0] == "ask"
        assert [claim["paths"] for claim in claims(laptop, shop)] == [["b.py"]]
    finally:
        laptop.run("config", "unset", "sessions.auto_claims")
