"""A file leaves with a task only as far as the person's answers cover it."""

from __future__ import annotations

import json
from dataclasses import replace
from functools import partial

import pytest

from mesh.base.errors import Refused, Usage
from mesh.base.names import base32
from node.base.git import untracked
from node.base.git.command import Git
from node.base.git.repository import find_repository
from node.base.messages.agents import AgentReport, AgentSpec
from node.base.messages.space import SPACE_MESSAGES, DropSent
from node.base.operations.questions import NO, YES, Answer, Answers, Question
from node.tasks.agent.config import load_config
from node.tasks.requester.files import extra_listing, whole_folder
from node.tasks.requester.files.change_answer import show_or_change
from node.tasks.requester.files.clone_answer import BUILD_NO, CloneAnswer, Machines, asked_id, load_answer
from node.tasks.requester.files.clone_options import usable_paths
from node.tasks.requester.files.clone_question import CloneQuestions, as_me_question
from node.tasks.requester.files.declined_files import check_files
from node.tasks.requester.files.extra_files import checked_names, split_attached
from node.tasks.requester.files.extra_listing import Listing
from node.tasks.requester.files.extra_store import _read
from node.tasks.requester.files.file_rule import Kind, should_send
from node.tasks.requester.files.sent_files import SentFiles
from node.tasks.requester.files.tracked_files import TrackedFiles
from node.tasks.requester.files.tree_consent import check_setup
from node.tasks.requester.files.tree_layout import find_masks
from node.tasks.requester.files.whole_folder import find_parts
from node.tasks.requester.request import RunRequest, Use
from node.tasks.requester.resume import FollowUp
from node.tasks.space.declined import _carry_out, drop_everywhere
from node.tasks.state.clone_tables import Deletion, add_deletions, pending_deletions
from node.tasks.state.ignored_files import find_ignored
from node.tasks.state.result import TaskResult
from node.tasks.state.task import Task
from tests.support.fakes.clone_answer import answer_clone
from tests.support.fakes.desk import AGENT, Desk, call, open_desk, refused
from tests.support.fakes.trees import ENVIRON, git, make_repository, write
from tests.unit.node.tasks.test_policy import member

IGNORE = {".gitignore": ".env\ndata/\nlocal/\ndist/\n"}
SECRET = "TOKEN=8f3kd92hsl20dk39sk\n"


def sent(desk: Desk, task: Task) -> set[str]:
    """List the files that a task would take along, but for .gitignore."""
    names = git(desk.folder(task) / "sent", "ls-tree", "-r", "--name-only", task.spec.tree).splitlines()
    if mirror := desk.context.extra_mirror_of(task):
        listed = git(mirror.folder, "ls-tree", "-r", "--name-only", task.spec.extra_files.commit).splitlines()
        names += [path.removeprefix("tree/") for path in listed if path.startswith("tree/")]
    return set(names) - {".gitignore"}


async def test_an_untracked_copy_of_a_secret_needs_a_yes_and_a_declined_file_stays(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {".env": SECRET, "notes.txt": SECRET, "new.py": "pass"})
    async with open_desk(tmp_path) as desk:
        with pytest.raises(Refused, match=r"notes\.txt"):
            await desk.start(cwd=shop)
        await answer_clone(desk.context, shop, declined=["notes.txt"])
        assert sent(desk, await desk.start(cwd=shop, yes=True)) == {"new.py"}


async def test_a_yes_to_many_untracked_files_counts_only_for_that_content_on_that_machine(tmp_path, monkeypatch):
    monkeypatch.setattr(untracked, "UNTRACKED_FILES_MAX", 0)
    shop = make_repository(tmp_path / "shop", {"a": "a"})
    write(shop, {"rows": "1"})
    async with open_desk(tmp_path) as desk:
        task = await desk.start(cwd=shop, yes=True)
        on_mini = SentFiles(desk.context, desk.mini.node, "", shop)
        assert await on_mini.in_trees(["rows"]) == set()
        await desk.context.store.put(replace(task, state="done", started_ms=1))
        request = RunRequest(desk.mini.node, ["true"], cwd=shop, where=())
        [draft] = await desk.tasks.submitter.prepare_together([request])
        assert draft.task.any_machine.only == (desk.mini.node,)
        with pytest.raises(Refused, match="rows"):
            await desk.tasks.submitter.prepare_like(replace(request, node=desk.box.node), draft)
        write(shop, {"rows": "2"})
        assert await on_mini.in_trees(["rows"]) == set()


async def test_each_content_of_a_setup_script_needs_a_yes_and_so_do_installs(tmp_path):
    shop = make_repository(tmp_path / "shop", {".hivemesh/setup": "#!/bin/sh\nmake\n"})
    async with open_desk(tmp_path) as desk:
        with refused("setup"):
            await desk.start(cwd=shop)
        task = await desk.start(cwd=shop, setup_yes=True)
        assert task.spec.auto_setup is None
        await check_setup(desk.context, task.spec.setup, Answers(), yes=False)
        with refused("setup"):
            await check_setup(desk.context, b"another script", Answers(), yes=False)


async def test_only_a_persons_yes_is_stored_as_one(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"data/rows.csv": "1,2", ".env": SECRET})
    async with open_desk(tmp_path) as desk:
        repository = await find_repository(desk.context.own_git, shop)
        request = RunRequest(desk.mini.node, ["true"], cwd=shop, ignored=None)
        parts = await CloneQuestions(desk.context, request, repository).search()

        async def ask(**fields: object) -> None:
            await CloneQuestions(desk.context, replace(request, **fields), repository).ask_about_files(parts)

        with pytest.raises(Refused, match="your user has not yet said"):
            await ask(calling_agent=AGENT, ignored=True)
        await ask(ignored=True)
        given = {}
        for reason in ("ignored", "secret"):
            with pytest.raises(Question) as asked:
                await ask(answers=Answers(given, is_person=True, asks=True))
            assert asked.value.reason == reason
            given[asked.value.question["digest"]] = Answer(NO)
        await ask(answers=Answers(given, is_person=True, asks=True))
        answer = load_answer(desk.context.store, repository)
        assert (answer.folder, answer.paths) == (Machines([], is_closed=True), [])


async def test_a_no_gives_no_right_and_only_a_person_has_it_forgotten(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    async with open_desk(tmp_path) as desk:
        store, repository = desk.context.store, await find_repository(desk.context.own_git, shop)
        request = RunRequest(desk.mini.node, [], cwd=shop, agent=AgentSpec("claude", "go"))

        async def ask(**fields: object) -> CloneAnswer:
            await CloneQuestions(desk.context, replace(request, **fields), repository).before_snapshot()
            return load_answer(store, repository)

        given = {as_me_question().question["digest"]: Answer(NO)}
        for _ in range(2):
            with pytest.raises(Question) as asked:
                await ask(answers=Answers(given, is_person=True, asks=True))
            given[asked.value.question["digest"]] = Answer(NO)
        answer = await ask(answers=Answers(given, is_person=True, asks=True))
        assert (answer.as_me, answer.install, answer.auto) == (False, False, False)
        await answer_clone(desk.context, shop, kept=["a"], declined=["b"])
        assert (await ask(asks_again=True)).withheld == ["b", "a"]
        assert (await ask(asks_again=True, answers=Answers(is_person=True))).withheld == ["a"]
        assert load_answer(store, replace(repository, objects=tmp_path / "fork/.git/objects")) == CloneAnswer()


async def test_ignored_files_go_only_as_far_as_the_answer_covers_them(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"data/rows.csv": "1", "data/kept.csv": "22", ".env": SECRET})
    write(shop, {"local/lib.py": "pass", "local/id_rsa": "a key", "local/diary.txt": "dear"})
    async with open_desk(tmp_path) as desk:
        answer = {"folder": Machines([base32(desk.mini.node)]), "kept": ["data/kept.csv", "local/diary.txt"]}
        await answer_clone(desk.context, shop, paths=["local"], **answer)
        task = await desk.start(cwd=shop, ignored=None, where=())
        assert sent(desk, task) == {"data/rows.csv", "local/lib.py"}
        assert task.any_machine.only == (desk.mini.node,)
        assert sent(desk, await desk.start(cwd=shop, ignored=None, node=desk.bens.node)) == set()
        closed = Machines(is_closed=True)
        await answer_clone(
            desk.context,
            shop,
            folder=closed,
            paths=[],
            asked=list(map(asked_id, (".env", "local/id_rsa"))),
            install=False,
        )
        assert sent(desk, await desk.start(cwd=shop, ignored=None, answers=Answers(is_person=True, asks=True))) == set()


async def test_the_command_of_an_agent_gets_no_file_that_the_agent_may_not_read(tmp_path):
    denials = json.dumps({"permissions": {"deny": ["Read(./plans.txt)", "Read(./data/pay.csv)"]}})
    shop = make_repository(tmp_path / "shop", {**IGNORE, ".claude/settings.json": denials})
    write(shop, {"plans.txt": "plans", "data/pay.csv": "1", "data/rows.csv": "22"})
    async with open_desk(tmp_path) as desk:
        machines = Machines([base32(desk.mini.node)])
        await answer_clone(desk.context, shop, folder=machines, agents_folder=machines)
        task = await desk.start(cwd=shop, ignored=None, calling_agent=AGENT)
        assert sent(desk, task) == {".claude/settings.json", "data/rows.csv"}


async def test_a_delegated_agent_keeps_its_denials_and_gets_no_build_that_may_defeat_them(tmp_path):
    denials = json.dumps({"permissions": {"deny": ["Read(./plans.txt)"]}})
    shop = make_repository(tmp_path / "shop", {**IGNORE, ".claude/settings.json": denials, "plans.txt": "plans"})
    write(tmp_path, {"shop/dist/app.js": "built", "people/me/.claude/CLAUDE.md": "my private habits"})
    async with open_desk(tmp_path) as desk:
        await answer_clone(desk.context, shop, builds={"dist/": "y"})
        for worker in (desk.mini, desk.bens):
            task = await desk.start(cwd=shop, ignored=None, agent=AgentSpec("claude", "go"), node=worker.node)
            assert task.spec.extra_files is None
            assert "plans.txt" in str(load_config(desk.context, task).deny)
            assert ("my private habits" in str(load_config(desk.context, task))) == (worker is desk.mini)


@pytest.mark.parametrize(("denied", "built"), [("other", True), ("dist/map.js", False), ("plans.txt", False)])
async def test_a_rule_keeps_a_build_from_an_agent_if_it_denies_a_part_or_a_source(tmp_path, denied, built):
    shop = make_repository(tmp_path / "shop", {**IGNORE, "src/plans.txt": "plans"})
    write(shop, {"dist/app.js": "built", "dist/map.js": "all the source"})
    async with open_desk(tmp_path) as desk:
        desk.laptop.settings = replace(desk.context.settings, rules=(f"deny path={denied}",))
        await answer_clone(desk.context, shop, builds={"dist/": "y"})
        task = await desk.start(cwd=shop, ignored=None, agent=AgentSpec("claude", "go"))
        assert sent(desk, task) - {"src/plans.txt"} == ({"dist/app.js", "dist/map.js"} if built else set())


async def test_a_stored_task_with_a_file_that_was_declined_since_is_not_sent_again(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"notes.txt": "notes"})
    async with open_desk(tmp_path) as desk:
        task = await desk.start(cwd=shop, agent=AgentSpec("claude", "go"))
        await answer_clone(desk.context, shop, declined=["notes.txt"])
        desk.context.space.checked.clear()
        await desk.tasks.tracker._advance(task)
        assert (desk.stored(task).state, desk.stored(task).reason) == ("refused", "declined")
        ended = replace(desk.stored(task), agent=AgentReport(session="s"), result=TaskResult())
        await desk.context.store.put(ended)
        with refused("declined"):
            await desk.tasks.say(ended, FollowUp("more"))
        with refused("declined"):
            await desk.tasks.retry(task.key)


async def test_a_no_ends_the_waiting_tasks_and_deletes_the_copies(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {".env": SECRET})
    async with open_desk(tmp_path) as desk:
        desk.context.space.drop_declined = partial(drop_everywhere, desk.context, desk.tasks.tracker)
        await answer_clone(desk.context, shop, paths=[".env"])
        task = await desk.start(cwd=shop, ignored=None)
        assert sent(desk, task) == {".env"}
        await show_or_change(desk.context, call("files", ignored="no"), shop)
        assert desk.stored(task).reason == "declined"
        assert not desk.context.extra_mirror_of(task).folder.exists()
        assert len(deletions_on_mini(desk)) == 1, "mini is asked when it is back"


def deletions_on_mini(desk: Desk) -> list[Deletion]:
    return [row for row in desk.context.store.database.read(pending_deletions) if row.node == desk.mini.node]


async def answer_no(desk: Desk, **fields: object) -> None:
    """Submit a task with ``--ask-setup``; agree to the install, and to nothing else."""
    given = {}
    while True:
        try:
            await desk.start(asks_again=True, answers=Answers(given, is_person=True, asks=True), **fields)
        except Question as asked:
            given[asked.question["digest"]] = Answer(YES if asked.reason == "auto_setup" else NO)
        else:
            return


@pytest.mark.parametrize("stored", [{"auto": True}, {"ports": [5432]}])
async def test_a_no_to_an_option_ends_the_tasks_that_wait_with_it(tmp_path, stored):
    shop = make_repository(tmp_path / "shop", {"a": "a"})
    request = {"cwd": shop, "ignored": None, "agent": AgentSpec("claude", "go") if "auto" in stored else None}
    async with open_desk(tmp_path) as desk:
        desk.context.space.drop_declined = partial(drop_everywhere, desk.context, desk.tasks.tracker)
        without = await desk.start(**request)
        await answer_clone(desk.context, shop, **stored)
        task = await desk.start(**request)
        await answer_no(desk, **request)
        assert (desk.stored(task).reason, desk.stored(without).state) == ("declined", "queued")


async def test_a_no_reaches_the_copies_of_a_secret_whose_task_is_forgotten(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {".env": SECRET})
    async with open_desk(tmp_path) as desk:
        desk.context.space.drop_declined = partial(drop_everywhere, desk.context, desk.tasks.tracker)
        await answer_clone(desk.context, shop, paths=[".env"])
        task = await desk.start(cwd=shop, ignored=None)
        await desk.context.store.put(replace(task, state="done"))
        await desk.context.store.forget([task.key])
        assert desk.stored(task) is None
        await answer_no(desk, cwd=shop, ignored=None)
        assert deletions_on_mini(desk)


async def test_a_no_reaches_an_untracked_file_of_a_task_that_lists_no_longer_show(tmp_path, monkeypatch):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"notes.txt": "notes"})
    async with open_desk(tmp_path) as desk:
        desk.context.space.drop_declined = partial(drop_everywhere, desk.context, desk.tasks.tracker)
        await desk.start(cwd=shop)
        monkeypatch.setattr("node.tasks.state.store.LISTED_MAX", 0)
        await show_or_change(desk.context, call("files", keep=["notes.txt"]), shop)
        assert deletions_on_mini(desk)


async def test_with_sends_neither_the_home_nor_keys_nor_gits_own_files(tmp_path, monkeypatch):
    shop = tmp_path / "shop"
    write(tmp_path, {"shop/.git/config": "", "shop/a": "abc", "people/me/a": "", "laptop/identity/node.key": ""})
    async with open_desk(tmp_path) as desk:
        assert checked_names(desk.context, shop, shop, ["a"]) == ["a"]
        for path, why in (
            ("../..", "in or beside"),
            (".git/config", "git's own files"),
            ("../people/me", "whole home folder"),
            ("../laptop/identity/node.key", "own keys"),
        ):
            with pytest.raises(Usage, match=why):
                checked_names(desk.context, shop, shop, [path])
        with pytest.raises(Usage, match="own keys"):
            split_attached(desk.context, None, shop, ["../laptop/identity/node.key"])
        monkeypatch.setattr("node.tasks.requester.files.extra_files.ATTACHED_BYTES_MAX", 2)
        with refused("limit"):
            split_attached(desk.context, None, shop, ["a"])


def test_a_link_in_the_place_of_an_agreed_path_sends_nothing(tmp_path):
    write(tmp_path, {"id_rsa": "a key", "shop/plain": ""})
    (tmp_path / "shop/.env").symlink_to("../id_rsa")
    assert usable_paths(tmp_path / "shop", [".env", "plain"])[0] == [str(tmp_path / "shop/plain")]


async def test_a_named_folder_is_listed_within_limits_and_without_what_it_only_points_to(tmp_path, monkeypatch):
    write(tmp_path, {"shop/data/a": "aa", "shop/data/.git/config": "", "private/key": ""})
    (tmp_path / "shop/data/link").symlink_to("../../private")
    write(make_repository(tmp_path / "lib", IGNORE), {".env": SECRET})
    own_git = Git(ENVIRON, time_limit_s=60, trusted_home=True)
    listing = Listing(tmp_path / "shop")
    for name in ("data", "../lib"):
        await listing.add(own_git, name)
    assert set(listing.files) == {"data/a", "data/link", "../lib/.gitignore"}
    write(tmp_path, {"shop/data/a": "written since"})
    with refused("moved"):
        list(_read(listing, "data/a"))
    for limit in ("EXTRA_BYTES_MAX", "EXTRA_FILES_MAX"):
        with monkeypatch.context() as patch, refused("limit"):
            patch.setattr(extra_listing, limit, 1)
            await Listing(tmp_path / "shop").add(own_git, "data")


def test_repositories_databases_and_logins_are_no_ordinary_ignored_files(tmp_path, monkeypatch):
    files = {
        "a/.git/config": "x",
        "a/file": "x",
        "b/PG_VERSION": "16",
        "c/.mcp.json": "{}",
        "d/rows": "SQLite format 3\0",
    }
    write(tmp_path, {**files, "e/one": "1", "f/two": "22"})
    monkeypatch.setattr(whole_folder, "FOLDER_BYTES_MAX", 20)
    write(tmp_path, {"f/two": "2" * 20})
    tracked = TrackedFiles(str(tmp_path), lambda args, feed: b"")
    parts = find_parts(tmp_path, [f"{name}/" for name in "abcdef"], (), (), lambda: tracked)
    assert {part.root for part in parts if any(one.st_mode & 0o100000 for one in part.files.values())} == {"e/", "f/"}
    assert (
        whole_folder.choose_parts(parts, is_same_system=True, is_rebuilt=lambda path: False).left_out["f/"]
        == "too large"
    )


def test_a_yes_for_the_persons_commands_is_none_for_agents():
    mini = member("mini")
    answer = CloneAnswer(folder=Machines([base32(mini.node)]), builds={"dist/": BUILD_NO})
    assert [should_send(answer, "dist/", Kind.IGNORED, use, mini) for use in Use] == [True, None, False, False]


async def test_an_untracked_secret_of_a_sibling_repository_needs_a_yes(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(make_repository(tmp_path / "lib", {"a": "a"}), {".env": SECRET})
    async with open_desk(tmp_path) as desk:
        with pytest.raises(Refused, match=r"lib/\.env"):
            await desk.start(cwd=shop, with_paths=("../lib",))


async def test_a_task_does_not_move_with_a_siblings_secret_that_has_a_yes_for_one_task(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(make_repository(tmp_path / "lib", {"a": "a"}), {".env": SECRET})
    async with open_desk(tmp_path) as desk:
        start = partial(desk.start, cwd=shop, with_paths=("../lib",), where=())
        agreed = await start(yes=True)
        assert agreed.any_machine.only is None
        once = Answers(agreed=["untracked"], is_person=True)
        assert (await start(answers=once)).any_machine.only == (desk.mini.node,)


async def test_a_stored_file_with_a_value_of_one_that_was_declined_since_is_not_sent(tmp_path):
    shop = make_repository(tmp_path / "shop", IGNORE)
    write(shop, {"data/rows.csv": "id,8f3kd92hsl20dk39sk\n"})
    async with open_desk(tmp_path) as desk:
        await answer_clone(desk.context, shop, folder=Machines([base32(desk.mini.node)]))
        task = await desk.start(cwd=shop, ignored=None)
        write(shop, {".env": SECRET})
        with refused("declined"):
            await check_files(desk.context, task, task.worker)
        deletion = Deletion(desk.context.me, task.spec.extra_files.source, "shop")
        await desk.context.store.database.write(add_deletions, [deletion])
        shop.rename(tmp_path / "moved")
        with refused("declined"):
            await check_files(desk.context, task, task.worker, needs_clone=False)


def test_a_hard_link_is_not_read_for_a_comparison(tmp_path):
    write(tmp_path, {"plain": "a", "key": "secret"})
    (tmp_path / "linked").hardlink_to(tmp_path / "key")
    found = find_ignored(tmp_path, ["plain", "linked"], {}, lambda path: False)
    assert [path for path, file in found.items() if file.content] == ["plain"]


def test_a_private_file_stays_private_on_the_worker(tmp_path):
    write(tmp_path, {"diary": ""})
    (tmp_path / "diary").chmod(0o600)
    assert find_masks(tmp_path, [b"diary"], 0o022) == {"diary": 0o044}


async def test_a_deletion_of_declined_files_is_repeated_until_the_worker_has_done_it(tmp_path):
    async with open_desk(tmp_path) as desk:
        row = Deletion(desk.mini.node, bytes(16), "shop")
        await desk.context.store.database.write(add_deletions, [row])
        for is_needed, rows in ((True, [row]), (False, [])):
            desk.reply(desk.mini, SPACE_MESSAGES.encode(DropSent(bytes(16), "shop", is_needed)))
            await _carry_out(desk.context, row)
            assert deletions_on_mini(desk) == rows
