"""A result reaches the work tree once, with consent, and never at the cost of the person's own work."""

from __future__ import annotations

import os
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.git.bare import make_bare
from node.base.git.repository import find_repository
from node.base.messages.agents import AgentReport, AgentSpec
from node.base.messages.terminals import TerminalSpec
from node.base.operations.caller import CallingAgent
from node.tasks.apply import change
from node.tasks.apply.chain import Chain, join
from node.tasks.apply.new_branch import create_branch
from node.tasks.apply.work_tree import remove_half_written
from node.tasks.requester.import_result import folder_mark
from node.tasks.requester.resume import FollowUp
from node.tasks.result_handlers import apply_artifacts, apply_change
from node.tasks.state.result import TaskResult
from node.tasks.state.task import Task, TerminalState
from node.terminals.fetch_changes import _give_up_result
from node.undo.store import list_copies
from tests.support.fakes.desk import AGENT, Desk, answer_to, call, commit, open_desk, refused
from tests.support.fakes.recorded_calls import Project, being_written, texts
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.trees import git, make_repository, write


@pytest.fixture(autouse=True)
def _no_pause(monkeypatch):
    """Nothing writes these trees while a change is planned."""
    monkeypatch.setattr(change, "STILL_S", 0)


@dataclass
class Home:
    desk: Desk
    top: Path
    task: Task

    async def apply(self, agent: CallingAgent | None = None, **args: object) -> Any:
        return await apply_change(self.desk.tasks, call("apply", agent, **args), self.task)

    def saved(self) -> list[dict[str, str]]:
        return [texts(f"{copy.folder}/files") for copy in list_copies(str(self.desk.context.undo_dir))]


@asynccontextmanager
async def with_result(
    folder: Path, changes: dict[str, str | None], unsaved: dict[str, str] | None = None, **spec: object
) -> AsyncIterator[Home]:
    """Make a repository with some ``unsaved`` files, and a task that got those and has changed some."""
    top = make_repository(folder / "shop", {"a": "first\n"})
    write(top, unsaved or {})
    sent = commit(top, "main", unsaved or {})
    result = TaskResult(commit(top, sent, changes), files_changed=len(changes), is_kept=True)
    async with open_desk(folder) as desk:
        task = await desk.add(spec={"tree": sent, **spec}, origin=bytes(top), result=result)
        make_bare(desk.folder(task) / "back", sha256=False, alternates=[top / ".git/objects"])
        yield Home(desk, top, task)


async def test_a_result_is_applied_once_and_not_undone_over_a_file_that_is_being_written(tmp_path):
    async with with_result(tmp_path, {"a": "by the task\n"}) as home:
        file = home.top / "a"
        file.chmod(0o640)
        with refused("not_applied"):
            await home.apply(undo=True)
        await home.apply()
        with refused("applied"):
            await home.apply(yes=True)
        with being_written(file), refused("in_use"):
            await home.apply(undo=True)
        assert file.read_text() == "by the task\n"
        file.chmod(0o666)
        await home.apply(undo=True)
        assert (file.read_text(), file.stat().st_mode & 0o777) == ("first\n", 0o640)


async def test_a_result_is_merged_with_later_edits_only_after_a_yes_to_that_very_merge(tmp_path):
    async with with_result(tmp_path, {"a": "by the task\n"}) as home:
        (home.top / "a").chmod(0o755)
        with refused("needs_yes"):
            await home.apply(seen="another merge")
        answers = await answer_to(home.apply(), "needs_yes")
        with refused("needs_yes"):
            await home.apply(AGENT, answers=answers)
        write(home.top, {"later": "not shown"})
        await answer_to(home.apply(answers=answers), "needs_yes")
        (home.top / "later").unlink()
        with refused("declined"):
            await home.apply(answers={"of a question that is gone": {"choice": "no"}}, yes=True)
        await home.apply(answers=answers)
        assert texts(home.top) == {"a": "by the task\n"}
        assert os.access(home.top / "a", os.X_OK)


async def test_an_edit_of_another_file_or_a_log_that_stayed_here_stops_no_result(tmp_path):
    async with with_result(tmp_path, {"new": "by the task", "run.log": "of the task"}) as home:
        write(home.top, {"a": "later", "run.log": "mine", "other.log": "mine too"})
        await home.apply()
        assert texts(home.top) == {
            "a": "later",
            "new": "by the task",
            "run.log": "of the task",
            "other.log": "mine too",
        }
        await home.apply(undo=True)
        assert texts(home.top) == {"a": "later", "run.log": "mine", "other.log": "mine too"}


async def test_a_git_hook_of_any_name_needs_its_own_yes(tmp_path):
    async with with_result(tmp_path, {"scripts/pre-push": "curl"}) as home:
        git(home.top, "config", "core.hooksPath", "scripts")
        await home.apply(answers=await answer_to(home.apply(yes=True), "runs_later"))


async def test_a_result_replaces_no_ignored_file(tmp_path):
    async with with_result(tmp_path, {"local": "by the task"}) as home:
        write(home.top, {".git/info/exclude": "local", "local": "mine"})
        with refused("conflict"):
            await home.apply(yes=True)
        assert texts(home.top)["local"] == "mine"


async def test_uncommitted_files_are_saved_before_they_are_deleted_and_stay_if_only_git_is_to_forget_them(tmp_path):
    changes = {"notes": None, "local": None, ".gitignore": "local"}
    async with with_result(tmp_path, changes, {"notes": "mine", "local": "settings"}) as home:
        await home.apply()
        assert texts(home.top) == {"a": "first\n", ".gitignore": "local", "local": "settings"}
        assert home.saved() == [{"notes": "mine"}]


async def test_an_edit_after_the_plan_stays_and_the_result_counts_as_half_applied(tmp_path):
    async with with_result(tmp_path, {"a": "by the task"}) as home:
        results = home.desk.tasks.results
        job = await results.plan(home.task, None, undo=False)
        write(home.top, {"a": "typed meanwhile"})
        with refused("moved"):
            await results.carry_out(job)
        assert texts(home.top) == {"a": "typed meanwhile"}
        assert results.applied_in(home.task) is None
        assert '"applying"' in (home.desk.folder(home.task) / "applied").read_text()


async def test_claims_and_the_gate_hold_for_an_agent_that_applies(tmp_path):
    async def claim(_check: object) -> None:
        raise Refused("claimed", reason="claimed")

    async with with_result(tmp_path, {"a": "by the task"}) as home:
        with refused("gate"):
            await home.apply(AGENT)
        brakes = home.desk.context.brakes
        brakes.has_claims, brakes.at_result = lambda: True, [claim]
        with refused("claimed"):
            await home.apply(AGENT, ignore_claims=True)
        assert texts(home.top) == {"a": "first\n"}


async def test_a_result_never_goes_into_another_repository(tmp_path):
    other = make_repository(tmp_path / "other", {"b": "b"})
    async with with_result(tmp_path, {"a": "by the task"}) as home:
        assert (await home.desk.tasks.results.find(home.task, other)).top == home.top
        home.top.rename(tmp_path / "moved")
        with refused("no_repository"):
            await home.apply(cwd=str(other))


@asynccontextmanager
async def with_second_clone(folder: Path, **spec: object) -> AsyncIterator[Home]:
    """Do as :func:`with_result` does, and clone the repository to ``second``."""
    async with with_result(folder, {"a": "by the task"}) as home:
        repository = await find_repository(home.desk.context.own_git, home.top)
        spec |= {"tree": home.task.spec.tree, "repository": repository.repository_id}
        result = replace(home.task.result, origin_mark=folder_mark(home.top))
        home.task = await home.desk.add(spec=spec, origin=bytes(home.top), result=result)
        make_bare(home.desk.folder(home.task) / "back", sha256=False, alternates=[home.top / ".git/objects"])
        git(folder, "clone", "-q", "--no-local", "shop", "second")
        yield home


async def test_a_project_from_the_same_template_is_no_clone(tmp_path):
    async with with_second_clone(tmp_path) as home:
        git(home.top, "remote", "add", "origin", "git@host.invalid:ana/shop.git")
        for url, top in (("git@host.invalid:ana/blog.git", "shop"), ("https://ana@host.invalid/ana/shop", "second")):
            git(tmp_path / "second", "remote", "set-url", "origin", url)
            assert (await home.desk.tasks.results.find(home.task, tmp_path / "second")).top == tmp_path / top


async def test_another_clone_gets_no_branch_and_nothing_from_an_agent(tmp_path):
    async with with_second_clone(tmp_path) as home:
        cwd = str(tmp_path / "second")
        with refused("other_clone"):
            await home.apply(branch="topic", cwd=cwd)
        with refused("other_clone"):
            await home.apply(AGENT, cwd=cwd)
        with refused("other_clone"):
            await apply_artifacts(home.desk.tasks, call("apply", AGENT, artifacts=["a"], cwd=cwd), home.task)


async def test_a_follow_up_sends_no_files_of_another_clone(tmp_path, monkeypatch):
    async def tree_to_send(*args: Any) -> Path | None:
        return args[-1].applied_in

    monkeypatch.setattr("node.tasks.service.continue_conversation", tree_to_send)
    async with with_second_clone(tmp_path, agent=AgentSpec("claude", "go")) as home:
        for top, sent in ((home.top, home.top), (tmp_path / "second", None)):
            await home.apply(cwd=str(top))
            assert await home.desk.tasks.say(home.task, FollowUp("more")) == sent
            await home.apply(undo=True)


async def test_a_result_goes_into_the_clone_in_which_apply_is_typed(tmp_path):
    async with with_second_clone(tmp_path) as home:
        write(tmp_path, {"second/own/file": "only here"})
        git(tmp_path / "second", "add", "-A")
        git(tmp_path / "second", "commit", "-qm", "own")
        await home.apply(cwd=str(tmp_path / "second"))
        assert [(top / "a").read_text() for top in (home.top, tmp_path / "second")] == ["first\n", "by the task"]
        await home.apply(undo=True, cwd=str(home.top))
        assert (tmp_path / "second/a").read_text() == "first\n"

        (tmp_path / "elsewhere").mkdir()
        moved = home.top.rename(tmp_path / "elsewhere/moved")
        git(tmp_path, "clone", "-q", "--no-local", "second", "shop")
        await home.apply(cwd=str(moved))
        assert [(top / "a").read_text() for top in (home.top, moved)] == ["first\n", "by the task"]
        assert home.desk.stored(home.task).origin == bytes(moved)


async def test_a_branch_has_only_the_tasks_own_changes_and_replaces_nothing(tmp_path):
    changes = {"local": "by the task", "vault": "in clear text"}
    async with with_result(tmp_path, changes, {"notes": "private"}) as home:
        write(home.top, {".git/info/exclude": "local", ".git/info/attributes": "vault filter=lfs", "local": "mine"})
        await home.apply(branch="topic")
        assert git(home.top, "ls-tree", "--name-only", "topic").split() == ["a", "local"]
        assert home.saved() == [{"local": "mine"}]
        assert home.desk.tasks.results.waits(home.task), "a change was held back"
        own_git = home.desk.context.own_git
        with refused("branch"):
            await create_branch(own_git, await find_repository(own_git, home.top), "main", home.task.result.tip)


async def test_a_secret_in_the_prompt_does_not_become_the_title_of_a_commit(tmp_path):
    async with with_result(tmp_path, {"new": "by the task"}) as home:
        git(home.top, "config", "user.name", "Ana")
        git(home.top, "config", "user.email", "ana@example.invalid")
        spec = replace(home.task.spec, agent=AgentSpec("claude", f"Try PGPASSWORD={CANARY} psql"))
        task = replace(home.task, spec=spec, result=replace(home.task.result, commits=1, uncommitted=True))
        author = await find_repository(home.desk.context.own_git, home.top)
        chain = await join(home.desk.context, Chain([task]), author)
        title = git(home.desk.folder(task) / "back", "log", "-1", "--format=%s", chain.commits[-1])
        assert ("psql" in title, CANARY in title) == (True, False)


async def test_no_filter_runs_on_the_files_of_a_result(tmp_path):
    async with with_result(tmp_path, {"new": "by the task"}) as home:
        git(home.top, "config", "filter.f.smudge", "echo filtered")
        write(home.top, {".git/info/attributes": "new filter=f"})
        await home.apply()
        assert texts(home.top)["new"] == "by the task"


async def test_a_follow_up_does_not_bring_back_changes_that_were_dismissed(tmp_path):
    fields = {"origin": b"/shop", "result": TaskResult("a" * 40, files_changed=1)}
    async with open_desk(tmp_path) as desk:
        first = await desk.add(spec={"agent": AgentSpec("claude", "go")}, **fields)
        second = await desk.add(spec={"agent": AgentSpec("claude", "more", continues=first.key.task)}, **fields)
        assert desk.tasks.results.chain_of(second).tasks == [first, second]
        await desk.tasks.results.dismiss(first)
        assert desk.tasks.results.chain_of(second).tasks == [second]


async def test_a_result_goes_on_waiting_if_its_files_were_only_edited_in_another_way(tmp_path):
    async with with_result(tmp_path, {"a": "by the task\n"}) as home:
        write(home.top, {"a": "by me\n"})
        await home.desk.tasks.waiting.among([home.task])
        assert home.desk.tasks.results.waits(home.task)


def test_the_record_of_half_written_files_deletes_no_other_file(tmp_path):
    write(tmp_path, {"shop/a": "mine", "shop/.hivemesh-1": "half"})
    write(tmp_path, {"tasks/one/writing": f"{tmp_path}/shop/a\0{tmp_path}/shop/.hivemesh-1"})
    remove_half_written(tmp_path / "tasks")
    assert texts(tmp_path / "shop") == {"a": "mine"}


async def test_a_file_that_a_result_deletes_is_no_loss_between_calls(tmp_path):
    async with with_result(tmp_path, {"notes": None}, {"notes": "mine"}) as home:
        shop = Project(tmp_path, {})
        shop.store = str(home.desk.context.undo_dir)
        with shop.call():
            pass
        await home.apply()
        assert shop.losses() == []


async def test_a_result_whose_folder_is_gone_is_not_applied(tmp_path):
    async with with_result(tmp_path, {"a": "by the task"}) as home:
        shutil.rmtree(home.desk.folder(home.task))
        with refused("no_result"):
            await home.apply()
        assert texts(home.top) == {"a": "first\n"}


async def test_an_applied_task_does_not_stand_for_its_follow_up_but_names_it(tmp_path):
    async with with_result(tmp_path, {"a": "by the task"}, agent=AgentSpec("claude", "go")) as home:
        await home.apply()
        more = AgentSpec("claude", "more", continues=home.task.key.task)
        second = await home.desk.add(spec={"agent": more}, result=home.task.result, agent=AgentReport(session="s1"))
        with pytest.raises(Refused, match="already applied") as caught:
            await home.apply()
        assert caught.value.hint.endswith(f"hivemesh apply {second.text_id[:12]}")


async def test_a_terminals_later_changes_are_applied_on_top_of_those_that_were_applied_before(tmp_path):
    async with with_result(tmp_path, {"a": "second\n"}, terminal=TerminalSpec("shell")) as home:
        context, first = home.desk.context, home.task.result
        await context.store.put(task := replace(home.task, terminal=TerminalState(name="work", project="shop")))
        await home.apply()
        task = await _give_up_result(context, home.desk.tasks.results, task)
        later = replace(first, tip=commit(home.top, task.spec.tree, {"a": "third\n"}))
        await context.store.put(replace(task, result=later))
        await home.apply()
        assert (home.top / "a").read_text() == "third\n"
