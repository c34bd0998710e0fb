"""The questions of a clone: each is about one decision, and is asked once."""

from __future__ import annotations

import io
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.operations.questions import Answer, Answers, Question
from node.cli.console import Console
from node.cli.questions import ask
from node.tasks.requester.request import RunRequest
from node.tasks.state.agent_spec import AgentRequest, checked_agent_request
from tests.integration.node.tasks.requester.test_import_result import pair
from tests.support.fakes.clone_answer import answer_clone


@pytest.mark.parametrize(
    ("typed", "choice", "paths"),
    [("Y\n", "yes", []), ("\n", "no", []), ("", "no", []), ("c\ny\n\ny\n", "choose", ["0.pem", "2.pem"])],
)
def test_a_question_about_secrets_takes_a_choice(typed: str, choice: str, paths: list[str], monkeypatch):
    monkeypatch.setattr("sys.stdin", io.StringIO(typed))
    rows: Any = [{"path": f"{number}.pem", "files": 1} for number in range(3)]
    question = Question("Git ignores them", "Send them?", reason="secret", paths=rows, pick="send").question
    args: Any = {}
    ask(question, args, Console(None, {}))
    assert args == {"answers": {question["digest"]: {"choice": choice, "paths": paths}}}


@pytest.mark.parametrize("choice", ["yes", "no"])
async def test_auto_is_offered_once(tmp_path: Path, choice: str):
    async with pair(tmp_path) as p:
        agent = checked_agent_request(AgentRequest("work", "claude", "", "", "", [], ""))
        person = Answers(is_person=True, asks=True)

        async def gets_auto(answers: Answers) -> bool:
            task = (await p.asks.start(RunRequest(p.mini.node, [], cwd=p.shop, agent=agent, answers=answers))).task
            await p.asks.cancel(task.key)
            await p.asks.wait_final(task.key)
            return task.spec.access.wants_auto

        await answer_clone(p.asks.context, p.shop, install=False)
        assert not await gets_auto(replace(person, asks=False))
        with pytest.raises(Refused, match=r"asks before commands|has no sandbox") as refusal:
            await gets_auto(person)
        answered = replace(person, given={refusal.value.question["digest"]: Answer(choice)})
        assert [await gets_auto(answered), await gets_auto(person)] == [choice == "yes"] * 2


@pytest.mark.parametrize(("typed", "choice", "paths"), [("c\ndata\n\n", "choose", ["data"]), ("c\ndata\n", "no", [])])
def test_ctrl_d_among_the_files_to_keep_sends_none(typed: str, choice: str, paths: list[str], monkeypatch):
    monkeypatch.setattr("sys.stdin", io.StringIO(typed))
    question = Question("Git ignores them", "Send them?", reason="ignored", paths=[], pick="keep").question
    args: Any = {}
    ask(question, args, Console(None, {}))
    assert args["answers"][question["digest"]] == {"choice": choice, "paths": paths}
