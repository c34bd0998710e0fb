"""The questions of a clone: each is about one decision, and an answer of 0.4.0 has decided all."""

from __future__ import annotations

import io
from pathlib import Path

import pytest

from mesh.base.codec import encode
from mesh.base.errors import Refused
from node.base.git.repository import find_repository
from node.cli.console import Console
from node.cli.tree_questions import _ask_for_files
from node.tasks.requester.auto_setup import AutoSetupChoice
from node.tasks.requester.clone_answer import CloneOptions, _id, is_unanswered, stored_options
from node.tasks.requester.request import RunRequest
from node.tasks.state.agent_spec import AgentRequest, checked_agent_request
from tests.integration.node.tasks.requester.test_import_result import pair


@pytest.mark.parametrize(("typed", "chosen"), [("Y\n", [0, 1, 2]), ("\n", []), ("", []), ("c\ny\n\ny\n", [0, 2])])
def test_one_question_shows_all_secrets_and_takes_a_choice(typed: str, chosen, monkeypatch, capsys):
    paths = [f"{'long/' * 12}{number}.pem" for number in range(3)]
    monkeypatch.setattr("sys.stdin", io.StringIO(typed))
    monkeypatch.setattr(Console, "may_ask", lambda self: True)
    agreed = _ask_for_files([{"path": path, "kind": "secret", "bytes": 1} for path in paths], Console(None, {}))
    assert agreed == [paths[number] for number in chosen]
    first_question = capsys.readouterr().err.partition("[y/N")[0]
    assert all(path in first_question for path in paths)


async def test_auto_is_offered_once_and_not_after_an_answer_of_an_earlier_version(tmp_path: Path):
    async with pair(tmp_path) as p:
        store, agent = p.asks.context.store, checked_agent_request(AgentRequest("work", "claude", "", "", "", [], ""))
        repository = await find_repository(p.asks.context.own_git, p.shop)

        async def gets_auto(**choice: object) -> bool:
            request = RunRequest(
                p.mini.node, [], cwd=p.shop, agent=agent, auto_setup=AutoSetupChoice(**choice), may_offer_auto=True
            )
            task = (await p.asks.start(request)).task
            await p.asks.cancel(task.key)
            await p.asks.wait_final(task.key)
            return task.spec.access.wants_auto

        # The rows of 0.4.0 for the answer `p`.
        old = [_id(b"yes", repository), _id(b"options", repository) + encode(CloneOptions(keep_dirty=True))]
        await store.replace_agreed_setups([], old)
        assert not await gets_auto()
        assert not is_unanswered(store, repository, "as_me")
        for answer in (True, False):
            with pytest.raises(Refused, match=r"asks before commands|has no sandbox"):
                await gets_auto(asks_again=True)
            with pytest.raises(Refused, match=r"asks before commands|has no sandbox"):
                await gets_auto(answer=answer)
            assert await gets_auto(answer=answer, later={"auto": not answer}) == (not answer)
            assert await gets_auto() == (not answer)
            assert not stored_options(store, repository).as_me
