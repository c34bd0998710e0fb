"""The command of an agent gets the private files that the person agreed to for agents, and none that it is denied."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from mesh.base.errors import Refused
from mesh.base.names import base32
from node.base.operations.questions import YES, Answer, Question
from node.tasks.requester.files.change_answer import show_or_change
from node.tasks.requester.files.clone_answer import Machines
from node.tasks.requester.files.folder_notes import not_sent_notes
from tests.support.fakes.clone_answer import answer_clone
from tests.support.fakes.desk import AGENT, call, open_desk, refused
from tests.support.fakes.trees import make_repository, write
from tests.unit.node.tasks.requester.files.test_file_consent import answering
from tests.unit.node.tasks.requester.files.test_sent_files import SECRET, sent

IGNORE = {".gitignore": ".env*\ndata/\nsecrets/\n.claude/\n"}
SETTINGS = ".claude/settings.local.json"


def denying(*paths: str) -> dict[str, str]:
    return {SETTINGS: json.dumps({"permissions": {"deny": [f"Read(./{path})" for path in paths]}})}


async def test_an_agent_gets_the_agreed_files_but_no_denied_one_nor_its_copy_or_link(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {".env": "A=1", ".env.production": SECRET, "data/copy": SECRET, "data/a": "a"})
    write(shop, {"secrets/test": "1", "secrets/live": "KEY=k39sk8f3kd92hsl20d", "data/b": "k39sk8f3kd92hsl20d"})
    write(shop, denying(".env.production", "secrets/live"))
    (shop / ".env.link").symlink_to(".env.production")
    async with open_desk(tmp_path) as desk:
        mini, paths = Machines([base32(desk.mini.node)]), [".env", ".env.production", ".env.link", "secrets"]
        await answer_clone(desk.context, shop, folder=mini, agents_folder=mini, paths=paths, agents_paths=True)
        task = await desk.start(cwd=shop, ignored=None, calling_agent=AGENT)
        assert sent(desk, task) == {".env", "data/a", "secrets/test"}
        with refused("agent_caller"):
            await desk.start(cwd=shop, ignored=None, calling_agent=AGENT, with_paths=(".env",))


async def test_a_new_question_names_agents_and_widens_no_earlier_yes(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {".env": SECRET})
    async with open_desk(tmp_path) as desk:
        by_agent = {"cwd": shop, "ignored": None, "calling_agent": AGENT}
        assert "task files --send PATH --agents yes" in not_sent_notes(await desk.start(**by_agent))[0]
        _, question = await answering(desk, Answer(YES), "secret", cwd=shop, ignored=None)
        assert "your agents and their commands" in question.question["text"]
        assert sent(desk, await desk.start(**by_agent)) == {".env"}

        await answer_clone(desk.context, shop, agents_paths=None)
        write(shop, {".env.test": "A=1"})
        _, question = await answering(desk, Answer(YES), "secret", cwd=shop, ignored=None)
        assert "their commands" not in question.question["text"]
        with pytest.raises(Refused, match="your user has not yet said") as stop:
            await desk.start(**by_agent)
        assert "hivemesh task files --agents yes" in stop.value.hint

        await show_or_change(desk.context, call("task.files", agents="no"), shop)
        task = await desk.start(**by_agent)
        assert sent(desk, task) == set()
        assert "hivemesh task files --agents yes" in not_sent_notes(task)[0]


async def test_a_no_to_all_ignored_files_ends_the_yes_for_agents(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {".env": SECRET})
    async with open_desk(tmp_path) as desk:
        for args in ({"send": [".env"], "agents": "yes"}, {"ignored": "no"}, {"send": [".env"]}):
            await show_or_change(desk.context, call("task.files", **args), shop)
        with refused("ignored"):
            await desk.start(cwd=shop, ignored=None, calling_agent=AGENT)


async def test_a_read_denial_is_lifted_only_by_a_yes_to_a_question_that_names_it(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {".env": SECRET, **denying(".env")})
    async with open_desk(tmp_path) as desk:
        args = {"send": [".env"], "agents": "yes"}
        await show_or_change(desk.context, call("task.files", **args), shop)
        assert sent(desk, await desk.start(cwd=shop, ignored=None, calling_agent=AGENT)) == set()
        with pytest.raises(Question, match=r"Read\(\./\.env\)") as asked:
            await show_or_change(desk.context, call("task.files", asks=True, **args), shop)
        answers = {asked.value.question["digest"]: {"choice": YES}}
        await show_or_change(desk.context, call("task.files", asks=True, answers=answers, **args), shop)
        assert sent(desk, await desk.start(cwd=shop, ignored=None, calling_agent=AGENT)) == {".env"}


async def test_a_retry_or_move_of_an_agents_command_is_checked_again(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {".env": SECRET, "plans.txt": "plans"})
    async with open_desk(tmp_path) as desk:
        await answer_clone(desk.context, shop, paths=[".env"], agents_paths=True)
        own = await desk.start(cwd=shop, ignored=None)
        first = await desk.start(cwd=shop, ignored=None, calling_agent=AGENT)
        await desk.context.store.put(replace(own, state="done"), replace(first, state="done"))
        for task, caller in ((own, AGENT), (first, replace(AGENT, task="of-a-task"))):
            with refused("agent_caller"):
                await desk.tasks.retry(task.key, calling_agent=caller)
        second = await desk.tasks.retry(first.key, calling_agent=AGENT)
        write(shop, denying(".env"))
        await desk.tasks.tracker._advance(second)  # The attempt that a move makes is sent in the same way.
        assert (desk.stored(second).state, desk.stored(second).reason) == ("refused", "declined")
        for path in (".env", "plans.txt"):
            write(shop, denying(path))
            with pytest.raises(Refused, match=f"no longer be sent: {path}$"):
                await desk.tasks.retry(second.key)
        write(shop, denying())
        await answer_clone(desk.context, shop, agents_paths=False)
        with refused("declined"):
            await desk.tasks.retry(second.key)
