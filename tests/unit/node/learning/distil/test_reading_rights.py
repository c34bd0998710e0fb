"""What must hold before a model reads anything, and what it may do then."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import trio

from hive.knowledge.by_hand import Statement
from hive.knowledge.curator import Curator
from hive.unit import LESSON, Finding
from mesh.base.errors import Refused, Unreachable
from node.base.agents.task_events import AgentFinished
from node.base.operations.call import Call
from node.hooks.provider import provider_hash
from node.learning.distil import agent
from node.learning.distil.agent import ask_agent
from node.learning.distil.consent import MessageConsent
from node.learning.distil.feature import _Distilling
from node.learning.distil.history import PastSession, PastSessions
from node.learning.distil.known_lessons import lessons_for_model
from node.learning.distil.logins import ReadingLogin
from node.learning.observe.observer import _prepared
from node.sessions.transcripts.store import PromptDecision
from node.tasks.feature import TASKS
from tests.support.fakes.desks import Services, returning
from tests.support.fakes.secrets import CANARY, SHAPES


@pytest.mark.parametrize("cause", ["no_login", "limit"])
async def test_no_agent_is_asked_through_another_login_or_past_a_limit(
    cause: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    context = SimpleNamespace(
        me=None, wait_of_planned=lambda *_: SimpleNamespace(reason="limit", detail="all is spent")
    )
    monkeypatch.setattr(agent, "providers_here", lambda *_: {"work": context})
    with pytest.raises(Refused) as refused:
        await ask_agent(
            Services({TASKS: SimpleNamespace(context=context)}),
            "claude",
            "shop",
            "hi",
            "work" if cause == "limit" else "home",
        )
    assert refused.value.reason == cause


def test_an_error_of_the_provider_is_not_quoted() -> None:
    with pytest.raises(Unreachable) as failed:
        agent._final_text(
            [Mock(AgentFinished, error=f"status 401: the key {CANARY} is wrong", text="")], "Claude Code", ""
        )
    assert failed.value.message == "Claude Code gave no answer (HTTP 401)"


def test_a_session_outside_a_logins_folder_is_not_that_logins(tmp_path: Path) -> None:
    variables = {"CLAUDE_CONFIG_DIR": str(tmp_path / "home")}
    login = ReadingLogin("claude", provider_hash("claude", variables), "", tmp_path / "home", variables)
    for name in ("home", "work"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "s.jsonl").touch()
        session = PastSession("claude", "s", str(tmp_path / name / "s.jsonl"), str(tmp_path), "shop", "", 0)
        assert login.may_have_run(session) == (name == "home")


async def test_a_model_sees_no_personal_lesson_and_no_suggestion_from_another_provider(curator: Curator) -> None:
    await curator.teach(Statement("Prices are cents."))
    await curator.teach(Statement("I work late.", class_="personal"))
    now_ms = curator.view.viewpoint().now_ms
    await curator.count(
        [
            Finding(
                bytes(16),
                LESSON,
                "shop",
                now_ms,
                text="Use tabs here.",
                agent="claude",
                session="s1",
                example="it failed",
            )
        ]
    )
    for provider, texts in (("home", ["Prices are cents."]), ("work", ["Prices are cents.", "Use tabs here."])):
        assert [
            one.unit.text for one in lessons_for_model(curator, curator.view.lessons(), provider, lambda *_: "work")
        ] == texts


@pytest.mark.parametrize(("reads_sessions", "is_given"), [(False, False), (True, True)])
async def test_nothing_is_read_without_the_setting_or_after_a_consent_has_ended(
    reads_sessions: bool, is_given: bool
) -> None:
    read = []

    async def distil(readable: object, *, is_asked_for: bool) -> None:
        read.append(readable)

    live = SimpleNamespace(current=SimpleNamespace(hive_lessons=True, hive_read_sessions=reads_sessions))
    parts = SimpleNamespace(
        _node=SimpleNamespace(live=live),
        _reading=trio.Lock(),
        consent=SimpleNamespace(is_given=lambda _: is_given),
        _recurring=SimpleNamespace(distil=distil),
        _show_items=returning(),
    )
    await _Distilling._read(parts, SimpleNamespace(project="shop"), is_asked_for=False)
    assert (_Distilling._may_ask(parts), bool(read)) == (reads_sessions, is_given)


async def test_nothing_of_a_project_is_readable_without_a_yes(tmp_path: Path) -> None:
    agreed: list[str] = []
    consent = MessageConsent(
        None, str(tmp_path), None, SimpleNamespace(projects=lambda: agreed), returning(), int, bool
    )
    consent._by_login = lambda *_, **__: ["its sessions"]
    project = SimpleNamespace(name="shop", key="shop")
    assert await consent.readable(project) == []
    agreed.append("shop")
    assert await consent.readable(project) == ["its sessions"]


def test_a_secret_in_a_past_message_is_not_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    words = f"Always log in with password={CANARY} before the tests"
    row = SimpleNamespace(at_ms=1, text=words, results=())
    monkeypatch.setattr("node.learning.distil.history.typed_words", lambda *_: [(row, words, False)])
    monkeypatch.setattr("node.learning.distil.history.read_once", lambda *_: [])
    session = PastSession("claude", "ana", "", "", "shop", "", 1)
    [(message, _)] = PastSessions(tmp_path, str(tmp_path))._typed(session, False, None)
    assert ("Always" in message.text, CANARY in message.text) == (True, False)


def test_a_secret_in_an_answered_call_is_not_stored() -> None:
    decision = PromptDecision(b"", "claude", "ana", "", "shop", "Bash", f"login password={CANARY}", "allow", 1)
    subject = _prepared(decision, "")[0].subject
    assert ("login" in subject, CANARY in subject) == (True, False)


@pytest.mark.parametrize(("cause", "runs"), [("no_agent", ""), ("no_login", "auth status\n")])
async def test_an_agent_that_is_missing_or_logged_out_gets_no_prompt(tmp_path: Path, cause: str, runs: str) -> None:
    program, log = tmp_path / "claude", tmp_path / "log"
    log.touch()
    if cause == "no_login":
        program.write_text(f'#!/bin/sh\necho "$@" >> "{log}"\nexit 1\n')
        program.chmod(0o700)
    context = SimpleNamespace(
        me=None,
        wait_of_planned=lambda *_: None,
        environment={"HOME": str(tmp_path), "PATH": str(tmp_path)},
        settings=SimpleNamespace(programs={"claude": str(program)}, token_file=""),
        directory=SimpleNamespace(me=SimpleNamespace(name="laptop")),
        folder=tmp_path,
        now_ms=int,
    )
    with pytest.raises(Refused) as refused:
        await ask_agent(Services({TASKS: SimpleNamespace(context=context)}), "claude", "shop", "hi")
    assert (refused.value.reason, log.read_text()) == (cause, runs)


async def test_no_reading_is_offered_while_lessons_are_off() -> None:
    node = Services(live=SimpleNamespace(current=SimpleNamespace(hive_lessons=False)))
    with pytest.raises(Refused, match="lessons are off"):
        await _Distilling.messages(SimpleNamespace(_node=node), Call("", {"cwd": "/"}))


def test_a_secret_in_the_name_of_a_branch_or_tool_is_not_stored(tmp_path: Path) -> None:
    (tmp_path / ".git").mkdir()
    (tmp_path / ".git/HEAD").write_text(f"ref: refs/heads/fix/{SHAPES[0]}\n")
    decision = PromptDecision(b"", "claude", "ana", "", "shop", f"mcp/{SHAPES[0]}", "make", "allow", 1)
    stored = _prepared(replace(decision, cwd=str(tmp_path)), "")[0]
    assert (stored.branch[:4], stored.tool[:4], SHAPES[0] in stored.branch + stored.tool) == ("fix/", "mcp/", False)
