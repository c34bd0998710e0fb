"""The node's reading of a session's hooks, calls and transcript; light sessions stand for the agents."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.features.fleet import open_fleet
from tests.features.sessions.test_fleet import CANARY, now_ms, write_session
from tests.process.budgets import rules
from tests.process.coordination import Fleet, Session, operate
from tests.process.nodes import Node, repository, until
from tests.support.fakes.transcripts import Codex, compact, stamp


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("light"), 1) as opened:
        yield opened


def rows(node: Node) -> dict[str, Any]:
    return {row["session"]: row for row in operate(node, "fleet", all=True, without_git=True)}


def verdict(session: Session, command: str) -> str | None:
    reply = session.hook("PreToolUse", tool_name="Bash", tool_input={"command": command})
    return reply.get("hookSpecificOutput", {}).get("permissionDecision")


def test_a_session_in_a_shared_server_reads_only_its_own_project(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    shop, vault = repository(laptop), repository(laptop, "vault")
    write_session(laptop, "of-shop", shop, "the tax")
    write_session(laptop, "of-vault", vault, CANARY)
    idle, working = fleet.codex(laptop, vault, shop)
    idle.stop()
    until("the other one rests", lambda: rows(laptop)[idle.id]["status"] == "your_turn")
    assert "please, the tax" in str(working.call("session.turns", session="of-shop"))
    assert working.refused("session.turns", session="of-vault")["reason"] == "agent_caller"
    assert working.refused("session.turns", session="of-vault", codex_thread=idle.id)["reason"] == "agent_caller"


def test_a_cleared_session_has_ended_and_its_heir_names_it_and_keeps_the_rules(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    session = fleet.session(laptop, repository(laptop, "cleared"))
    old = session.id
    session.stop()
    with rules(laptop, 'deny command="touch denied"'):
        session.clear()
        assert verdict(session, "touch denied") == "deny"
    until("it names the old one", lambda: rows(laptop).get(session.id, {}).get("cleared_from") == old)
    assert rows(laptop)[old]["status"] == "ended"
    assert session.id[:13] in laptop.run("say", old, "Hello.", code=5).err


def test_a_line_on_health_holds_only_for_a_session_with_that_symptom(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    session = fleet.session(laptop, repository(laptop, "looping"))
    with rules(laptop, "deny command=touch* health=loop"):
        assert verdict(session, "touch before") is None
        made = session.transcript
        for _ in range(3):
            made.result(made.call("Bash", {"command": "python3 gone.py"}), "No such file", failed=True)
        session.save()
        facts = laptop.home / "gate/facts.json"
        until("the hook knows", lambda: facts.exists() and b'"loop"' in facts.read_bytes())
        assert verdict(session, "touch after") == "deny"


def test_rewound_turns_are_marked_in_the_conversation_and_in_hits(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    path = write_session(laptop, "rewound", repository(laptop, "rewound"), "begin").path(laptop.user / ".claude")
    with path.open("a") as file:
        for ago_ms, word in ((2_000, "abandoned"), (1_000, "instead")):
            row = {"parentUuid": "reply", "isSidechain": False, "promptId": word, "type": "user", "uuid": word}
            row |= {"message": {"role": "user", "content": word}, "timestamp": stamp(now_ms() - ago_ms)}
            print(compact(row | {"sessionId": "rewound"}), file=file)
    until("it is found", lambda: operate(laptop, "session.search", text="instead")["hits"])
    turns = operate(laptop, "session.turns", session="rewound")
    prompts = [part for turn in turns if turn["role"] == "user" for part in turn["parts"]]
    assert [(part["text"], "rewound" in part) for part in prompts] == [
        ("please, begin", False),
        ("abandoned", True),
        ("instead", False),
    ]
    for word in ("abandoned", "instead"):
        [hit] = operate(laptop, "session.search", text=word)["hits"]
        assert ("rewound" in hit) == (word == "abandoned")
    assert "rewound abandoned" in laptop.run("logs", "rewound").out


def test_a_fork_of_codex_shows_the_turns_of_its_parent_up_to_the_fork(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    parent = Codex("parent", at_ms=now_ms() - 60_000)
    parent.start("before the fork")
    base = {"thread_id": parent.session, "end_byte_offset": len(parent.text.encode())}
    parent.start("only in the parent")
    fork = Codex("fork", at_ms=parent.at_ms, history_base=base, forked_from_id=parent.session)
    fork.start("only in the fork")
    for made in (parent, fork):
        made.write(laptop.user / ".codex")
    until("it is listed", lambda: fork.session in rows(laptop))
    turns = operate(laptop, "session.turns", session=fork.session)
    assert [part["text"] for turn in turns for part in turn["parts"]] == ["before the fork", "only in the fork"]
